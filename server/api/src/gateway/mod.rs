//! The only way from an API to the node and the multi-master keys. It checks permissions,
//! revocations, `-read-only` and shutdown, whichever protocol a request has used.
//!
//! An API is served as soon as its listener is bound. Before [`Gateway::attach`], requests that need
//! the node fail with `starting`. After [`Gateway::drain`], new writes fail with `draining`.

mod caller;
mod error;
mod guarded;
mod handles;
mod lease_access;
mod login;
mod need;
mod operations;
mod quotas;
mod readiness;
mod suspension;
mod token_changes;
mod token_check;
mod token_list;
mod token_uses;
mod tokens_in_use;
mod wide_deletes;

use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arc_swap::{ArcSwap, ArcSwapOption};
use conclave_base::runtime::clock;
use conclave_core::node::read::listing::Pins;
use conclave_core::node::{JoinOutcome, Node, NodeStamp, Reason, ServiceError};
use conclave_security::login::Login;
use conclave_shared::{NodeStatus, Role};
use tokio::sync::{Mutex, Notify, Semaphore, mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use crate::multi::Multi;

pub(crate) use caller::Caller;
pub(crate) use error::GatewayError;
pub(crate) use handles::{DataReader, StatusFilter};
pub(crate) use login::LoginFailure;
pub(crate) use need::{Need, ReadNeed};
pub(crate) use quotas::{quota_info, quota_refusal};
pub(crate) use readiness::HealthCheck;
pub(crate) use token_changes::TokenFailure;

const START_POLL_INTERVAL: Duration = Duration::from_millis(10);
const DATA_POLL_INTERVAL: Duration = Duration::from_millis(100);
const DIVERGED: &str = "the node's data differs from the majority's; run `conclave status`";
const REPLACING_VOTER: &str = "the node has not replaced the earlier voter of its name yet";
const OLD_FORMAT: &str = "the cluster has not switched to the new data format; see the log";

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

/// Shared by all APIs; cheap to clone.
#[derive(Clone)]
pub struct Gateway {
    shared: Arc<GatewayInner>,
    /// The sender of the current request. `None` on an open node, and outside a request.
    caller: Option<Arc<Caller>>,
    /// The program and address of the current request, if it is a write to an open node.
    default_label: Option<Arc<str>>,
}

struct GatewayInner {
    is_secured: bool,
    is_read_only: bool,
    node: ArcSwapOption<Node>,
    /// Wakes the streams that wait for the node to be attached.
    attached: Notify,
    starting: ArcSwap<Reason>,
    /// Cancelled to end the streams when the node is detached.
    attachment: ArcSwap<CancellationToken>,
    whoami: ArcSwap<Whoami>,
    /// What the node is waiting for while it has no leader.
    waiting: ArcSwapOption<String>,
    mover: ArcSwapOption<mpsc::Sender<Move>>,
    multi: OnceLock<Multi>,
    /// Empty without `-login`.
    login: OnceLock<Arc<Login>>,
    ownerless_lease_users: OnceLock<Vec<String>>,
    draining: CancellationToken,
    pins: Pins,
    hold: suspension::RequestHold,
    tokens_in_use: tokens_in_use::TokensInUse,
    token_uses: token_uses::TokenUses,
    admitted: OnceLock<token_list::AdmittedByFlags>,
    /// Limits the questions to the leader about tokens whose record this node does not know.
    record_questions: Semaphore,
    /// Held by the one call that polls for the end of the start.
    start_poller: Mutex<()>,
}

impl GatewayInner {
    fn end_streams(&self) {
        self.attachment.swap(Arc::default()).cancel();
    }
}

impl fmt::Debug for Gateway {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Gateway")
            .field("attached", &self.is_attached())
            .field("draining", &self.is_draining())
            .finish_non_exhaustive()
    }
}

impl Gateway {
    /// Returns a gateway without a node. A secured one refuses every request without a caller.
    #[must_use]
    pub fn new(is_secured: bool, is_read_only: bool) -> Self {
        let shared = Arc::new(GatewayInner {
            is_secured,
            is_read_only,
            node: ArcSwapOption::empty(),
            attached: Notify::new(),
            starting: ArcSwap::from_pointee(Reason::from("the node is not up yet")),
            attachment: ArcSwap::default(),
            whoami: ArcSwap::default(),
            waiting: ArcSwapOption::empty(),
            mover: ArcSwapOption::empty(),
            multi: OnceLock::new(),
            login: OnceLock::new(),
            ownerless_lease_users: OnceLock::new(),
            draining: CancellationToken::new(),
            pins: Pins::default(),
            hold: suspension::RequestHold::default(),
            tokens_in_use: tokens_in_use::TokensInUse::default(),
            token_uses: token_uses::TokenUses::default(),
            admitted: OnceLock::new(),
            record_questions: Semaphore::new(token_check::MAX_RECORD_QUERIES),
            start_poller: Mutex::default(),
        });
        Self {
            shared,
            caller: None,
            default_label: None,
        }
    }

    /// Sets the reason that clients see until the node is attached.
    pub fn set_starting(&self, reason: impl Into<Reason>) {
        self.shared.starting.store(Arc::new(reason.into()));
    }

    /// Sets this node's identity. Other nodes read its Raft address from here.
    pub fn set_whoami(&self, whoami: Whoami) {
        self.shared.whoami.store(Arc::new(whoami));
    }

    /// Sets what a running node is waiting for while it has no leader.
    pub fn set_waiting(&self, reason: Option<String>) {
        self.shared.waiting.store(reason.map(Arc::new));
    }

    /// Sets the channel that receives requests to move this node to another cluster.
    pub fn set_mover(&self, mover: mpsc::Sender<Move>) {
        self.shared.mover.store(Some(Arc::new(mover)));
    }

    /// Attaches the multi-master store. Later calls are ignored.
    pub fn set_multi(&self, multi: Multi) {
        drop(self.shared.multi.set(multi));
    }

    /// Moves this node to another cluster.
    ///
    /// # Errors
    ///
    /// The move was refused or failed; the node is unchanged.
    async fn request_move(&self, peers: Vec<String>) -> Result<JoinOutcome, ServiceError> {
        let mover = self.shared.mover.load_full();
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
        self.shared.whoami.load_full()
    }

    /// Returns what the node is waiting for while it is starting or has no leader.
    pub(crate) fn waiting(&self, status: Option<&NodeStatus>) -> Option<String> {
        match status {
            None => Some(self.shared.starting.load().text.clone()),
            Some(status) if status.leader.is_some() => None,
            Some(status) if status.suspended.is_some() => Some("the node is suspended".to_owned()),
            Some(status) if status.role == Role::Leader => {
                Some("this leader is waiting for a majority to respond".to_owned())
            }
            Some(status) if status.raft_leader.is_some() => {
                Some("the leader is waiting for a majority to respond".to_owned())
            }
            Some(_) => Some(self.shared.waiting.load().as_deref().map_or_else(
                || "no leader is known".to_owned(),
                |reason| format!("no leader is known: {reason}"),
            )),
        }
    }

    /// Detaches the node: streams end, and requests fail with `starting` and `reason`.
    pub fn detach(&self, reason: impl Into<Reason>) {
        self.set_starting(reason);
        self.shared.node.store(None);
        self.end_streams();
    }

    fn end_streams(&self) {
        self.shared.end_streams();
    }

    /// Makes the node available to all APIs.
    pub fn attach(&self, node: Node) {
        // Weak, because the gateway owns the node.
        let shared = Arc::downgrade(&self.shared);
        let reporter = shared.clone();
        node.report_access_by(move || {
            let shared = reporter.upgrade();
            shared.map(|it| it.access_report()).unwrap_or_default()
        });
        node.on_divergence(move || {
            if let Some(shared) = shared.upgrade() {
                shared.end_streams();
            }
        });
        self.shared.node.store(Some(Arc::new(node)));
        self.release_requests();
        self.shared.attached.notify_waiters();
    }

    /// Begins the shutdown: `/readyz` fails, new writes are refused and streams end. Reads and
    /// running requests continue.
    pub fn drain(&self) {
        self.shared.draining.cancel();
    }

    /// Completes when the node stops or has diverged, or is detached or suspended after this call.
    /// That ends all streams. Cancel safe.
    pub(crate) fn draining(&self) -> impl Future<Output = ()> + use<> {
        let shared = self.shared.clone();
        let attachment = shared.attachment.load_full();
        // Read after the token: a later divergence cancels that.
        let has_diverged = self.has_diverged();
        async move {
            if has_diverged {
                return;
            }
            tokio::select! {
                () = shared.draining.cancelled() => {}
                () = attachment.cancelled() => {}
            }
        }
    }

    /// Returns true once [`drain`](Self::drain) was called.
    #[must_use]
    pub(crate) fn is_draining(&self) -> bool {
        self.shared.draining.is_cancelled()
    }

    /// Returns the node without a permission check.
    ///
    /// # Errors
    ///
    /// `Starting` with its reason before a node is attached.
    fn unchecked_node(&self) -> Result<Arc<Node>, ServiceError> {
        self.shared.node.load_full().ok_or_else(|| self.starting())
    }

    fn starting(&self) -> ServiceError {
        ServiceError::Starting(Reason::clone(&self.shared.starting.load()))
    }

    /// Waits until a node is attached and not suspended. Cancel safe.
    async fn attached(&self) -> Arc<Node> {
        loop {
            let next = self.shared.attached.notified();
            if let Some(node) = self.shared.node.load_full()
                && node.suspension().is_none()
            {
                return node;
            }
            next.await;
        }
    }

    /// Waits until [`Self::attached`] has a node with data, or one that will never get any. Cancel safe.
    async fn data_arrived(&self) {
        loop {
            let node = self.attached().await;
            if node.has_data() || node.is_removed() {
                return;
            }
            tokio::time::sleep(DATA_POLL_INTERVAL).await;
        }
    }

    fn check_not_diverged(&self) -> Result<(), ServiceError> {
        let node = self.shared.node.load();
        node.as_ref().map_or(Ok(()), |it| it.check_not_diverged())
    }

    fn has_diverged(&self) -> bool {
        self.check_not_diverged().is_err()
    }

    /// Returns why the node answers no `stale` reads.
    pub(crate) fn stale_read_obstacle(&self) -> Option<&'static str> {
        match self.unchecked_node() {
            Ok(node) if node.has_diverged() => Some(DIVERGED),
            Ok(node) if node.has_data() && node.suspension().is_none() => None,
            _ => Some("the node is starting"),
        }
    }

    /// Returns why a request that needs a leader must wait; `None` if there is a leader.
    pub fn waits_for(&self) -> Option<String> {
        self.suspension()
            .or_else(|| self.waiting(self.status().ok().as_ref()))
    }

    /// Returns the node's status for probes and browser checks, which need no token.
    pub fn status(&self) -> Result<NodeStatus, ServiceError> {
        Ok(self.unchecked_node()?.status())
    }

    /// Returns the node's identity and position, for the headers of the etcd API.
    pub(crate) fn stamp(&self) -> Result<NodeStamp, ServiceError> {
        Ok(self.unchecked_node()?.stamp())
    }

    /// Returns why the etcd API cannot serve every call now. Needs no token.
    pub(crate) fn etcd_obstacle(&self) -> Option<&'static str> {
        match self.unchecked_node() {
            Err(_starting) => Some("the node is starting"),
            Ok(_) if self.is_draining() => Some("the node is stopping"),
            Ok(node) if node.suspension().is_some() => Some("the node is suspended; see its log"),
            Ok(node) if node.has_diverged() => Some(DIVERGED),
            Ok(node) if node.disk_stalled_for().is_some() => Some("the disk is stalled"),
            Ok(node) if !node.has_leader() => Some("there is no leader"),
            Ok(node) if !node.has_caught_up() || node.is_state_behind() => {
                Some("the node is catching up")
            }
            Ok(node) if node.is_replacing_voter() => Some(REPLACING_VOTER),
            Ok(node) if node.awaits_format() => Some(OLD_FORMAT),
            Ok(_) => None,
        }
    }

    /// See [`Node::has_started`].
    pub(crate) fn has_started(&self) -> bool {
        self.shared
            .node
            .load()
            .as_ref()
            .is_some_and(|node| node.has_started() && node.suspension().is_none())
    }

    /// Waits at most `limit` for [`Self::has_started`], and returns it. Cancel safe.
    pub(crate) async fn starts_within(&self, limit: Duration) -> bool {
        let started = async {
            let _turn = self.shared.start_poller.lock().await;
            while !self.has_started() {
                tokio::time::sleep(START_POLL_INTERVAL).await;
            }
        };
        self.has_started() || tokio::time::timeout(limit, started).await.is_ok()
    }

    /// See [`Node::finds_leader`]. Needs no token.
    pub(crate) async fn finds_leader(&self) -> Result<bool, ServiceError> {
        Ok(self.unchecked_node()?.finds_leader().await)
    }

    /// Returns why the node does not count as caught up.
    fn catching_up(&self) -> Option<&'static str> {
        match self.unchecked_node() {
            Ok(node) if node.has_caught_up() && node.is_state_behind() => {
                Some("the node is behind its cluster")
            }
            Ok(node) if node.has_caught_up() && node.awaits_format() => Some(OLD_FORMAT),
            Ok(node) if node.has_caught_up() => {
                node.is_replacing_voter().then_some(REPLACING_VOTER)
            }
            _ => Some("the node has not caught up with a leader since it started"),
        }
    }

    /// Returns the two numbers of `Conclave-Peers`: the members whose multi-master changes this
    /// node is up to date with, and all other members.
    pub(crate) fn multi_peers(&self) -> (usize, usize) {
        let status = self
            .shared
            .multi
            .get()
            .map(Multi::sync_status)
            .unwrap_or_default();
        (status.covered, status.members)
    }

    pub(crate) fn is_attached(&self) -> bool {
        self.shared.node.load().is_some()
    }

    /// Checks whether this node accepts client writes.
    ///
    /// # Errors
    ///
    /// `ReadOnly`.
    pub(crate) fn check_changes(&self) -> Result<(), ServiceError> {
        if self.shared.is_read_only {
            return Err(ServiceError::ReadOnly);
        }
        Ok(())
    }

    pub(crate) fn pins(&self) -> &Pins {
        &self.shared.pins
    }

    /// Releases the state views kept for abandoned paged listings. The listener calls this
    /// periodically. Blocks.
    pub(crate) fn sweep(&self) {
        self.shared.pins.sweep(clock::now());
    }
}
