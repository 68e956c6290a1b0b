//! A node's answer to a reader that asks for its term (see `read/terms.rs`).

use std::collections::BTreeSet;

use openraft::{RaftState, ServerState};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use super::Consensus;
use crate::raft::{NodeId, TypeConfig};

/// A node's term. Unlike the reply to a heartbeat, it promises nothing about later votes.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct TermReport {
    pub term: u64,
    /// Set by the leader of `term`, once it has committed an entry of that term.
    pub leader: Option<LeaderReport>,
}

/// A leader's commit index and newest membership, at one moment.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct LeaderReport {
    pub committed: u64,
    /// Two sets in a joint configuration, and otherwise one.
    pub voters: Vec<BTreeSet<NodeId>>,
}

impl TermReport {
    fn of(state: &RaftState<TypeConfig>) -> Self {
        let term = state.vote_ref().leader_id.term;
        let membership = state.membership_state.effective().membership();
        let leader = state
            .local_committed()
            .filter(|_| state.server_state == ServerState::Leader)
            .filter(|id| id.leader_id.term == term)
            .map(|id| LeaderReport {
                committed: id.index(),
                voters: membership.get_joint_config().clone(),
            });
        Self { term, leader }
    }
}

impl Consensus {
    /// Reads the report inside Raft's task, because the metrics lag. `None` if Raft has stopped.
    /// Has no timeout: Raft's task may be waiting for the sync of a vote.
    pub(in crate::node) async fn term_report(&self) -> Option<TermReport> {
        // `with_raft_state` would log an error whenever a round ends without this report.
        let (sender, receiver) = oneshot::channel();
        let queued = self
            .raft
            .external_request(|state| drop(sender.send(TermReport::of(state))));
        queued.await.ok()?;
        receiver.await.ok()
    }
}
