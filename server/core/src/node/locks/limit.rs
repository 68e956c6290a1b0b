//! Refuses a request that names another limit than its session has.
//!
//! The log drops the limit of such a request, so a reader that asks for the limit 1 would get a grant
//! beside other readers. A claim's limit never changes, so any state that has the claim can decide.

use conclave_shared::ReadLevel;
use conclave_state::{LockLimit, Outcome, SessionId, StateView};

use super::ClaimRequest;
use crate::node::{Node, ReadOptions, Routing, ServiceError};

/// Maximum number of limits that a node keeps for sessions that it has not applied yet.
const MAX_REMEMBERED_LIMITS: usize = 10_000;

/// Returns `None` if the log refuses the request: the session has ended, or has another owner.
fn limit_in(view: &StateView, request: &ClaimRequest, session: SessionId) -> Option<LockLimit> {
    let claim = view.state.locks().get(&request.lock)?.claim(session)?;
    let is_own = !request.names_owner || claim.owner == request.owner;
    is_own.then_some(claim.limit)
}

impl Node {
    pub(super) async fn check_limit(
        &self,
        request: &ClaimRequest,
        routing: Routing,
    ) -> Result<(), ServiceError> {
        let (Some(session), Some(named)) = (request.session, request.limit) else {
            return Ok(());
        };
        let known = self.read_with_age(|view| {
            (!view.is_older_than(session)).then(|| limit_in(view, request, session))
        });
        let remembered = self.0.claims.limits.lock().get(&session).copied();
        let limit = match (known.value, remembered) {
            (Some(limit), _) => limit,
            (None, Some(limit)) => Some(limit),
            // The session began on another node, and this one has not applied it yet.
            (None, None) => {
                let options = ReadOptions {
                    routing,
                    ..ReadOptions::level(ReadLevel::Consistent)
                };
                let view = Box::pin(self.view(&options)).await?.value;
                limit_in(&view, request, session)
            }
        };
        let Some(limit) = limit.filter(|limit| *limit != named) else {
            return Ok(());
        };
        Err(ServiceError::InvalidArgument(format!(
            "`limit` is {}, but this session began with {} and keeps that limit; omit `limit`, or \
             release the lock and ask again without `session`",
            named.get(),
            limit.get()
        )))
    }

    /// Records the limit of a session that this node has not applied yet, so that it can check renewals
    /// while it lags.
    pub(super) fn remember_limit(&self, outcome: &Outcome, limit: LockLimit) {
        let (Outcome::LockGranted { session, .. } | Outcome::LockQueued { session, .. }) = *outcome
        else {
            return;
        };
        if self.read_with_age(|view| view.is_older_than(session)).value {
            let mut limits = self.0.claims.limits.lock();
            limits.insert(session, limit);
            if limits.len() > MAX_REMEMBERED_LIMITS {
                limits.pop_first();
            }
        }
    }
}
