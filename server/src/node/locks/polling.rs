//! Polls the leader for the waiters of a node whose own state is old. Otherwise a waiter would get
//! a lock, never learn of it, and block the queue on all nodes.
//!
//! Each question is a log entry that every version of the leader accepts. Locks are granted in order,
//! so a round asks only for this node's oldest waiter of each lock. A current node asks nothing.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::{join, join_all};

use super::{ClaimRenewer, ClaimState};
use crate::node::{Node, ServiceError};
use crate::runtime::{self, clock};
use crate::state::{Batch, BatchOutcome, LockName, Op, Outcome, Rejection, SessionId};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Every third round also checks that the later waiters are still queued.
const ROUNDS_PER_FULL_CHECK: usize = 3;
/// Maximum number of native locks that a round asks for. More locks take turns.
const LOCKS_PER_ROUND: usize = 128;
/// Interval at which a waiting read checks the age of this node's state.
const AGE_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The waiters that a round asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PollScope {
    /// Only those whose grant this node has applied while its state was old.
    OldGrants,
    /// The oldest of each lock.
    Oldest,
    All,
}

/// Runs until it is dropped. A round begins only after the previous one, so that questions do not
/// pile up on a slow link.
pub(in crate::node) async fn poll_for_waiters(node: Node) {
    let mut pause = POLL_INTERVAL;
    for round in 0_usize.. {
        runtime::sleep(pause).await;
        let began = clock::now();
        let scope = if node.is_state_current() {
            PollScope::OldGrants
        } else if round.is_multiple_of(ROUNDS_PER_FULL_CHECK) {
            PollScope::All
        } else {
            PollScope::Oldest
        };
        join(node.poll_claims(scope, round), node.poll_queued_keys(scope)).await;
        pause = POLL_INTERVAL.saturating_sub(clock::since(began));
    }
}

impl ClaimRenewer {
    /// Brings renewals forward, because their answers name the claims that have ended.
    fn check_for_losses(&self, scope: PollScope) {
        if scope == PollScope::OldGrants {
            return;
        }
        let now = clock::now();
        for kept in self.claims.lock().values_mut() {
            if scope == PollScope::All || kept.state() != ClaimState::Waiting {
                kept.due = kept.due.min(now);
            }
        }
        self.rescheduled.notify_one();
    }

    /// Returns the waiters that a round asks for, at most one of each lock.
    fn oldest_waiters(&self, scope: PollScope, round: usize) -> Vec<(LockName, SessionId)> {
        let (mut locks, mut oldest) = (BTreeSet::new(), Vec::new());
        // A session id is a log index, so the claims are in the order of their queues.
        for (session, kept) in self.claims.lock().iter() {
            let is_in_scope = scope != PollScope::OldGrants || kept.has_old_grant;
            if is_in_scope && kept.state() == ClaimState::Waiting && locks.insert(kept.lock.clone())
            {
                oldest.push((kept.lock.clone(), *session));
            }
        }
        let turns = oldest.len().div_ceil(LOCKS_PER_ROUND).max(1);
        let this_turn = oldest.into_iter().skip(round % turns * LOCKS_PER_ROUND);
        this_turn.take(LOCKS_PER_ROUND).collect()
    }
}

impl Node {
    async fn poll_claims(&self, scope: PollScope, round: usize) {
        self.0.claims.check_for_losses(scope);
        let waiters = self.0.claims.oldest_waiters(scope, round).into_iter();
        join_all(waiters.map(|(lock, session)| self.poll_claim(lock, session))).await;
    }

    async fn poll_claim(&self, lock: LockName, session: SessionId) {
        let renewed = self.write_renewals(Op::RenewLock { lock, session }).await;
        let found = match renewed.map(|(answer, _began)| answer.value) {
            Ok(Outcome::LockGranted { token, .. }) => ClaimState::Holds { token },
            Ok(Outcome::Rejected(Rejection::LockLost { .. })) => ClaimState::Lost,
            Ok(_) => return,
            Err(error) => {
                return tracing::debug!(%error, "a waiter's turn was not checked: {error}");
            }
        };
        if let Some(kept) = self.0.claims.claims.lock().get(&session) {
            kept.note(found);
        }
    }

    /// Completes once this node's state is old, and [`Self::read_through_log`] can replace it.
    /// Cancel safe.
    pub async fn needs_logged_reads(&self) {
        while self.is_state_current() {
            runtime::sleep(AGE_CHECK_INTERVAL).await;
        }
    }

    /// Runs a batch that only reads as a log entry. The result is consistent, and does not wait for
    /// this node's state.
    ///
    /// # Errors
    ///
    /// As [`Self::write`]; `InvalidArgument` if the batch writes or passes a limit. Cancel safe.
    pub async fn read_through_log(&self, batch: Batch) -> Result<BatchOutcome, ServiceError> {
        if batch.may_write() {
            let reason = "a read must not put or delete".to_owned();
            return Err(ServiceError::InvalidArgument(reason));
        }
        // As a renewal, the read is safe to repeat when the leader changes.
        let (answer, _began) = self.write_renewals(Op::Batch(batch)).await?;
        match answer.value {
            // A replayed outcome has no results.
            Outcome::Batch(_) if answer.meta.replayed => {
                Err(self.no_leader("the leader's answer was lost"))
            }
            Outcome::Batch(outcome) => Ok(outcome),
            Outcome::Rejected(Rejection::BatchTooLarge(limit)) => {
                Err(ServiceError::InvalidArgument(limit.to_string()))
            }
            other => Err(ServiceError::Internal(format!(
                "unexpected outcome of a read: {other:?}"
            ))),
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::watch;

    use super::super::RenewedClaim;
    use super::*;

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
                has_old_grant: false,
            };
            keeper.claims.lock().insert(SessionId(number), kept);
        }
        keeper
    }

    fn polled(keeper: &ClaimRenewer, scope: PollScope, round: usize) -> Vec<u64> {
        let oldest = keeper.oldest_waiters(scope, round);
        oldest.into_iter().map(|(_, session)| session.0).collect()
    }

    #[test]
    fn a_round_asks_only_for_the_oldest_waiter_of_each_lock() {
        let keeper = waiters(2);
        keeper.claims.lock()[&SessionId(0)].note(ClaimState::Lost);
        assert_eq!(polled(&keeper, PollScope::All, 5), [1, 2]);
    }

    #[test]
    fn a_current_node_asks_only_for_a_grant_that_an_old_state_has_shown() {
        let keeper = waiters(2);
        assert!(polled(&keeper, PollScope::OldGrants, 0).is_empty());
        let mut claims = keeper.claims.lock();
        claims.get_mut(&SessionId(1)).unwrap().has_old_grant = true;
        drop(claims);
        assert_eq!(polled(&keeper, PollScope::OldGrants, 0), [1]);
    }

    #[test]
    fn more_locks_than_a_round_asks_for_take_turns() {
        let keeper = waiters(1_000);
        let rounds = (0..8).flat_map(|round| polled(&keeper, PollScope::Oldest, round));
        assert!(rounds.eq(0..1_000));
    }
}
