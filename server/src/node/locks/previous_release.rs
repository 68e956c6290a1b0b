//! Polls a leader of 0.8.0, which answers questions about waiters only through the log.

use std::collections::BTreeSet;

use futures::future::{join, join_all};

use super::{ClaimRenewer, ClaimState};
use crate::node::Node;
use crate::node::consensus::Leader;
use crate::state::{LockName, Op, Outcome, Rejection, SessionId};

/// Maximum number of native locks that a round asks for. More locks take turns.
const LOCKS_PER_ROUND: usize = 128;

impl ClaimRenewer {
    /// Returns the waiters that a round asks for. Locks are granted in order, so each lock has one.
    fn oldest_waiters(&self, round: usize) -> Vec<(LockName, SessionId)> {
        let (mut locks, mut oldest) = (BTreeSet::new(), Vec::new());
        // Session ids rise, so the claims are in the order of their queues.
        for (session, kept) in self.claims.lock().iter() {
            if kept.state() == ClaimState::Waiting && locks.insert(kept.lock.clone()) {
                oldest.push((kept.lock.clone(), *session));
            }
        }
        let turns = oldest.len().div_ceil(LOCKS_PER_ROUND).max(1);
        let this_turn = oldest.into_iter().skip(round % turns * LOCKS_PER_ROUND);
        this_turn.take(LOCKS_PER_ROUND).collect()
    }
}

impl Node {
    pub(super) fn needs_logged_questions(&self, leader: &Leader) -> bool {
        leader.id != self.0.consensus.id() && !self.0.peers.has_own_release(leader.id)
    }

    pub(super) async fn poll_through_log(&self, round: usize) {
        // Further entries would add to the load of slow disks.
        if self.is_state_current() {
            return;
        }
        let claims = self.0.claims.oldest_waiters(round).into_iter();
        let claims = join_all(claims.map(|(lock, session)| self.poll_by_renewal(lock, session)));
        let keys = self.0.claims.queued_keys.all();
        join(claims, self.confirm_keys(&keys)).await;
    }

    async fn poll_by_renewal(&self, lock: LockName, session: SessionId) {
        let renewed = self.write_renewals(Op::RenewLock { lock, session }).await;
        let found = match renewed.map(|(answer, _began)| answer.value) {
            Ok(Outcome::LockGranted { token, .. }) => ClaimState::Holds { token },
            Ok(Outcome::Rejected(Rejection::LockLost { .. })) => ClaimState::Lost,
            Ok(_) => return,
            Err(error) => {
                return tracing::debug!(%error, "a waiter's turn was not checked: {error}");
            }
        };
        self.0.claims.note(session, found);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::sync::watch;

    use super::super::RenewedClaim;
    use super::*;
    use crate::runtime::clock;

    /// Returns 1,000 waiters with the sessions 0 to 999, spread over some locks.
    fn waiters(locks: u64) -> ClaimRenewer {
        let keeper = ClaimRenewer::default();
        for number in 0..1_000 {
            let kept = RenewedClaim {
                number,
                lock: LockName::try_from(format!("lock{}", number % locks).as_str()).unwrap(),
                ttl: Duration::from_secs(10),
                due: clock::now(),
                confirmed: clock::now(),
                claim_state: watch::Sender::new(ClaimState::Waiting),
            };
            keeper.claims.lock().insert(SessionId(number), kept);
        }
        keeper
    }

    fn polled(keeper: &ClaimRenewer, round: usize) -> Vec<u64> {
        let oldest = keeper.oldest_waiters(round);
        oldest.into_iter().map(|(_, session)| session.0).collect()
    }

    #[test]
    fn a_round_asks_only_for_the_oldest_waiter_of_each_lock() {
        let keeper = waiters(2);
        keeper.note(SessionId(0), ClaimState::Lost);
        assert_eq!(polled(&keeper, 5), [1, 2]);
    }

    #[test]
    fn more_locks_than_a_round_asks_for_take_turns() {
        let keeper = waiters(1_000);
        let rounds = (0..8).flat_map(|round| polled(&keeper, round));
        assert!(rounds.eq(0..1_000));
    }
}
