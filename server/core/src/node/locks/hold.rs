//! Claims tied to a connection: the serving node acquires them, and releases them when the
//! connection closes.

use std::sync::Arc;
use std::time::Duration;

use conclave_base::runtime::{self, clock};
use conclave_state::{LockLimit, LockName, Op, Outcome, Rejection, Release, RequestId, SessionId};
use tokio::sync::oneshot;
use tokio_util::task::task_tracker::TaskTrackerToken;
use tracing::{Instrument as _, Span};

use super::{ClaimState, RETRY_DELAY, RenewalGuard};
use crate::node::{Answer, Node, ServiceError, WriteRequest};

/// TTL of a claim that lives as long as its connection, milliseconds.
const CONNECTION_TTL_MS: u64 = 10_000;

/// What to do when there is no leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum NoLeaderPolicy {
    Fail,
    TryAgain,
}

/// Why a connection has no claim.
#[derive(Debug)]
pub enum HoldError {
    Service(ServiceError),
    /// The log has refused the claim, as it does when the queue is full.
    Rejected(Box<Answer<Rejection>>),
}

impl From<ServiceError> for HoldError {
    fn from(error: ServiceError) -> Self {
        Self::Service(error)
    }
}

impl Node {
    /// Acquires a lock or joins its queue. The claim lasts until the returned `Hold` is dropped.
    /// Dropping the future also releases the claim.
    ///
    /// # Errors
    ///
    /// As [`Self::write`], and the log's rejection.
    pub async fn hold(
        &self,
        lock: LockName,
        owner: Arc<str>,
        limit: LockLimit,
    ) -> Result<Hold, HoldError> {
        self.claim(lock, owner, limit, NoLeaderPolicy::Fail).await
    }

    /// As [`Self::hold`], but retries until a leader accepts the claim. Retries never create a
    /// duplicate claim.
    ///
    /// # Errors
    ///
    /// As [`Self::hold`], but neither `NoLeader` nor `OutcomeUnknown`.
    pub async fn hold_once_led(
        &self,
        lock: LockName,
        owner: Arc<str>,
        limit: LockLimit,
    ) -> Result<Hold, HoldError> {
        self.claim(lock, owner, limit, NoLeaderPolicy::TryAgain)
            .await
    }

    /// Waits until every [`Hold`] is dropped, and its release has ended. Cancel safe.
    pub async fn holds_released(&self) {
        self.0.claims.holds.close();
        self.0.claims.holds.wait().await;
    }

    async fn claim(
        &self,
        lock: LockName,
        owner: Arc<str>,
        limit: LockLimit,
        without_leader: NoLeaderPolicy,
    ) -> Result<Hold, HoldError> {
        let (claimed, hold) = oneshot::channel();
        let (node, mut span) = (self.clone(), Span::current());
        let tracked = self.0.claims.holds.token();
        // Detached, so that a claim that succeeds after the caller has gone is still released.
        runtime::detach(async move {
            let _tracked = tracked;
            let mut id = node.new_request_id();
            let held = loop {
                // Only the first attempt is in the request's span, which would grow with each one.
                let span = std::mem::replace(&mut span, Span::none());
                let attempt = node
                    .claim_to_hold(&lock, &owner, limit, &id)
                    .instrument(span);
                let error = match attempt.await {
                    Ok(Some(hold)) => break Ok(hold),
                    Ok(None) => {
                        id = node.new_request_id();
                        continue;
                    }
                    Err(HoldError::Service(error)) => error,
                    Err(rejected) => break Err(rejected),
                };
                let is_over = without_leader == NoLeaderPolicy::Fail || claimed.is_closed();
                if is_over || !may_pass(&error) {
                    break Err(error.into());
                }
                tracing::debug!(%error, "retrying to acquire lock `{lock}`: {error}");
                runtime::sleep(RETRY_DELAY).await;
            };
            drop(claimed.send(held));
        });
        match hold.await {
            Ok(hold) => hold,
            Err(oneshot::error::RecvError { .. }) => Err(ServiceError::Internal(
                "the task that acquires the lock was cancelled".to_owned(),
            )
            .into()),
        }
    }

    /// Creates a claim, or finds the claim created by an earlier attempt with the same request id.
    /// Returns `None` if that earlier claim has since ended.
    async fn claim_to_hold(
        &self,
        lock: &LockName,
        owner: &Arc<str>,
        limit: LockLimit,
        id: &RequestId,
    ) -> Result<Option<Hold>, HoldError> {
        let mut began = clock::now();
        let op = Op::acquire(
            lock.clone(),
            owner.clone(),
            CONNECTION_TTL_MS,
            None,
            true,
            limit,
        );
        let request = WriteRequest {
            request_id: Some(id.clone()),
            ..WriteRequest::own(op)
        };
        let mut answer = self.write(request).await?;
        if answer.meta.replayed
            && let Outcome::LockGranted { session, .. } | Outcome::LockQueued { session, .. } =
                answer.value
        {
            began = clock::now();
            answer = self.as_it_stands(lock, session, &answer.meta).await?;
            if matches!(answer.value, Outcome::Rejected(_)) {
                return Ok(None);
            }
        }
        let Answer {
            value: outcome,
            meta,
        } = answer;
        let (session, claim_state) = match &outcome {
            Outcome::LockGranted { session, token, .. } => {
                (*session, ClaimState::Holds { token: *token })
            }
            Outcome::LockQueued { session, .. } => (*session, ClaimState::Waiting),
            Outcome::Rejected(rejection) => {
                let value = rejection.clone();
                return Err(HoldError::Rejected(Box::new(Answer { value, meta })));
            }
            other => {
                let reason = format!("unexpected outcome of a lock request: {other:?}");
                return Err(ServiceError::Internal(reason).into());
            }
        };
        let ttl = Duration::from_millis(CONNECTION_TTL_MS);
        Ok(Some(Hold {
            keeping: self.keep(lock.clone(), session, ttl, began, claim_state),
            node: self.clone(),
            lock: lock.clone(),
            session,
            outcome,
            _tracked: self.0.claims.holds.token(),
        }))
    }
}

/// Returns whether the error allows a retry with the same request id.
const fn may_pass(error: &ServiceError) -> bool {
    matches!(
        error,
        ServiceError::NoLeader { .. }
            | ServiceError::OutcomeUnknown { .. }
            | ServiceError::NotCaughtUp { .. }
    )
}

/// A claim that is released when this is dropped.
#[derive(Debug)]
pub struct Hold {
    node: Node,
    lock: LockName,
    session: SessionId,
    outcome: Outcome,
    keeping: RenewalGuard,
    _tracked: TaskTrackerToken,
}

impl Hold {
    /// Returns the initial outcome: `LockGranted` or `LockQueued`.
    #[must_use]
    pub const fn first(&self) -> &Outcome {
        &self.outcome
    }

    /// Returns the claim's session.
    #[must_use]
    pub const fn session(&self) -> SessionId {
        self.session
    }

    /// As [`RenewalGuard::changed`].
    pub async fn changed(&mut self, known: ClaimState) -> ClaimState {
        self.keeping.changed(known).await
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        let release = release(self.node.clone(), self.lock.clone(), self.session);
        runtime::detach(self.node.0.claims.holds.track_future(release));
    }
}

/// Releases a claim, retrying for at most its TTL.
async fn release(node: Node, lock: LockName, session: SessionId) {
    let began = clock::now();
    while clock::since(began) < Duration::from_millis(CONNECTION_TTL_MS) {
        let by = Release::Claim {
            session: Some(session),
            token: None,
        };
        let lock = lock.clone();
        let request = WriteRequest::own(Op::ReleaseLock { lock, by });
        match node.write(request).await {
            Ok(_) => return,
            Err(error) => {
                tracing::debug!(%error, "a lock was not released: {error}");
                runtime::sleep(RETRY_DELAY).await;
            }
        }
    }
}
