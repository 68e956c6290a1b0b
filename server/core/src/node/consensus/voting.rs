//! Which members may be promoted. The membership has no field for that, so each process states it in
//! its handshakes.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::RwLock;

use super::Consensus;
use crate::raft::NodeId;
use crate::storage::SyncReport;

/// What a process states about its vote.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VotingMode {
    MayVote,
    /// The process must not be promoted.
    NonVoter,
}

/// The latest statement of each member, this node included; clones share them.
#[derive(Debug, Clone, Default)]
pub struct VotingModes(Arc<RwLock<BTreeMap<NodeId, VotingMode>>>);

impl VotingModes {
    /// Records a member's statement.
    pub fn note(&self, id: NodeId, mode: VotingMode) {
        self.0.write().insert(id, mode);
    }

    /// Returns `None` for a member whose statement is unknown.
    #[must_use]
    pub fn of(&self, id: NodeId) -> Option<VotingMode> {
        self.0.read().get(&id).copied()
    }
}

impl Consensus {
    /// See [`VotingModes::of`].
    pub(in crate::node) fn voting_mode(&self, id: NodeId) -> Option<VotingMode> {
        self.voting_modes.of(id)
    }

    /// Records the statement of a node that this leader is adding.
    pub(in crate::node) fn note_voting_mode(&self, id: NodeId, mode: VotingMode) {
        self.voting_modes.note(id, mode);
    }

    /// Returns true for a learner that must not be promoted. A voter stays one, whatever it states.
    #[must_use]
    pub fn is_read_replica(&self, id: NodeId) -> bool {
        if self.voting_mode(id) != Some(VotingMode::NonVoter) {
            return false;
        }
        let facts = self.facts.load();
        if facts.members.is_empty() {
            // Raft has not published its membership yet.
            return !self.published.voters().contains(&id);
        }
        !facts.voters.contains(&id)
    }

    /// Records the slow syncs in a member's reply. They extend the cluster's timeouts, unless the
    /// member is a read replica, for which no commit waits.
    pub fn note_slow_syncs(&self, id: NodeId, report: SyncReport) {
        let report = Some(report).filter(|_| !self.is_read_replica(id));
        self.syncs.note_member(id, report.unwrap_or_default());
    }
}
