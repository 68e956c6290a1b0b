//! Refuses a request that names another owner than its session has.
//!
//! A session's id is the log index of its claim, so a cluster that restarts empty gives the same ids
//! to other clients. The log does not compare owners. So the node does, before it proposes.
//!
//! A session's owner never changes. Any state that has applied the session's index can therefore
//! decide, however old it is.

use std::sync::Arc;

use conclave_shared::ReadLevel;
use serde::{Deserialize, Serialize};

use crate::node::consensus::Leader;
use crate::node::{Answer, Node, PeerReply, PeerRequest, ReadOptions, Routing, ServiceError};
use crate::state::{LockName, Rejection, SessionId, StateView};

/// A session, and the owner that a request names for it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct NamedOwner {
    pub lock: LockName,
    pub session: SessionId,
    pub owner: Arc<str>,
}

impl NamedOwner {
    /// Returns `None` if the request may be proposed.
    fn rejection(&self, view: &StateView) -> Option<Rejection> {
        let lock = view.state.locks().get(&self.lock);
        let token = lock.map(|it| it.token);

        // Another client could get this id before the request reaches the log.
        if view.applied_index < self.session.0 {
            return Some(Rejection::LockLost { token });
        }

        // The log refuses a session that has ended.
        let lock = lock?;
        let mut claims = std::iter::once(&lock.holder).chain(&lock.waiters);
        let claim = claims.find(|it| it.session == self.session)?;
        (claim.owner != self.owner).then_some(Rejection::LockLost { token })
    }
}

impl Node {
    /// Returns the answer for a request that must not be proposed.
    ///
    /// # Errors
    ///
    /// As [`Self::view`]. Cancel safe.
    pub async fn check_owner(
        &self,
        named: &NamedOwner,
        routing: Routing,
    ) -> Result<Option<Answer<Rejection>>, ServiceError> {
        // A follower can answer a claim just before it applies it.
        let round_trip = self.0.options.raft.round_trip;
        drop(self.wait_applied(named.session.0, round_trip).await);
        let published = self.0.consensus.published();
        if published.read(|view| named.rejection(view)).is_none() {
            return Ok(None);
        }

        // This node may lag, and a rightful holder must not depend on its catching up.
        let here = |_| self.check_owner_here(named);
        let at_leader = |leader| self.check_owner_at(leader, named);
        Box::pin(self.here_or_at_leader(routing, self.retry_deadline(), here, at_leader)).await
    }

    /// Decides with a state that has every session that any client knows.
    pub(in crate::node) async fn check_owner_here(
        &self,
        named: &NamedOwner,
    ) -> Result<Option<Answer<Rejection>>, ServiceError> {
        let options = ReadOptions::level(ReadLevel::Consistent);
        let Answer { value: view, meta } = self.view(&options).await?;
        Ok(named.rejection(&view).map(|value| Answer { value, meta }))
    }

    async fn check_owner_at(
        &self,
        leader: Leader,
        named: &NamedOwner,
    ) -> Result<Option<Answer<Rejection>>, ServiceError> {
        let request = PeerRequest::CheckOwner(named.clone());
        match self.forward_lock_read(&leader, request).await? {
            PeerReply::OwnerChecked(refusal) => Ok(refusal),
            _ => Err(ServiceError::Internal(
                "unexpected reply to the check of an owner".to_owned(),
            )),
        }
    }
}
