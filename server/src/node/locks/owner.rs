//! Refuses a request that names another owner than its session has, before the switch to format 6.
//! From then on `apply` compares the owners.
//!
//! In format 5 a session's id is the log index of its claim, so a cluster that restarts empty gives the
//! same ids to other clients. Its log does not compare owners. So the node does, before it proposes.
//!
//! A session's owner never changes. Any state that has applied the session's claim can therefore
//! decide, however old it is.

use std::sync::Arc;

use conclave_shared::ReadLevel;
use serde::{Deserialize, Serialize};

use crate::node::consensus::Leader;
use crate::node::{
    Answer, Node, PeerReply, PeerRequest, ReadOptions, Routing, ServiceError, WriteRequest,
};
use crate::state::{LockName, Op, Outcome, Rejection, SHARING_FORMAT, SessionId, StateView};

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
        let token = lock.map(|it| it.oldest().token);

        // Another client could get this id before the request reaches the log.
        if view.is_older_than(self.session) {
            return Some(Rejection::LockLost { token });
        }

        // The log refuses a session that has ended.
        let claim = lock?.claim(self.session)?;
        (claim.owner != self.owner).then_some(Rejection::LockLost { token })
    }
}

impl Node {
    /// Takes the owner out of a request, unless this node has applied format 6. Returns the answer for
    /// a request that must not be proposed. Cancel safe.
    pub(in crate::node) async fn check_owner_before_switch(
        &self,
        request: &mut WriteRequest,
    ) -> Result<Option<Answer<Outcome>>, ServiceError> {
        let named = match &request.op {
            Op::AsOwner(it) if self.format() < SHARING_FORMAT => NamedOwner {
                lock: it.lock.clone(),
                session: it.session,
                owner: it.owner.clone(),
            },
            _ => return Ok(None),
        };
        request.op = request.op.without_owner().into_owned();
        // Boxed, so that the rare case does not enlarge the future of every write.
        let refusal = Box::pin(self.check_owner(&named, request.routing)).await?;
        Ok(refusal.map(|Answer { value, meta }| Answer {
            value: Outcome::Rejected(value),
            meta,
        }))
    }

    async fn check_owner(
        &self,
        named: &NamedOwner,
        routing: Routing,
    ) -> Result<Option<Answer<Rejection>>, ServiceError> {
        // A follower can answer a claim just before it applies it. In format 5, the session is its index.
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
