//! Tells a member whether the cluster has an entry that the member knows as committed. The cluster
//! lacks one only if a majority of its logs was restored from older copies.

use conclave_shared::ReadLevel;

use crate::node::{EntryPresence, Node, ServiceError};
use crate::raft::EntryId;

impl Node {
    /// Answers `Missing` only as a leader that a quorum has confirmed since the question arrived. Such
    /// a leader has every entry that was committed before (Raft §5.4.3).
    pub(in crate::node) async fn find_entry_for_peer(
        &self,
        entry: EntryId,
    ) -> Result<EntryPresence, ServiceError> {
        let presence = self.find_entry(entry).await?;
        if presence != EntryPresence::Missing {
            return Ok(presence);
        }
        // A follower's round is answered by its leader, and says nothing about the follower's log.
        let term = self.leading()?.term;
        self.next_round(ReadLevel::Consistent).await?;
        self.0.consensus.refresh_facts();
        if self.leading()?.term != term {
            return Err(self.no_leader("the leader changed during the request"));
        }
        self.find_entry(entry).await
    }

    async fn find_entry(&self, entry: EntryId) -> Result<EntryPresence, ServiceError> {
        let presence = self.0.consensus.find_entry(entry).await;
        presence.ok_or_else(|| self.no_leader("Raft has stopped"))
    }
}
