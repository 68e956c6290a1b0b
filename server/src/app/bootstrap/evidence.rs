//! Turns a leader's answer into the inputs of `decision.rs`. Does no I/O.
//!
//! A wrong conclusion here stops or evicts a healthy member. So each rule needs proof, and doubt
//! changes nothing.

use std::net::SocketAddr;

use conclave_shared::{MemberAddress, NodeStatus};

use super::decision::{DirectoryState, NameHolder};
use crate::app::peer_status::leads_with_quorum;
use crate::formation::normalised;
use crate::node::{EntryPresence, SILENT};
use crate::raft::{EntryId, NodeId};
use crate::runtime::clock;

/// What a node knows about itself when it asks the leader.
#[derive(Debug, Clone)]
pub(in crate::app) struct OwnFacts {
    pub(super) id: NodeId,
    pub(super) name: String,
    /// The advertised Raft address.
    pub(super) raft: String,
    /// The address may differ at each start, as in a container.
    pub(super) is_derived: bool,
    /// The node saw itself in a committed membership before the leader answered.
    pub(in crate::app) is_confirmed: bool,
    /// The last known membership; empty if unknown.
    pub(in crate::app) members: Vec<MemberAddress>,
    /// `None` unless the directory is intact.
    pub(in crate::app) log: Option<OwnLog>,
}

/// The node's log. `committed` is read before the leader's status, and the rest after it.
#[derive(Debug, Clone, Copy)]
pub(in crate::app) struct OwnLog {
    pub(in crate::app) committed: Option<EntryId>,
    pub(in crate::app) last_index: u64,
    pub(in crate::app) term: u64,
}

#[derive(Debug, Clone)]
pub(super) struct LeaderAnswer {
    pub(super) status: NodeStatus,
    /// Whether the leader has [`OwnLog::committed`]; `None` without an answer, as from version 0.6.0.
    pub(super) entry: Option<EntryPresence>,
}

/// Why a node must not use its id again.
#[derive(Debug, Clone)]
pub(in crate::app) struct IdFault {
    pub(in crate::app) state: DirectoryState,
    /// For the operator.
    pub(in crate::app) reason: String,
    /// The newest known membership; empty if unknown.
    pub(in crate::app) members: Vec<MemberAddress>,
    /// The last entry that the node is known to have acknowledged; 0 if unknown.
    pub(in crate::app) acknowledged: u64,
}

impl IdFault {
    pub(in crate::app) const fn new(
        state: DirectoryState,
        reason: String,
        members: Vec<MemberAddress>,
    ) -> Self {
        Self {
            state,
            reason,
            members,
            acknowledged: 0,
        }
    }

    /// Returns true if the files are damaged, and not just of another time than the cluster.
    pub(super) const fn is_damage(&self) -> bool {
        use DirectoryState::{Ahead, OlderCopy, Replaced};
        !matches!(self.state, OlderCopy | Ahead | Replaced)
    }
}

/// Compares two addresses. Different loopback addresses can belong to different processes.
pub(super) fn is_same_address(one: &str, other: &str) -> bool {
    match (one.parse::<SocketAddr>(), other.parse::<SocketAddr>()) {
        (Ok(one), Ok(other)) => one == other,
        _ => normalised(one) == normalised(other),
    }
}

fn only_voter(members: &[MemberAddress]) -> Option<NodeId> {
    let mut voters = members.iter().filter(|member| member.voter);
    let first = voters.next()?;
    voters.next().is_none().then_some(first.id)
}

impl OwnFacts {
    fn namesakes<'a>(&self, leader: &'a NodeStatus) -> Vec<&'a MemberAddress> {
        let members = leader.members.iter();
        members.filter(|it| it.node == self.name).collect()
    }

    /// Returns this node's entry in the leader's membership.
    pub(super) fn entry_at<'a>(&self, leader: &'a NodeStatus) -> Option<&'a MemberAddress> {
        let mut namesakes = self.namesakes(leader).into_iter();
        namesakes.find(|it| it.id == self.id)
    }

    /// Returns a member of this node's name that this node may not replace from its address.
    pub(super) fn namesake_elsewhere<'a>(
        &self,
        leader: &'a NodeStatus,
    ) -> Option<&'a MemberAddress> {
        self.namesakes(leader).into_iter().find(|member| {
            // While this process has the member's address, that member cannot be running.
            let is_here = is_same_address(&member.raft, &self.raft);
            // A container gets a new address at a restart. That explains no other id.
            let may_have_moved = self.is_derived && member.id == self.id;
            !is_here && !may_have_moved
        })
    }

    /// Returns who has this node's name, according to a leader with a quorum.
    pub(super) fn name_holder(&self, leader: &NodeStatus) -> NameHolder {
        let namesakes = self.namesakes(leader);
        if namesakes.is_empty() {
            return NameHolder::Nobody;
        }
        if self.namesake_elsewhere(leader).is_some() {
            return NameHolder::Elsewhere;
        }
        let is_silent = |member: &&MemberAddress| {
            let progress = leader.followers.iter().find(|it| it.id == member.id);
            progress.is_some_and(|it| it.silent_ms > clock::millis(SILENT))
        };
        if namesakes.iter().all(is_silent) {
            NameHolder::Silent
        } else {
            NameHolder::Recent
        }
    }

    /// Returns whether a leader's log and membership count for more than this node's.
    fn is_convinced_by(&self, leader: &NodeStatus) -> bool {
        // No other node confirms a sole voter, so it may be an older copy that has elected itself.
        // Only its own learners have no better source.
        let is_own_learner = only_voter(&self.members) == Some(leader.id);
        let is_confirmed = only_voter(&leader.members).is_none() || is_own_learner;
        leads_with_quorum(leader) && leader.id != self.id && is_confirmed
    }

    /// Returns `Ahead` or `Replaced` if this leader shows that the cluster has gone on without this
    /// directory. Other leaders must agree.
    pub(super) fn conflict_with(&self, answer: &LeaderAnswer) -> Option<IdFault> {
        let leader = &answer.status;
        if !self.is_convinced_by(leader) {
            return None;
        }
        let fault = |state, reason| Some(IdFault::new(state, reason, leader.members.clone()));
        // A confirmed leader has every entry that was committed before the question (Raft §5.4.3).
        if answer.entry == Some(EntryPresence::Missing)
            && let Some(EntryId { index, term }) = self.log.and_then(|log| log.committed)
        {
            let reason = format!(
                "the data directory is ahead of its cluster, as after a restore of other members \
                 from older copies: the leader lacks its committed entry {index} of term {term}"
            );
            return fault(DirectoryState::Ahead, reason);
        }
        // A joining node is not listed yet, while the member that it replaces still is.
        let is_gone = self.is_confirmed && self.entry_at(leader).is_none();
        let successor = self.namesakes(leader).last().map(|member| member.id)?;
        // An earlier id is the member that this node was replacing when it left or was removed.
        if is_gone && successor > self.id && self.namesake_elsewhere(leader).is_none() {
            let reason = format!(
                "the data directory is an older copy: id {successor} has replaced its id {} at this \
                 address",
                self.id
            );
            return fault(DirectoryState::Replaced, reason);
        }
        None
    }

    /// Returns `OlderCopy` if the log lacks entries that this node has acknowledged to this leader.
    /// Such a node has also forgotten its later votes.
    pub(super) fn loss_known_to(&self, leader: &NodeStatus) -> Option<IdFault> {
        let log = self.log?;
        let progress = leader.followers.iter().find(|it| it.id == self.id)?;
        let (acknowledged, last) = (progress.match_index, log.last_index);
        // A leader of a later term may have removed those entries.
        if acknowledged <= last || log.term > leader.term {
            return None;
        }
        let reason = format!(
            "the data directory is an older copy: its log ends at entry {last}, but this node had \
             acknowledged entry {acknowledged}"
        );
        Some(IdFault {
            acknowledged,
            ..IdFault::new(DirectoryState::OlderCopy, reason, leader.members.clone())
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::DirectoryState::{Ahead, OlderCopy, Replaced};
    use super::EntryPresence::{Missing, Present, Purged};
    use super::NameHolder::{Elsewhere, Nobody, Recent, Silent};
    use super::*;

    const HERE: &str = "127.0.0.1:1";
    const THERE: &str = "127.0.0.2:1";

    /// Returns leader 1 of term 5, with these other voters, and with members named `n`: their id,
    /// address and seconds of silence. Each has acknowledged entry 100.
    fn leader(voters: &[u64], namesakes: &[(u64, &str, u64)]) -> NodeStatus {
        let member = |name: &str, id: u64, raft: &str, silent: u64| {
            json!({"node": name, "id": id, "http": "", "raft": raft, "match_index": 100,
                "voter": id == 1 || voters.contains(&id), "silent_ms": silent * 1_000})
        };
        let others = [1, 2].map(|id| member("other", id, "other:1", 0));
        let namesakes = namesakes.iter().map(|it| member("n", it.0, it.1, it.2));
        let members: Vec<_> = others.into_iter().chain(namesakes).collect();
        let status = json!({
            "node": "other", "id": 1, "cluster_id": "", "env": "", "term": 5, "role": "leader",
            "last_log_index": 0, "commit_index": 0, "applied_index": 0, "snapshot_index": 0,
            "purged_index": 0, "revision": 0, "state_hash": {"revision": 0, "hash": ""},
            "followers": members[1..], "members": members, "watchers": 0, "locks": 0, "keys": 0,
            "bytes": 0, "uptime_ms": 0, "version": "", "ui_build": "", "now_ms": 0,
            "quorum_ack_age_ms": 0,
        });
        serde_json::from_value(status).unwrap()
    }

    /// Returns the voter `n` with id 9, whose log ends at entry `last_index`.
    fn own(last_index: u64, term: u64) -> OwnFacts {
        OwnFacts {
            id: 9,
            name: "n".to_owned(),
            raft: HERE.to_owned(),
            is_derived: false,
            is_confirmed: true,
            members: leader(&[2, 9], &[(9, HERE, 0)]).members,
            log: Some(OwnLog {
                committed: Some(EntryId { index: 90, term }),
                last_index,
                term,
            }),
        }
    }

    fn conflict(
        own: &OwnFacts,
        status: NodeStatus,
        entry: Option<EntryPresence>,
    ) -> Option<DirectoryState> {
        let fault = own.conflict_with(&LeaderAnswer { status, entry });
        fault.map(|it| it.state)
    }

    #[test]
    fn only_a_derived_address_may_differ_and_only_for_the_same_id() {
        for (namesakes, given, derived) in [
            (&[][..], Nobody, Nobody),
            (&[(9, HERE, 11)], Silent, Silent),
            (&[(9, "localhost:1", 11)], Silent, Silent),
            (&[(9, HERE, 9)], Recent, Recent),
            (&[(9, THERE, 11)], Elsewhere, Silent),
            (&[(20, HERE, 11)], Silent, Silent),
            (&[(20, THERE, 60)], Elsewhere, Elsewhere),
            (&[(9, HERE, 11), (20, HERE, 11)], Silent, Silent),
            (&[(9, HERE, 11), (20, HERE, 1)], Recent, Recent),
            (&[(9, HERE, 11), (20, THERE, 11)], Elsewhere, Elsewhere),
        ] {
            let (mut own, leader) = (own(100, 5), leader(&[2, 9], namesakes));
            assert_eq!(own.name_holder(&leader), given, "{namesakes:?}");
            own.is_derived = true;
            assert_eq!(own.name_holder(&leader), derived, "{namesakes:?}");
        }
    }

    #[test]
    fn only_a_missing_entry_shows_that_a_log_is_ahead() {
        let (own, mut status) = (own(100, 5), leader(&[2, 9], &[(9, HERE, 0)]));
        assert_eq!(conflict(&own, status.clone(), Some(Missing)), Some(Ahead));
        for entry in [Some(Present), Some(Purged), None] {
            assert_eq!(conflict(&own, status.clone(), entry), None, "{entry:?}");
        }
        status.quorum_ack_age_ms = None;
        assert_eq!(conflict(&own, status, Some(Missing)), None);
    }

    #[test]
    fn a_sole_voter_convinces_only_its_learners() {
        for (id, entry, state) in [(9, Missing, Ahead), (20, Present, Replaced)] {
            let (mut own, sole) = (own(100, 5), leader(&[], &[(id, HERE, 0)]));
            assert_eq!(conflict(&own, sole.clone(), Some(entry)), None, "a voter");
            own.members = leader(&[2], &[(9, HERE, 0)]).members;
            assert_eq!(conflict(&own, sole.clone(), Some(entry)), None, "of two");
            own.members = leader(&[], &[(9, HERE, 0)]).members;
            assert_eq!(conflict(&own, sole, Some(entry)), Some(state));
        }
    }

    #[test]
    fn only_a_former_member_at_its_successors_address_is_replaced() {
        let mut own = own(100, 5);
        let beside = |own: &OwnFacts, namesakes| conflict(own, leader(&[2], namesakes), None);
        assert_eq!(beside(&own, &[(20, HERE, 0)]), Some(Replaced));
        assert_eq!(beside(&own, &[(20, THERE, 60)]), None);
        assert_eq!(beside(&own, &[(3, HERE, 60), (9, HERE, 0)]), None);
        assert_eq!(beside(&own, &[]), None);
        assert_eq!(beside(&own, &[(3, HERE, 60)]), None, "it has left");
        own.is_confirmed = false;
        assert_eq!(beside(&own, &[(20, HERE, 60)]), None, "it is joining");
    }

    #[test]
    fn a_shorter_log_is_an_older_copy_unless_a_later_leader_has_cut_it() {
        let leader = leader(&[2, 9], &[(9, HERE, 0)]);
        let loss = |last, term| own(last, term).loss_known_to(&leader).map(|it| it.state);
        assert_eq!(loss(99, 5), Some(OlderCopy));
        assert_eq!(loss(99, 4), Some(OlderCopy));
        assert_eq!(loss(99, 6), None);
        assert_eq!(loss(100, 5), None);
    }
}
