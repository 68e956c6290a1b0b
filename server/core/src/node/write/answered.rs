//! Lets the etcd API see the writes that a follower has answered. The leader's answer can arrive
//! before the follower has applied the write.
//!
//! A write of that API waits for this node, as in etcd. A native write does not, so readers wait for
//! it instead. Both waits are short and cannot fail: the write is committed, and a lagging node
//! answers with its older state.

use std::time::{Duration, Instant};

use conclave_base::runtime::clock;
use conclave_state::Op;
use parking_lot::Mutex;

use crate::node::{ApplyWait, Node};

/// Readers wait for a write until this long after its answer.
const MAX_AWAITED_AGE: Duration = Duration::from_secs(1);
/// How often a wait checks whether this node lags. A disk that has just filled still takes some
/// entries, so the first check comes after this time too.
const LAG_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// The highest log index of a write that this node has answered without waiting until it is applied
/// here, and the time of the latest such answer.
#[derive(Debug, Default)]
pub(super) struct AnsweredWrites(Mutex<Option<(u64, Instant)>>);

impl AnsweredWrites {
    fn note(&self, index: u64) {
        let mut newest = self.0.lock();
        let highest = newest.map_or(index, |(before, _)| before.max(index));
        *newest = Some((highest, clock::now()));
    }
}

/// Returns whether a read could miss the effect of `op`. A lagging node confirms its waiters'
/// grants with batches that only read, and no reader should wait for those.
pub(super) fn concerns_readers(op: &Op) -> bool {
    let only_reads = matches!(op, Op::Batch(batch) if !batch.may_write());
    !only_reads && !op.is_renewal()
}

impl Node {
    /// Waits briefly until this node has applied the writes that it has answered.
    pub(in crate::node) async fn wait_for_answered_writes(&self) {
        let Some((index, answered_at)) = *self.0.writes.answered.0.lock() else {
            return;
        };
        let left = MAX_AWAITED_AGE.saturating_sub(clock::since(answered_at));
        self.wait_unless_lagging(index, left).await;
    }

    /// Lets later reads on this node see the committed write at `index`, unless this node lags.
    pub(super) async fn prepare_answer(&self, index: u64, wait: ApplyWait) {
        let ApplyWait::WhileCurrent { deadline } = wait else {
            return self.0.writes.answered.note(index);
        };
        // The other half of the client's time is for the answer to reach it.
        let half = |end: Instant| end.saturating_duration_since(clock::now()) / 2;
        self.wait_unless_lagging(index, deadline.map_or(Duration::MAX, half))
            .await;
        if !self.has_applied(index) {
            self.0.writes.answered.note(index);
        }
    }

    /// Waits at most `limit` until this node has applied a committed index.
    async fn wait_unless_lagging(&self, index: u64, limit: Duration) {
        // A node that is behind makes nobody wait for its state.
        if limit.is_zero() || self.is_still_behind() {
            return;
        }
        let (began, mut step) = (clock::now(), LAG_CHECK_INTERVAL.min(limit));
        while self.wait_applied(index, step).await.is_err() {
            // A full or stalled disk takes no entries, long before the state counts as behind.
            if !self.keeps_up() || self.is_state_behind() {
                return;
            }

            // A state that lacks the index is at least as old as this wait, and so is not current
            // after that age.
            let longest = limit.min(self.max_current_age());
            step = LAG_CHECK_INTERVAL.min(longest.saturating_sub(clock::since(began)));
            if step.is_zero() {
                return;
            }
        }
    }

    fn has_applied(&self, index: u64) -> bool {
        self.0.consensus.published().position().applied_index >= index
    }
}
