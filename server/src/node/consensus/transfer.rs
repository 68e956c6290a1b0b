//! The steps of a leadership transfer in Raft. openraft's transfer has no deadline: until another
//! node wins an election, the leader refuses all requests and sends no heartbeats.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use openraft::raft::VoteRequest;

use super::Consensus;
use crate::raft::{LogId, NodeId, Vote};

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
    /// that is being given up, or `None` if this node is no longer the leader.
    pub(in crate::node) async fn start_transfer(&self, to: NodeId) -> Result<Option<u64>, String> {
        let started = self.raft.trigger().transfer_leader(to).await;
        started.map_err(|error| error.to_string())?;
        let vote = self.raft.with_raft_state(|state| *state.vote_ref()).await;
        let vote = vote.map_err(|error| error.to_string())?;
        let leads = vote.committed && vote.leader_id.voted_for == self.id;
        Ok(leads.then_some(vote.leader_id.term))
    }

    /// Ends this node's leadership of `term` by voting for the target of its transfer, as the
    /// target would have asked. This node then campaigns after an election timeout, like any
    /// follower. Does nothing if it has voted in a later term.
    pub async fn step_down(&self, term: u64, target: NodeId) {
        // The log check that this skips still applies when the target asks for the vote.
        let request = VoteRequest {
            vote: Vote::new(term + 1, target),
            last_log_id: Some(LogId::new_term_index(term, u64::MAX - 1)),
            leadership_transfer: true,
        };
        if let Err(error) = self.raft.vote(request).await {
            tracing::debug!(%error, "raft has stopped");
        }
    }
}
