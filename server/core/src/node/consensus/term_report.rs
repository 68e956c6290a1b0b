//! A node's answer to a reader that asks for its term (see `read/terms.rs`).

use std::collections::BTreeSet;

use openraft::{RaftState, ServerState};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use super::Consensus;
use super::own_term::committed_in_term;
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
        Self {
            // Raft reads its vote from the log at a start, so a restart forgets no granted vote.
            term: state.vote_ref().leader_id.term,
            leader: LeaderReport::of(state),
        }
    }
}

impl LeaderReport {
    fn of(state: &RaftState<TypeConfig>) -> Option<Self> {
        if state.server_state != ServerState::Leader {
            return None;
        }

        // The applied index would not do: a follower may have applied more, and shown it.
        let committed = state.local_committed().copied();

        // Before its first commit, a leader's index may be behind the last leader's (Raft §8).
        let committed = committed_in_term(committed, state.vote_ref().leader_id.term)?;
        let membership = state.membership_state.effective().membership();
        Some(Self {
            committed,
            voters: membership.get_joint_config().clone(),
        })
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
