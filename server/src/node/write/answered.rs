//! Lets the etcd API see the writes that a follower has answered. The leader's answer can arrive
//! before the follower has applied the write.
//!
//! A write of that API waits for this node, as in etcd. A native write does not, so readers wait for
//! it instead. Their wait is short and cannot fail, or one client's write would end all others' reads.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::node::{Node, ServiceError};
use crate::runtime::clock;
use crate::state::RequestId;

/// Readers wait for a native write until this long after its answer.
const AWAITED_FOR: Duration = Duration::from_secs(1);

/// The highest log index of a native write that this node has forwarded and answered, and the time
/// of the latest such answer.
#[derive(Debug, Default)]
pub(super) struct AnsweredWrites(Mutex<Option<(u64, Instant)>>);

impl AnsweredWrites {
    pub(super) fn note(&self, index: u64) {
        let mut newest = self.0.lock();
        let highest = newest.map_or(index, |(before, _)| before.max(index));
        *newest = Some((highest, clock::now()));
    }
}

impl Node {
    /// Waits briefly until this node has applied the native writes that it has answered.
    pub(in crate::node) async fn wait_for_answered_writes(&self) {
        let Some((index, answered_at)) = *self.0.writes.answered.0.lock() else {
            return;
        };
        let left = AWAITED_FOR.saturating_sub(clock::since(answered_at));
        if !left.is_zero() && !self.is_still_behind() {
            // A node that lags further serves its older state.
            drop(self.wait_applied(index, left).await);
        }
    }

    /// Waits until this node has applied a committed write.
    ///
    /// # Errors
    ///
    /// `OutcomeUnknown`, because no other error allows that the write was applied.
    pub(super) async fn wait_for_own_write(
        &self,
        index: u64,
        request_id: RequestId,
    ) -> Result<(), ServiceError> {
        let applied = self.catch_up_to(index).await;
        applied.map_err(|late| ServiceError::OutcomeUnknown {
            request_id,
            reason: late.to_string(),
        })
    }
}
