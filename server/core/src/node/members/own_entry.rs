//! What the membership says about this node.

use std::sync::atomic::Ordering;

use conclave_shared::{MemberAddress, NodeStatus, Role};

use crate::node::Node;
use crate::node::health::status::addresses;
use crate::raft::NodeId;

impl Node {
    /// Returns the members; none until Raft has published them, shortly after a start.
    #[must_use]
    pub fn members(&self) -> Vec<MemberAddress> {
        addresses(&self.0.consensus.facts())
    }

    /// See [`crate::node::Consensus::is_sole_voter`].
    #[must_use]
    pub fn is_sole_voter(&self) -> bool {
        self.0.consensus.is_sole_voter()
    }

    /// Returns true while an older voter has this node's name. That voter counts as failed, so the
    /// cluster may not tolerate another stop.
    #[must_use]
    pub fn is_replacing_voter(&self) -> bool {
        self.0.consensus.has_older_voter_named(self.name()) && !self.is_read_replica()
    }

    /// Keeps this node from asking the leader to change its address. A copy or an older directory must
    /// not take the member's address before it is recognised.
    pub fn hold_address_change(&self) {
        let holds = &self.0.members.holds_address_change;
        holds.store(true, Ordering::SeqCst);
    }

    /// Undoes [`Self::hold_address_change`].
    pub fn allow_address_change(&self) {
        let holds = &self.0.members.holds_address_change;
        holds.store(false, Ordering::SeqCst);
    }

    /// Returns true for an id that was allocated after this node's membership. An id is a log index.
    #[must_use]
    pub fn is_later_id(&self, id: NodeId) -> bool {
        let facts = self.0.consensus.facts();
        !facts.members.is_empty() && !facts.members.contains_key(&id) && id > facts.version.index()
    }

    /// Returns true if a peer's status proves that this sole voter has lost log entries. No node can
    /// become a voter, or lead, without an entry that the sole voter has synced.
    #[must_use]
    pub fn is_older_than(&self, peer: &NodeStatus) -> bool {
        self.0.consensus.refresh_facts();
        let facts = self.0.consensus.facts();
        let voters = || peer.members.iter().filter(|member| member.voter);
        let has_later_voter = voters().any(|voter| self.is_later_id(voter.id));
        let is_leading_learner = facts.learners().any(|(id, _)| id == peer.id)
            && peer.role == Role::Leader
            && peer.has_quorum();
        peer.cluster_id == self.0.options.cluster.to_string()
            && facts.voters == [self.0.consensus.id()]
            && (has_later_voter || is_leading_learner)
    }
}
