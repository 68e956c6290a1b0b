//! The leader's tick: advances log time and expires keys, leases and lock sessions.
//!
//! Deadlines are in log time, which advances only when a command is applied (invariant 1). So while
//! a key or a claim has a deadline, the leader commits a tick at least every [`MAX_TICK_INTERVAL`], and at
//! once when something is due by its own clock. Without a leader log time stands still: nothing
//! expires, and all TTLs are extended by the outage.

use std::sync::atomic::Ordering;
use std::time::Duration;

use conclave_base::runtime::{self, clock};
use conclave_state::{Op, Outcome};

use crate::node::Node;

/// Longest interval between commands while any key or claim has a deadline.
const MAX_TICK_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between expiry checks, and so the longest delay before an expired TTL is noticed.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Proposes ticks when they are due, while this node is the leader. Runs until dropped.
pub(in crate::node) async fn keep_ticking(node: Node) {
    loop {
        runtime::sleep(CHECK_INTERVAL).await;
        while node.must_tick() {
            match node.tick().await {
                // More has expired than one command can remove.
                Ok(true) => {}
                Ok(false) => break,
                // This node has lost its quorum or its leadership.
                Err(error) => {
                    tracing::debug!(%error, "a tick was not committed: {error}");
                    break;
                }
            }
        }
    }
}

impl Node {
    /// Returns true if a deadline has passed on this leader's clock, or log time has not advanced
    /// for a tick interval.
    fn must_tick(&self) -> bool {
        let facts = self.facts();
        if !self.is_leader(&facts) || self.0.is_stopping.load(Ordering::Relaxed) {
            return false;
        }
        let published = self.0.consensus.published();
        let (next_ms, applied_ms) = published.read(|view| {
            let state = &view.state;
            (state.next_deadline_ms(), state.log_time_ms())
        });
        let Some(next_ms) = next_ms else {
            return false;
        };
        let now_ms = self.log_time_ms(facts.term);
        next_ms <= now_ms || now_ms.saturating_sub(applied_ms) >= clock::millis(MAX_TICK_INTERVAL)
    }

    async fn tick(&self) -> Result<bool, crate::node::ServiceError> {
        let answer = self.propose(self.own_proposal(Op::Tick), None).await?;
        Ok(answer.value == Outcome::Ticked { more: true })
    }
}
