//! Decides whether this node has a working leader. Probes, streams, metrics and the status all use
//! this answer. Forwarding uses Raft's leader instead, which may regain its quorum at any time.

use smol_str::SmolStr;

use crate::node::Node;
use crate::node::consensus::Facts;
use crate::raft::NodeId;

impl Node {
    /// Returns true if this node serves data, and is in contact with a leader that has a quorum.
    #[must_use]
    pub fn has_leader(&self) -> bool {
        self.leader_works(&self.facts())
    }

    /// Returns the id of Raft's leader, even if that leader has no quorum.
    #[must_use]
    pub fn leader_id(&self) -> Option<NodeId> {
        self.facts().leader.as_ref().map(|leader| leader.id)
    }

    /// Returns the working leader's Raft id.
    #[must_use]
    pub fn working_leader_id(&self) -> Option<NodeId> {
        let facts = self.facts();
        let leader = facts.leader.as_ref()?;
        self.leader_works(&facts).then_some(leader.id)
    }

    /// Returns the working leader's name.
    pub(in crate::node) fn working_leader(&self, facts: &Facts) -> Option<SmolStr> {
        let leader = facts.leader.as_ref()?;
        self.leader_works(facts).then(|| leader.name.clone())
    }

    fn leader_works(&self, facts: &Facts) -> bool {
        if facts.leader.is_none() || self.0.suspension.load().is_some() {
            return false;
        }
        if self.is_leader(facts) {
            // Until the first commit, the election is the last quorum round.
            let age = self.0.consensus.quorum_age().or_else(|| self.led_for());
            return age.is_none_or(|age| age < self.leader_wait());
        }
        let age = self.contact().since_leaders_quorum();
        age.is_some_and(|age| age <= 2 * self.0.consensus.longest_lease())
    }
}
