//! The steps of a leadership transfer in Raft. From its start until the next election, the leader
//! refuses all requests and sends no heartbeats.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use super::Consensus;
use crate::raft::NodeId;

/// Makes the leader refuse proposals until it is dropped.
#[derive(Debug)]
pub(in crate::node) struct ProposalPause(Arc<AtomicUsize>);

impl Drop for ProposalPause {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Consensus {
    /// Refuses new proposals, so that a successor can catch up.
    pub(in crate::node) fn pause_proposals(&self) -> ProposalPause {
        self.pauses.fetch_add(1, Ordering::SeqCst);
        ProposalPause(self.pauses.clone())
    }

    /// Returns whether a follower has synced every entry, including those that Raft has yet to take
    /// from its queue.
    pub(in crate::node) async fn has_whole_log(&self, id: NodeId) -> bool {
        // A round trip through Raft's queue; the metrics are published after it.
        if self.raft.with_raft_state(|_state| ()).await.is_err() {
            return false;
        }
        let last = self.progress().last_log;
        let mut followers = self.followers().into_iter();
        followers.any(|follower| follower.id == id && follower.match_index >= last)
    }

    /// Starts a leadership transfer to a voter, without waiting for it to finish. Returns the term
    /// that is being given up, or `None` if this node is no longer the leader. This node does not
    /// campaign for `timeout`, which the target may need to sync its vote.
    pub(in crate::node) async fn start_transfer(
        &self,
        to: NodeId,
        timeout: Duration,
    ) -> Result<Option<u64>, String> {
        self.defer_campaign(timeout);
        let started = self.raft.trigger().transfer_leader(to).await;
        started.map_err(|error| error.to_string())?;
        let vote = self.raft.with_raft_state(|state| *state.vote_ref()).await;
        let vote = vote.map_err(|error| error.to_string())?;
        let leads = vote.committed && vote.leader_id.voted_for == self.id;
        Ok(leads.then_some(vote.leader_id.term))
    }
}
