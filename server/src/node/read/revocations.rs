//! Looks up whether a token name is revoked. A revocation is an ordinary key.

use std::time::Duration;

use conclave_shared::ReadLevel;

use crate::node::{LEADER_PAUSE, Node, ReadOptions, ServiceError};
use crate::runtime::{self, clock};
use crate::state::Key;

/// A node whose state may be older than this asks the leader about revocations.
const MAX_STALE: Duration = Duration::from_secs(2);
/// Timeout for asking the leader about a revocation, in requests that also work without a leader.
const LEADER_ANSWER: Duration = Duration::from_secs(1);
/// How long after the node's start such a request waits for the first heartbeat.
const FIRST_CONTACT: Duration = Duration::from_secs(3);

impl Node {
    /// Returns true when this node has applied the revocation `key`.
    #[must_use]
    pub fn is_revoked_locally(&self, key: &str) -> bool {
        self.0
            .consensus
            .published()
            .read(|view| view.state.get(key).is_some())
    }

    /// As [`Self::is_revoked_locally`], but a node that is behind or diverged asks the leader. Otherwise
    /// a new or lagging member would forward the requests of revoked tokens.
    ///
    /// # Errors
    ///
    /// `NoLeader`.
    pub async fn is_revoked(&self, key: &str) -> Result<bool, ServiceError> {
        let is_fresh = self.is_fresh_within(MAX_STALE.max(4 * self.0.options.raft.round_trip));
        // A diverged leader has nobody to ask, and must still let an operator replace it.
        let is_doubtful = self.has_diverged() && !self.is_leader(&self.facts());
        if self.is_removed() || (is_fresh && !is_doubtful) {
            return Ok(self.is_revoked_locally(key));
        }
        let key = Key::try_from(key).map_err(|error| ServiceError::Internal(error.to_string()))?;
        // Boxed, so that the rare read does not enlarge the future of every request.
        let options = ReadOptions::level(ReadLevel::Default);
        Ok(Box::pin(self.get(&options, &key)).await?.value.is_some())
    }

    /// As [`Self::is_revoked`], for requests that must work without a leader. A member that cannot
    /// reach a leader relies on its own state.
    ///
    /// # Errors
    ///
    /// `NoLeader` on a node that is still joining, because its state lacks the earlier revocations.
    pub async fn is_revoked_if_known(&self, key: &str) -> Result<bool, ServiceError> {
        if !self.facts().members.contains_key(&self.0.consensus.id()) {
            return self.is_revoked(key).await;
        }
        // A restarted member may have missed revocations, so it first gives the leader time to reach it.
        while clock::since(self.0.started) < FIRST_CONTACT
            && self.contact().since_last_contact().is_none()
            && !self.is_fresh_within(MAX_STALE)
        {
            runtime::sleep(LEADER_PAUSE).await;
        }
        let hears_leader = self
            .contact()
            .since_last_contact()
            .is_some_and(|since| since < MAX_STALE);
        if hears_leader
            && let Ok(Ok(is_revoked)) = runtime::timeout(LEADER_ANSWER, self.is_revoked(key)).await
        {
            return Ok(is_revoked);
        }
        Ok(self.is_revoked_locally(key))
    }
}
