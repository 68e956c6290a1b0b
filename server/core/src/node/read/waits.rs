//! How long a read waits: for a leader and its quorum, and for this node to apply an index.

use std::pin::Pin;
use std::time::Duration;

use conclave_base::runtime::{self, Elapsed, clock};
use conclave_shared::limits;

use crate::metrics::RequestedWait;
use crate::node::{Node, ReadOptions, ServiceError};
use crate::raft::timeouts::Timeouts;

impl Node {
    /// Runs the part of a read that needs the leader, within [`Timeouts::read`] and the client's
    /// `own` wait. Slow disks extend that.
    pub(super) async fn bounded<T>(
        &self,
        own: Duration,
        mut read: Pin<&mut (impl Future<Output = Result<T, ServiceError>> + Send)>,
    ) -> Result<T, ServiceError> {
        let fast = Timeouts {
            options: self.0.options.raft,
            allowance: Duration::ZERO,
        }
        .read();
        if let Ok(result) = runtime::timeout(fast + own, read.as_mut()).await {
            return result;
        }
        // Computed only now, so that it includes the sync that this read has waited for.
        let slow = self.timeouts().read() + self.0.consensus.extra_read_wait();
        match runtime::timeout(slow - fast, read).await {
            Ok(result) => result,
            Err(Elapsed) => Err(self.no_leader(&format!("no quorum within {:?}", slow + own))),
        }
    }

    pub(super) async fn wait_min_revision(
        &self,
        options: &ReadOptions,
    ) -> Result<(), ServiceError> {
        let Some(requested) = options.min_revision else {
            return Ok(());
        };
        let _wait = RequestedWait::begin();
        self.wait_applied(requested, options.wait).await?;
        self.check_not_diverged()
    }

    /// Waits until this node has applied `requested`.
    pub(in crate::node) async fn wait_applied(
        &self,
        requested: u64,
        wait: Duration,
    ) -> Result<(), ServiceError> {
        let published = self.0.consensus.published();
        if published.position().applied_index >= requested {
            return Ok(());
        }
        let wait = wait.min(Duration::from_millis(limits::READ_WAIT_MS));
        match runtime::timeout(wait, published.reached(requested)).await {
            Ok(()) => Ok(()),
            Err(Elapsed) => Err(ServiceError::NotCaughtUp {
                requested,
                applied: published.position().applied_index,
            }),
        }
    }

    /// Waits until this node has applied a committed index, within [`Timeouts::catch_up`]. A node
    /// that applies nothing gives up early, but not while its probes call it ready. Fails if the
    /// state has diverged by then.
    pub(in crate::node) async fn catch_up_to(&self, index: u64) -> Result<(), ServiceError> {
        let applied = || self.0.consensus.published().position().applied_index;
        let began = clock::now();
        let left = || {
            self.timeouts()
                .catch_up()
                .saturating_sub(clock::since(began))
        };
        loop {
            let before = applied();
            if before >= index {
                return self.check_not_diverged();
            }
            let step = self.timeouts().apply().min(left());
            let Err(late) = self.wait_applied(index, step).await else {
                return self.check_not_diverged();
            };
            let is_ready = self.has_leader() && !self.is_state_behind();
            if left().is_zero() || !(applied() > before || is_ready) {
                return Err(late);
            }
        }
    }
}
