//! Checks a session's owner for a follower of 0.9.0, which asks until it has applied the switch to data
//! format 6. From then on `apply` compares the owners.

use std::sync::Arc;

use conclave_shared::ReadLevel;
use conclave_state::{LockName, Rejection, SessionId, StateView};
use serde::{Deserialize, Serialize};

use crate::node::{Answer, Node, ReadOptions, ServiceError};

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
    /// Decides with a state that has every session that any client knows.
    pub(in crate::node) async fn check_owner_here(
        &self,
        named: &NamedOwner,
    ) -> Result<Option<Answer<Rejection>>, ServiceError> {
        let options = ReadOptions::level(ReadLevel::Consistent);
        let Answer { value: view, meta } = self.view(&options).await?;
        Ok(named.rejection(&view).map(|value| Answer { value, meta }))
    }
}
