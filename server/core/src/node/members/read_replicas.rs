//! The rules for read replicas: learners that run with `-non-voter`, and are never promoted.

use conclave_shared::limits;

use crate::node::consensus::Facts;
use crate::node::{InvitedNode, Node, ServiceError, VotingMode};
use crate::raft::NodeId;

impl Node {
    /// Returns true if this node is a learner that must not be promoted.
    #[must_use]
    pub fn is_read_replica(&self) -> bool {
        self.0.consensus.is_read_replica(self.0.consensus.id())
    }

    /// Returns the ids of the read replicas. A joining one is not in its own membership yet.
    #[must_use]
    pub fn read_replicas(&self) -> Vec<NodeId> {
        let (consensus, facts) = (&self.0.consensus, self.0.consensus.facts());
        let joining = Some(consensus.id()).filter(|id| !facts.members.contains_key(id));
        let all = facts.members.keys().copied().chain(joining);
        all.filter(|id| consensus.is_read_replica(*id)).collect()
    }

    /// Returns the ids of the other members that are known to run with `-inmem`.
    #[must_use]
    pub fn members_in_memory(&self) -> Vec<NodeId> {
        let facts = self.facts();
        let ids = facts.members.keys().copied();
        ids.filter(|id| self.0.peers.is_in_memory(*id)).collect()
    }

    /// Returns the other members, without the read replicas. A request that waits for several members
    /// asks only these, because a replica may be distant or frozen.
    pub(in crate::node) fn awaited_members(&self, facts: &Facts) -> Vec<NodeId> {
        let consensus = &self.0.consensus;
        let others = facts
            .members
            .keys()
            .copied()
            .filter(|id| *id != consensus.id());
        others
            .filter(|id| !consensus.is_read_replica(*id))
            .collect()
    }

    /// Returns true if a learner's latest handshake allows its promotion.
    pub(super) fn has_offered_to_vote(&self, id: NodeId) -> bool {
        self.0.consensus.voting_mode(id) == Some(VotingMode::MayVote)
    }

    /// Asks a learner just before its promotion: it may have restarted with the flag since its handshake.
    pub(super) async fn confirm_may_vote(
        &self,
        facts: &Facts,
        id: NodeId,
    ) -> Result<(), ServiceError> {
        let name = facts.name_of(id);
        match self.ask_peer_within(id, self.0.options.raft.lease()).await {
            Ok(status) if status.is_read_replica() => Err(never_votes(&name)),
            Ok(_) => Ok(()),
            Err(reason) => Err(ServiceError::MembershipConflict(format!(
                "`{name}` has not confirmed that it may vote: {reason}"
            ))),
        }
    }

    /// Checks that a node may join beside the present members. This node must be the leader.
    pub(super) fn check_joining(&self, joining: &InvitedNode) -> Result<(), ServiceError> {
        let (facts, name) = (self.leading()?, &joining.member.name);
        // A learner whose statement is unknown may be a stopped read replica.
        let learners = facts.learners().filter(|(_, member)| member.name != *name);
        let replicas = learners.filter(|(id, _)| !self.has_offered_to_vote(*id));
        let mut namesakes = facts.members_named(name);
        let is_voter = namesakes.any(|(id, _)| facts.voters.contains(&id));
        match joining.voting {
            VotingMode::MayVote => Ok(()),
            VotingMode::NonVoter if replicas.count() >= limits::READ_REPLICAS => {
                Err(ServiceError::InvalidArgument(format!(
                    "the cluster already has the maximum of {} read replicas: remove one first",
                    limits::READ_REPLICAS
                )))
            }
            VotingMode::NonVoter if is_voter => {
                let text = format!(
                    "`{name}` is a voter, which a read replica cannot replace: remove `{name}` \
                     first, or leave -non-voter out"
                );
                Err(ServiceError::NameInUse(text.into()))
            }
            VotingMode::NonVoter => Ok(()),
        }
    }
}

/// The refusal to make a read replica a voter or the leader.
pub(in crate::node) fn never_votes(name: &str) -> ServiceError {
    ServiceError::MembershipConflict(format!(
        "`{name}` is a read replica: restart it without -non-voter to let it vote"
    ))
}
