//! State shared by all handlers, including the node's life cycle.
//!
//! HTTP is served as soon as the listener is bound. Before [`Edge::attach`], requests that need the node fail with
//! `starting`. After [`Edge::drain`], new writes fail with `draining`.

use std::fmt;
use std::sync::{Arc, OnceLock};

use arc_swap::{ArcSwap, ArcSwapOption};
use conclave_shared::{NodeStatus, Role};
use tokio::sync::{Notify, mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use super::connection::options::HttpOptions;
use crate::clock;
use crate::metrics::Metrics;
use crate::multi::Multi;
use crate::node::listing::Pins;
use crate::node::{JoinOutcome, Node, ServiceError};

/// A request to move this node into another cluster.
#[derive(Debug)]
pub struct Move {
    /// Members of that cluster, `host:port`.
    pub peers: Vec<String>,
    /// Receives the outcome. After an error, the node is unchanged.
    pub reply: oneshot::Sender<Result<JoinOutcome, ServiceError>>,
}

/// This node's identity, available even before it has a cluster.
#[derive(Debug, Clone, Default)]
pub struct Whoami {
    pub name: String,
    /// `host:port` of the peer protocol.
    pub raft: String,
}

/// Shared by all handlers; cheap to clone.
#[derive(Clone)]
pub struct Edge(Arc<EdgeInner>);

struct EdgeInner {
    options: HttpOptions,
    /// The advertised HTTP address, `host:port`.
    http_address: String,
    node: ArcSwapOption<Node>,
    /// Wakes streams that wait for the node.
    attached: Notify,
    starting: ArcSwap<String>,
    /// Cancelled to end the streams when the node is detached.
    attachment: ArcSwap<CancellationToken>,
    whoami: ArcSwap<Whoami>,
    /// What the node is waiting for while it has no leader.
    waiting: ArcSwapOption<String>,
    mover: ArcSwapOption<mpsc::Sender<Move>>,
    multi: OnceLock<Multi>,
    draining: CancellationToken,
    metrics: Metrics,
    pins: Pins,
}

impl fmt::Debug for Edge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Edge")
            .field("http_address", &self.0.http_address)
            .field("attached", &self.0.node.load().is_some())
            .field("draining", &self.is_draining())
            .finish_non_exhaustive()
    }
}

impl Edge {
    /// Returns an edge without a node. `http_address` is the advertised `host:port`.
    #[must_use]
    pub fn new(options: HttpOptions, http_address: impl Into<String>) -> Self {
        Self::measured(options, http_address, Metrics::default())
    }

    /// As [`Self::new`], and counts requests in `metrics`.
    #[must_use]
    pub fn measured(
        options: HttpOptions,
        http_address: impl Into<String>,
        metrics: Metrics,
    ) -> Self {
        Self(Arc::new(EdgeInner {
            options,
            http_address: http_address.into(),
            node: ArcSwapOption::empty(),
            attached: Notify::new(),
            starting: ArcSwap::from_pointee("the node is not up yet".to_owned()),
            attachment: ArcSwap::default(),
            whoami: ArcSwap::default(),
            waiting: ArcSwapOption::empty(),
            mover: ArcSwapOption::empty(),
            multi: OnceLock::new(),
            draining: CancellationToken::new(),
            metrics,
            pins: Pins::default(),
        }))
    }

    /// Sets the reason that clients see until the node is attached.
    pub fn set_starting(&self, reason: impl Into<String>) {
        self.0.starting.store(Arc::new(reason.into()));
    }

    /// Sets this node's identity. Other nodes read its Raft address from here.
    pub fn set_whoami(&self, whoami: Whoami) {
        self.0.whoami.store(Arc::new(whoami));
    }

    /// Sets what a running node is waiting for while it has no leader.
    pub fn set_waiting(&self, reason: Option<String>) {
        self.0.waiting.store(reason.map(Arc::new));
    }

    /// Lets requests move this node to another cluster.
    pub fn set_mover(&self, mover: mpsc::Sender<Move>) {
        self.0.mover.store(Some(Arc::new(mover)));
    }

    /// Attaches the multi-master store. Later calls are ignored.
    pub fn set_multi(&self, multi: Multi) {
        drop(self.0.multi.set(multi));
    }

    /// Returns the multi-master keys, for reads.
    ///
    /// # Errors
    ///
    /// `Starting`.
    pub(crate) fn multi(&self) -> Result<&Multi, ServiceError> {
        let starting =
            || ServiceError::Starting("the multi-master keys are not open yet".to_owned());
        self.0.multi.get().ok_or_else(starting)
    }

    /// Returns the multi-master keys, for changes.
    ///
    /// # Errors
    ///
    /// As [`node_for_write`](Self::node_for_write), and `Removed`.
    pub(crate) fn multi_for_write(&self) -> Result<&Multi, ServiceError> {
        if self.node_for_write()?.is_removed() {
            return Err(ServiceError::Removed);
        }
        self.multi()
    }

    /// Moves this node to another cluster.
    ///
    /// # Errors
    ///
    /// The move was refused or failed; the node is unchanged.
    pub(crate) async fn move_to(&self, peers: Vec<String>) -> Result<JoinOutcome, ServiceError> {
        let mover = self.0.mover.load_full();
        let mover = mover.ok_or_else(|| {
            ServiceError::Internal("no handler for cluster moves is set".to_owned())
        })?;
        let (reply, replied) = oneshot::channel();
        let busy = "this node is already joining another cluster".to_owned();
        mover
            .try_send(Move { peers, reply })
            .map_err(|_full| ServiceError::MembershipConflict(busy))?;
        replied.await.map_err(|_stopped| ServiceError::Draining)?
    }

    pub(crate) fn whoami(&self) -> Arc<Whoami> {
        self.0.whoami.load_full()
    }

    /// Returns what the node is waiting for while it is starting or has no leader.
    pub(crate) fn waiting(&self, status: Option<&NodeStatus>) -> Option<String> {
        match status {
            None => Some(self.0.starting.load().to_string()),
            Some(status) if status.role == Role::Leader => (!status.has_quorum())
                .then(|| "this leader is waiting for a majority to respond".to_owned()),
            Some(status) if status.leader.is_some() => None,
            Some(_) => Some(self.0.waiting.load().as_deref().map_or_else(
                || "no leader is known".to_owned(),
                |reason| format!("no leader is known: {reason}"),
            )),
        }
    }

    /// Detaches the node: streams end, and requests fail with `starting` and `reason`.
    pub fn detach(&self, reason: impl Into<String>) {
        self.set_starting(reason);
        self.0.node.store(None);
        self.0.attachment.swap(Arc::default()).cancel();
    }

    /// Makes the node available to all routes.
    pub fn attach(&self, node: Node) {
        self.0.node.store(Some(Arc::new(node)));
        self.0.attached.notify_waiters();
    }

    /// Makes the node not ready and refuses new writes; reads and running requests continue, streams end.
    pub fn drain(&self) {
        self.0.draining.cancel();
    }

    /// Waits until the node stops or is detached, which ends all streams. Cancel safe.
    pub(crate) async fn draining(&self) {
        let attachment = self.0.attachment.load_full();
        tokio::select! {
            () = self.0.draining.cancelled() => {}
            () = attachment.cancelled() => {}
        }
    }

    /// Returns true once [`drain`](Self::drain) was called.
    #[must_use]
    pub fn is_draining(&self) -> bool {
        self.0.draining.is_cancelled()
    }

    /// Returns the node.
    ///
    /// # Errors
    ///
    /// `Starting` with its reason before a node is attached.
    pub(crate) fn node(&self) -> Result<Arc<Node>, ServiceError> {
        self.0
            .node
            .load_full()
            .ok_or_else(|| ServiceError::Starting(self.0.starting.load().to_string()))
    }

    /// Returns the node for a stream, which waits for a node that is starting.
    ///
    /// # Errors
    ///
    /// As [`node`](Self::node), after [`HttpOptions::starting_wait`].
    pub(crate) async fn node_for_stream(&self) -> Result<Arc<Node>, ServiceError> {
        match tokio::time::timeout(self.0.options.starting_wait, self.attached()).await {
            Ok(node) => Ok(node),
            Err(_elapsed) => self.node(),
        }
    }

    /// Waits until there is a node. Cancel safe.
    pub(crate) async fn attached(&self) -> Arc<Node> {
        loop {
            let next = self.0.attached.notified();
            if let Some(node) = self.0.node.load_full() {
                return node;
            }
            next.await;
        }
    }

    /// Returns why a request that needs a leader must wait; `None` if there is a leader.
    pub(crate) fn waits_for(&self) -> Option<String> {
        let status = self.node().ok().map(|node| node.status());
        self.waiting(status.as_ref())
    }

    /// Returns the node for a write.
    ///
    /// # Errors
    ///
    /// As [`node`](Self::node), `Draining`, and `ReadOnly`.
    pub(crate) fn node_for_write(&self) -> Result<Arc<Node>, ServiceError> {
        self.check_changes()?;
        if self.is_draining() {
            return Err(ServiceError::Draining);
        }
        self.node()
    }

    /// Checks whether this node accepts client writes.
    ///
    /// # Errors
    ///
    /// `ReadOnly`.
    pub(crate) fn check_changes(&self) -> Result<(), ServiceError> {
        if self.0.options.read_only {
            return Err(ServiceError::ReadOnly);
        }
        Ok(())
    }

    pub(crate) fn options(&self) -> &HttpOptions {
        &self.0.options
    }

    pub(crate) fn http_address(&self) -> &str {
        &self.0.http_address
    }

    pub(crate) fn metrics(&self) -> &Metrics {
        &self.0.metrics
    }

    pub(crate) fn pins(&self) -> &Pins {
        &self.0.pins
    }

    /// Releases idle listing pins. The server calls this every few seconds. Blocks.
    pub(crate) fn sweep(&self) {
        self.0.pins.sweep(clock::now());
    }
}
