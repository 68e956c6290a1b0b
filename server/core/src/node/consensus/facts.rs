//! A node's view of leadership and membership.

use std::collections::BTreeMap;

use conclave_shared::Role;
use openraft::metrics::RaftServerMetrics;
use openraft::rt::WatchReceiver as _;
use smol_str::SmolStr;

use crate::raft::{LogId, Member, NodeId, TypeConfig};

/// The part of the Raft state that changes only with leadership and membership.
#[derive(Debug, Clone)]
pub struct Facts {
    pub role: Role,
    pub term: u64,
    pub leader: Option<Leader>,
    pub members: BTreeMap<NodeId, Member>,
    pub voters: Vec<NodeId>,
    /// The membership is a joint configuration: a change has begun and is not finished.
    pub joint: bool,
    pub(in crate::node) version: MembershipVersion,
}

/// Identifies the membership that a change was planned on, to detect concurrent changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(in crate::node) struct MembershipVersion(pub(super) Option<LogId>);

impl MembershipVersion {
    /// Returns the log index of this membership.
    pub(in crate::node) fn index(self) -> u64 {
        self.0.map_or(0, |id| id.index())
    }
}

impl Facts {
    /// Returns the placeholder that is used until Raft first reports its state.
    pub(in crate::node) const fn unknown() -> Self {
        Self {
            role: Role::Follower,
            term: 0,
            leader: None,
            members: BTreeMap::new(),
            voters: Vec::new(),
            joint: false,
            version: MembershipVersion(None),
        }
    }

    /// Finds a member by name. During a replacement two members share the name; returns the older
    /// one.
    #[must_use]
    pub(crate) fn member_named(&self, name: &str) -> Option<(NodeId, &Member)> {
        self.members_named(name).next()
    }

    /// Returns all members with a name, the oldest first.
    pub(crate) fn members_named(&self, name: &str) -> impl Iterator<Item = (NodeId, &Member)> {
        self.members
            .iter()
            .filter(move |(_, member)| member.name == name)
            .map(|(id, member)| (*id, member))
    }

    /// Returns the members that do not vote.
    pub(crate) fn learners(&self) -> impl Iterator<Item = (NodeId, &Member)> {
        self.members
            .iter()
            .filter(|(id, _)| !self.voters.contains(id))
            .map(|(id, member)| (*id, member))
    }

    /// Returns a member's name, or the id as text if it is no longer a member.
    #[must_use]
    pub(crate) fn name_of(&self, id: NodeId) -> String {
        let member = self.members.get(&id);
        member.map_or_else(|| format!("id {id}"), |member| member.name.clone())
    }

    /// Returns the leader when it is another node.
    #[must_use]
    pub(crate) fn remote_leader(&self, me: NodeId) -> Option<&Leader> {
        self.leader.as_ref().filter(|leader| leader.id != me)
    }
}

/// The leader as this node knows it.
#[derive(Debug, Clone)]
pub struct Leader {
    pub id: NodeId,
    pub name: SmolStr,
    pub member: Member,
}

/// Wakes when leadership, term or membership change.
pub(in crate::node) struct FactChanges {
    pub(super) metrics: openraft::alias::WatchReceiverOf<TypeConfig, RaftServerMetrics<TypeConfig>>,
    pub(super) seen: Option<RaftServerMetrics<TypeConfig>>,
}

impl FactChanges {
    /// Returns false when Raft has stopped.
    pub(super) async fn next(&mut self) -> bool {
        while self.metrics.changed().await.is_ok() {
            let mut now = self.metrics.borrow_watched().clone();
            // This changes with every heartbeat and append.
            now.last_leader_contact = None;
            if self.seen.replace(now) != self.seen {
                return true;
            }
        }
        false
    }
}
