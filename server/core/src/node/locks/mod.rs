//! Serves lock requests: waits for grants and renews lock sessions for connected clients.
//!
//! A claim is a holder's or waiter's session. The queue is replicated state, and a waiter learns of
//! its grant in one of two ways: from this node's state while that is current (`applied.rs`), or by
//! asking the leader (`polling.rs`).
//!
//! The serving node renews the claims of its open connections in batches, through the
//! leader. If the node dies, they expire by TTL. A partitioned node reports a claim as lost as soon
//! as it may have expired.

mod applied;
mod hold;
mod leader_reads;
mod limit;
mod owner;
mod polling;
mod queued_keys;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use conclave_base::runtime::{self, clock};
use conclave_shared::limits;
use conclave_state::{LockLimit, LockName, Op, Outcome, SessionId};
use futures::FutureExt as _;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, watch};

use super::{Answer, AnswerMeta, Node, ServiceError, WriteRequest};
use crate::metrics::RequestedWait;

pub(super) use applied::follow_claims;
pub use hold::{Hold, HoldError};
pub(crate) use owner::NamedOwner;
pub(crate) use polling::WaiterQuestion;
pub(super) use polling::poll_for_waiters;
pub use queued_keys::{KeyTurn, QueuedKey};

/// Longest interval between renewal checks.
const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Shortest interval between renewal checks, so that renewals are batched.
const MIN_CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// Pause before a failed renewal, acquisition or release is tried again.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// The state of a claim, as this node or the leader sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClaimState {
    Waiting,
    Holds {
        token: u64,
    },
    /// The claim has ended, or may have expired because no renewal succeeded within its TTL.
    Lost,
}

/// The claims that this node keeps alive.
#[derive(Debug, Default)]
pub(super) struct ClaimRenewer {
    claims: Mutex<BTreeMap<SessionId, RenewedClaim>>,
    /// The limits of sessions that began here before this node had applied them.
    limits: Mutex<BTreeMap<SessionId, LockLimit>>,
    numbers: AtomicU64,
    rescheduled: Notify,
    /// This node has applied a grant while its state was too old to report it.
    has_old_grants: AtomicBool,
    /// The claims of connections, until their releases have ended.
    holds: tokio_util::task::TaskTracker,
    /// The waiters of the etcd API. Their clients renew the leases.
    queued_keys: queued_keys::QueuedKeys,
}

#[derive(Debug)]
struct RenewedClaim {
    /// Distinguishes this entry from that of a later request for the same claim.
    number: u64,
    lock: LockName,
    ttl: Duration,
    /// When the next renewal, or the next attempt at it, is due.
    due: Instant,
    /// When the last successful acquire or renewal was sent. The claim lasts at least one TTL from
    /// then.
    confirmed: Instant,
    claim_state: watch::Sender<ClaimState>,
}

/// Keeps renewing a claim. Dropping the guard stops the renewals but does not release the claim.
#[derive(Debug)]
pub(crate) struct RenewalGuard {
    keeper: Arc<ClaimRenewer>,
    session: SessionId,
    number: u64,
    claim_state: watch::Receiver<ClaimState>,
}

impl Drop for RenewalGuard {
    fn drop(&mut self) {
        let mut claims = self.keeper.claims.lock();
        let is_own = |kept: &RenewedClaim| kept.number == self.number;
        if claims.get(&self.session).is_some_and(is_own) {
            claims.remove(&self.session);
        }
    }
}

impl RenewalGuard {
    /// Returns whether a later request has taken over renewing this claim.
    fn is_superseded(&self) -> bool {
        self.claim_state.has_changed().is_err()
    }

    /// Returns the time from which the claim is guaranteed to last one TTL, or `None` if a later
    /// request has taken over renewing it.
    fn confirmed(&self) -> Option<Instant> {
        let claims = self.keeper.claims.lock();
        let kept = claims.get(&self.session);
        kept.filter(|kept| kept.number == self.number)
            .map(|kept| kept.confirmed)
    }

    /// Waits until the claim's state differs from `known`, and returns the new state. Cancel safe.
    pub(crate) async fn changed(&mut self, known: ClaimState) -> ClaimState {
        match self
            .claim_state
            .wait_for(|claim_state| *claim_state != known)
            .await
        {
            Ok(claim_state) => *claim_state,
            // Another request for the same claim has replaced this one.
            Err(_closed) => ClaimState::Lost,
        }
    }
}

/// A client's request to acquire a lock.
#[derive(Debug)]
pub struct ClaimRequest {
    pub lock: LockName,
    pub owner: Arc<str>,
    pub ttl_ms: u64,
    /// The most holders that a new claim accepts; 1 if absent. An existing claim must have this limit.
    pub limit: Option<LockLimit>,
    /// The session of an existing claim to resume, keeping its queue position or fencing token.
    pub session: Option<SessionId>,
    /// The client has named the owner, so `session` must be that owner's.
    pub names_owner: bool,
    /// How long to wait in the queue; zero never queues.
    pub wait: Duration,
}

impl Node {
    /// Claims a lock and waits for the grant.
    ///
    /// Returns `LockGranted`, or `LockQueued` on timeout, in which case the claim stays in the
    /// queue for its TTL. `frame` carries the request id, the client's label and the routing; its
    /// operation is not used. A dropped future leaves the claim in the queue until its TTL expires.
    ///
    /// # Errors
    ///
    /// As [`Self::write`]; `InvalidArgument` if the session has another limit.
    pub async fn acquire(
        &self,
        claim: ClaimRequest,
        frame: WriteRequest,
    ) -> Result<Answer<Outcome>, ServiceError> {
        let began = clock::now();
        self.check_limit(&claim, frame.routing).await?;
        let limit = claim.limit.unwrap_or_default();
        let (lock, ttl) = (claim.lock, Duration::from_millis(claim.ttl_ms));
        let (owner, queue) = (claim.owner, !claim.wait.is_zero());
        let mut op = Op::acquire(
            lock.clone(),
            owner.clone(),
            claim.ttl_ms,
            claim.session,
            queue,
            limit,
        );
        if claim.names_owner {
            op = op.naming_owner(owner);
        }
        let mut answer = self.write(WriteRequest { op, ..frame }).await?;
        if claim.session.is_none() {
            self.remember_limit(&answer.value, limit);
        }
        let (mut confirmed, mut is_fresh) = (began, !answer.meta.replayed);
        loop {
            let left = claim.wait.saturating_sub(clock::since(began));
            let session = match answer.value {
                Outcome::LockQueued { session, .. } if !is_fresh || !left.is_zero() => session,
                // A replayed grant may have expired since.
                Outcome::LockGranted { session, .. } if !is_fresh => session,
                _ => return Ok(answer),
            };
            let mut keeping = is_fresh
                .then(|| self.keep(lock.clone(), session, ttl, confirmed, ClaimState::Waiting));
            if let Some(keeping) = &mut keeping {
                let _wait = RequestedWait::begin();
                // The local view may be stale. The renewal below returns the real state and
                // restarts the TTL.
                let changed = runtime::timeout(left, keeping.changed(ClaimState::Waiting));
                tokio::select! {
                    biased;
                    _ = changed => {}
                    // A wrong state may never show the grant, so the client must wait elsewhere.
                    () = self.diverges() => {}
                }
            }
            let asked = clock::now();
            // The guard goes on renewing, because this attempt may hang for longer than the TTL.
            let current = self.as_it_stands(&lock, session, &answer.meta).await;
            let is_superseded = keeping.as_ref().is_some_and(RenewalGuard::is_superseded);
            let is_last = is_superseded || self.has_diverged();
            confirmed = keeping.and_then(|it| it.confirmed()).unwrap_or(confirmed);
            match current {
                Ok(now) if is_last => return Ok(now),
                Ok(now) => (answer, confirmed) = (now, asked.max(confirmed)),
                // The renewal failed. Retry for up to one TTL, then return `LockQueued` anyway: the
                // client needs the session id, even if the claim may have expired.
                Err(error) if matches!(answer.value, Outcome::LockQueued { .. }) => {
                    let is_removed = matches!(error, ServiceError::Removed);
                    if is_last || is_removed || clock::since(confirmed) >= ttl {
                        return Ok(answer);
                    }
                    runtime::sleep(RETRY_DELAY.min(left)).await;
                }
                Err(error) => {
                    let request_id = answer.meta.request_id.ok_or(error)?;
                    let reason =
                        "the lock was granted, but this node cannot confirm that it is still held";
                    return Err(ServiceError::OutcomeUnknown {
                        request_id,
                        reason: reason.to_owned(),
                    });
                }
            }
            is_fresh = true;
        }
    }

    /// Renews a claim and returns its current state, under the id of the request that created it.
    async fn as_it_stands(
        &self,
        lock: &LockName,
        session: SessionId,
        made: &AnswerMeta,
    ) -> Result<Answer<Outcome>, ServiceError> {
        let lock = lock.clone();
        let again = WriteRequest::own(Op::RenewLock { lock, session });
        let mut now = self.write(again).await?;
        now.meta.request_id.clone_from(&made.request_id);
        now.meta.replayed = made.replayed;
        Ok(now)
    }

    /// Starts renewing a claim. `first` is its initial state, which this node may not have applied
    /// yet.
    fn keep(
        &self,
        lock: LockName,
        session: SessionId,
        ttl: Duration,
        confirmed: Instant,
        first: ClaimState,
    ) -> RenewalGuard {
        let (sender, claim_state) = watch::channel(first);
        let keeper = self.0.claims.clone();
        let number = keeper.numbers.fetch_add(1, Ordering::Relaxed);
        let kept = RenewedClaim {
            number,
            lock,
            ttl,
            due: confirmed + ttl / 3,
            confirmed,
            claim_state: sender,
        };
        keeper.claims.lock().insert(session, kept);
        // Catch up on changes applied before the insert; `follow_claims` handles later ones.
        self.look_up(session);
        keeper.rescheduled.notify_one();
        RenewalGuard {
            keeper,
            session,
            number,
            claim_state,
        }
    }
}

impl RenewedClaim {
    fn state(&self) -> ClaimState {
        *self.claim_state.borrow()
    }

    /// Records a state that the claim has had. This node's log and the leader's answers arrive in
    /// any order. A claim only goes from waiting to holding to lost, so a step back is outdated.
    fn note(&self, found: ClaimState) {
        self.claim_state.send_if_modified(|claim_state| {
            let is_news = matches!(
                (*claim_state, found),
                (
                    ClaimState::Waiting,
                    ClaimState::Holds { .. } | ClaimState::Lost
                ) | (ClaimState::Holds { .. }, ClaimState::Lost)
            );
            if is_news {
                *claim_state = found;
            }
            is_news
        });
    }
}

/// Renews the tracked claims. Runs until dropped.
pub(super) async fn keep_claims(node: Node) {
    loop {
        let (due, next) = node.0.claims.take_due();
        for batch in due.chunks(limits::CLAIMS_PER_RENEWAL) {
            // Detached, so that a slow renewal does not delay the others. The write timeout bounds
            // it.
            runtime::detach(renew(node.clone(), batch.to_vec()).map(drop));
        }
        let wait = next.clamp(MIN_CHECK_INTERVAL, MAX_CHECK_INTERVAL);
        let (Ok(()) | Err(runtime::Elapsed)) =
            runtime::timeout(wait, node.0.claims.rescheduled.notified()).await;
    }
}

impl ClaimRenewer {
    /// As [`RenewedClaim::note`], if this node still renews the claim.
    fn note(&self, session: SessionId, found: ClaimState) {
        if let Some(kept) = self.claims.lock().get(&session) {
            kept.note(found);
        }
    }

    /// Returns the claims due for renewal, and the time until the next renewal or possible expiry.
    fn take_due(&self) -> (Vec<(LockName, SessionId)>, Duration) {
        let now = clock::now();
        let (mut due, mut next) = (Vec::new(), MAX_CHECK_INTERVAL);
        for (session, kept) in self.claims.lock().iter_mut() {
            // Report the claim as lost slightly early, so that the client is notified before the
            // claim expires even if the next check runs late.
            let lost_at = kept.confirmed + kept.ttl.saturating_sub(2 * MIN_CHECK_INTERVAL);
            if lost_at <= now {
                kept.note(ClaimState::Lost);
            }
            if kept.state() == ClaimState::Lost {
                continue;
            }
            if kept.due <= now + MIN_CHECK_INTERVAL {
                due.push((kept.lock.clone(), *session));
                // Unless this renewal is confirmed first: on slow disks, renewals must overlap.
                kept.due = now + kept.ttl / 6;
            }
            let look = kept.due.min(lost_at);
            next = next.min(look.saturating_duration_since(now));
        }
        (due, next)
    }

    /// Brings the next renewal of these claims forward.
    fn retry(&self, batch: &[(LockName, SessionId)]) {
        let (mut claims, due) = (self.claims.lock(), clock::now() + RETRY_DELAY);
        for (_, session) in batch {
            if let Some(kept) = claims.get_mut(session) {
                kept.due = kept.due.min(due);
            }
        }
        self.rescheduled.notify_one();
    }

    fn confirm(
        &self,
        batch: &[(LockName, SessionId)],
        lost: &[(LockName, SessionId)],
        at: Instant,
    ) {
        let mut claims = self.claims.lock();
        for claim in batch {
            if let Some(kept) = claims.get_mut(&claim.1) {
                if lost.contains(claim) {
                    kept.note(ClaimState::Lost);
                } else {
                    kept.confirmed = kept.confirmed.max(at);
                    kept.due = kept.confirmed + kept.ttl / 3;
                }
            }
        }
    }
}

/// Returns whether the renewal was committed. The claims that had ended are then marked as lost.
async fn renew(node: Node, batch: Vec<(LockName, SessionId)>) -> bool {
    let claims = batch.clone();
    match node.write_renewals(Op::KeepClaims { claims }).await {
        Ok((
            Answer {
                value: Outcome::ClaimsKept { lost },
                ..
            },
            began,
        )) => {
            node.0.claims.confirm(&batch, &lost, began);
            true
        }
        Ok((answer, _)) => {
            tracing::error!(outcome = ?answer.value, "unexpected outcome of a lock renewal");
            false
        }
        // A claim counts as lost if no renewal succeeds within its TTL.
        Err(error) => {
            tracing::debug!(%error, "lock sessions were not renewed: {error}");
            node.0.claims.retry(&batch);
            false
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Registers a claim that expires in `left`, before its renewal is due.
    fn claim(keeper: &ClaimRenewer, left: Duration) -> watch::Receiver<ClaimState> {
        let now = clock::now();
        let ttl = Duration::from_secs(10);
        let (claim_state, cursor) = watch::channel(ClaimState::Holds { token: 7 });
        let kept = RenewedClaim {
            number: 0,
            lock: LockName::try_from("lock").unwrap(),
            ttl,
            due: now + left + MAX_CHECK_INTERVAL,
            confirmed: now + left - ttl,
            claim_state,
        };
        keeper.claims.lock().insert(SessionId(7), kept);
        cursor
    }

    #[test]
    fn an_older_state_undoes_neither_a_grant_nor_a_loss() {
        let keeper = ClaimRenewer::default();
        let cursor = claim(&keeper, Duration::from_secs(3));
        let (kept, holds) = (&keeper.claims.lock()[&SessionId(7)], *cursor.borrow());
        kept.note(ClaimState::Waiting);
        assert_eq!(kept.state(), holds);
        kept.note(ClaimState::Lost);
        kept.note(holds);
        assert_eq!(kept.state(), ClaimState::Lost);
    }

    #[test]
    fn a_failed_renewal_is_repeated_long_before_the_next_one_is_due() {
        let keeper = ClaimRenewer::default();
        let _cursor = claim(&keeper, Duration::from_secs(3));
        keeper.claims.lock().get_mut(&SessionId(7)).unwrap().due = clock::now();
        let (batch, next) = keeper.take_due();
        assert_eq!((batch.len(), next), (1, MAX_CHECK_INTERVAL));

        keeper.retry(&batch);
        let (due, next) = keeper.take_due();
        assert!(due == batch || next <= RETRY_DELAY, "{next:?}");
    }

    #[test]
    fn a_claim_that_cannot_be_renewed_is_lost_before_its_time_is_over() {
        let keeper = ClaimRenewer::default();
        let cursor = claim(&keeper, Duration::from_millis(300));
        let (_, next) = keeper.take_due();
        assert_eq!(*cursor.borrow(), ClaimState::Holds { token: 7 });
        assert!(next <= Duration::from_millis(200), "{next:?}");

        // The claim would expire before the next check.
        let cursor = claim(&keeper, MIN_CHECK_INTERVAL);
        keeper.take_due();
        assert_eq!(*cursor.borrow(), ClaimState::Lost);
    }
}
