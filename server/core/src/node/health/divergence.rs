//! Whether this node has diverged, and so must serve no keys, locks or streams. `replicas.rs` decides.
//!
//! A diverged node still votes and stores entries, because its log may be needed for a majority.
//! The lower bound keeps the verdict across a restart.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use tokio::sync::Notify;

use crate::node::{Node, ServiceError};

/// What waits for the verdict about this node.
#[derive(Default)]
pub(super) struct Divergence {
    began: Notify,
    /// Stays true when the divergence ends.
    has_begun: AtomicBool,
    /// The applied index when the latest divergence began.
    index: AtomicU64,
    end_streams: OnceLock<Box<dyn Fn() + Send + Sync>>,
}

impl Node {
    /// Returns true from when a majority of the voters disagrees with this node's state, until that is
    /// disproved.
    #[must_use]
    pub fn has_diverged(&self) -> bool {
        self.0.consensus.has_diverged()
    }

    /// Returns the log index that this node had applied when it diverged; `None` unless it has.
    #[must_use]
    pub fn diverged_at(&self) -> Option<u64> {
        let index = &self.0.health.divergence.index;
        self.has_diverged().then(|| index.load(Ordering::SeqCst))
    }

    /// Refuses to show the state of a diverged node.
    ///
    /// # Errors
    ///
    /// `OwnStateDiverged`.
    pub fn check_not_diverged(&self) -> Result<(), ServiceError> {
        match self.has_diverged() {
            true => Err(ServiceError::OwnStateDiverged(self.name().to_owned())),
            false => Ok(()),
        }
    }

    /// Refuses to pass on the history of a node that has diverged since it started. A write can
    /// repair the state, but the history then has the wrong value.
    pub(in crate::node) fn check_never_diverged(&self) -> Result<(), ServiceError> {
        match self.0.health.divergence.has_begun.load(Ordering::SeqCst) {
            true => Err(ServiceError::OwnStateDiverged(self.name().to_owned())),
            false => Ok(()),
        }
    }

    /// Sets what ends the APIs' streams when this node diverges. Later calls are ignored.
    pub fn on_divergence(&self, end_streams: impl Fn() + Send + Sync + 'static) {
        let divergence = &self.0.health.divergence;
        drop(divergence.end_streams.set(Box::new(end_streams)));
    }

    /// Waits, without a timeout, until this node has diverged. Cancel safe.
    pub(in crate::node) async fn diverges(&self) {
        let began = self.0.health.divergence.began.notified();
        if !self.has_diverged() {
            began.await;
        }
    }

    /// Stops this node's service until a majority agrees with its state at `index` or later.
    pub fn begin_divergence(&self, index: u64) {
        if self.has_diverged() {
            return;
        }
        let divergence = &self.0.health.divergence;
        divergence.has_begun.store(true, Ordering::SeqCst);
        divergence.index.store(index, Ordering::SeqCst);
        self.0.consensus.set_diverged(true);
        tracing::error!("{}", ServiceError::OwnStateDiverged(self.name().to_owned()));
        divergence.began.notify_waiters();
        if let Some(end_streams) = divergence.end_streams.get() {
            end_streams();
        }
    }

    pub(super) fn end_divergence(&self) {
        if self.0.consensus.set_diverged(false) {
            tracing::info!("a majority agrees with this node's data: it serves again");
            // After a restart the node passes its history on again, so the wrong values must not stay on the disk.
            self.trim_whole_history();
        }
    }
}
