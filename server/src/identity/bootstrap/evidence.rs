//! Turns the answers of the leader and the other members into the inputs of `decision.rs`. Does no I/O.
//!
//! A wrong conclusion here stops or evicts a healthy member. So each rule needs proof, and doubt
//! changes nothing.

use std::time::Duration;

use conclave_core::formation::is_same_address;
use conclave_core::node::{EntryPresence, is_dead};
use conclave_core::raft::{EntryId, NodeId};
use conclave_shared::{MemberAddress, NodeStatus};

use super::decision::{FaultCause, NameHolder};
use crate::config::HostPort;
use crate::identity::peer_status::leads_with_quorum;

/// Bounds the delay of a start by an unreachable member, whatever `-round-trip` is.
const MAX_TIME_TO_REACH: Duration = Duration::from_secs(2);

/// What a node knows about itself when it asks the leader.
#[derive(Debug, Clone)]
pub(crate) struct OwnFacts {
    pub(super) id: NodeId,
    pub(super) name: String,
    /// The advertised Raft address.
    pub(super) raft: String,
    /// The address may differ at each start, as in a container.
    pub(super) is_derived: bool,
    /// The node saw itself in a committed membership before the leader answered.
    pub(crate) is_confirmed: bool,
    /// The last known membership; empty if unknown.
    pub(crate) members: Vec<MemberAddress>,
    /// `None` unless the directory is intact.
    pub(crate) log: Option<OwnLog>,
}

/// The node's log. `committed` is read before the leader's status, and the rest after it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OwnLog {
    pub(crate) committed: Option<EntryId>,
    pub(crate) last_index: u64,
    pub(crate) term: u64,
}

#[derive(Debug, Clone)]
pub(super) struct LeaderAnswer {
    pub(super) status: NodeStatus,
    /// Whether the leader has [`OwnLog::committed`]; `None` without an answer.
    pub(super) entry: Option<EntryPresence>,
}

/// A member's answer to the question whether a process answers for this node's id. The node asks only
/// while it answers for no id itself, and holds the lock of its directory. So that process is neither
/// the node nor its predecessor.
#[derive(Debug, Clone)]
pub(super) struct ProbeAnswer<'a> {
    /// The asked member, as this node lists it.
    pub(super) member: &'a MemberAddress,
    /// The address that the member lists for this node; `None` if no process has answered there.
    pub(super) found_at: Option<String>,
}

/// Why a node must not use its id again.
#[derive(Debug, Clone)]
pub(crate) struct IdFault {
    pub(crate) cause: FaultCause,
    /// For the operator.
    pub(crate) reason: String,
    /// The newest known membership; empty if unknown.
    pub(crate) members: Vec<MemberAddress>,
    /// The last entry that the node is known to have acknowledged; 0 if unknown.
    pub(crate) acknowledged: u64,
}

impl IdFault {
    pub(crate) const fn new(
        cause: FaultCause,
        reason: String,
        members: Vec<MemberAddress>,
    ) -> Self {
        Self {
            cause,
            reason,
            members,
            acknowledged: 0,
        }
    }

    /// Returns true if the files are damaged, and not just of another time than the cluster.
    pub(super) const fn is_damage(&self) -> bool {
        matches!(self.cause, FaultCause::Damaged)
    }
}

fn is_loopback(address: &str) -> bool {
    address.parse::<HostPort>().is_ok_and(|it| it.is_loopback())
}

/// Returns how long a starting node tries to reach `member` for a probe, given the time limit of one
/// request. It also keeps trying for as long as it seeks the leader.
pub(super) fn time_to_reach(
    member: &MemberAddress,
    leader: Option<&NodeStatus>,
    answer_limit: Duration,
) -> Duration {
    let is_expected = leader.is_none_or(|leader| {
        let progress = leader.followers.iter().find(|it| it.is_of(member));
        let silence = Duration::from_millis(progress.map_or(0, |it| it.silent_ms));
        let is_voter = |it: &MemberAddress| it.id == member.id && it.voter;
        leader.members.iter().any(is_voter) && silence < answer_limit
    });
    // A dead member or a distant read replica must not delay every start. It still gets one round
    // trip, because the leader may be a clone.
    let share = if is_expected { 4 } else { 20 };
    MAX_TIME_TO_REACH.min(answer_limit / share)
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

    /// Returns this node's entry in its own membership.
    pub(super) fn listed(&self) -> Option<&MemberAddress> {
        self.members.iter().find(|it| it.id == self.id)
    }

    /// Returns a member whose answer proves that the original runs at the [listed](Self::listed)
    /// address. One proof is enough: a member that finds nobody may be a clone too.
    pub(super) fn finder_of_original<'a>(
        &self,
        answers: &[ProbeAnswer<'a>],
        leader: Option<&NodeStatus>,
    ) -> Option<&'a MemberAddress> {
        let listed = &self.listed()?.raft;

        // The cluster has recorded a move to this node's address, so this node's list is outdated.
        let at_leader = leader.and_then(|leader| self.entry_at(leader));
        let is_recorded_here = at_leader.is_some_and(|it| is_same_address(&it.raft, &self.raft));
        if is_recorded_here && !is_same_address(listed, &self.raft) {
            return None;
        }

        let proves = |answer: &&ProbeAnswer<'a>| {
            // Silence proves nothing.
            let Some(found_at) = &answer.found_at else {
                return false;
            };
            // A stale member may list a retired machine.
            if !is_same_address(found_at, listed) {
                return false;
            }
            // At a loopback address, a member on another machine has only searched its own machine.
            !is_loopback(found_at) || is_loopback(&answer.member.raft)
        };
        answers.iter().find(proves).map(|answer| answer.member)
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
            progress.is_some_and(|it| is_dead(Duration::from_millis(it.silent_ms)))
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
        let fault = |cause, reason| Some(IdFault::new(cause, reason, leader.members.clone()));
        // A confirmed leader has every entry that was committed before the question (Raft §5.4.3).
        if answer.entry == Some(EntryPresence::Missing)
            && let Some(EntryId { index, term }) = self.log.and_then(|log| log.committed)
        {
            let reason = format!(
                "the data directory is ahead of its cluster, as after a restore of other members \
                 from older copies: the leader lacks its committed entry {index} of term {term}"
            );
            return fault(FaultCause::Ahead, reason);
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
            return fault(FaultCause::Replaced, reason);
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
            ..IdFault::new(FaultCause::OlderCopy, reason, leader.members.clone())
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::EntryPresence::{Missing, Present, Purged};
    use super::FaultCause::{Ahead, OlderCopy, Replaced};
    use super::NameHolder::{Elsewhere, Nobody, Recent, Silent};
    use super::*;

    const HERE: &str = "127.0.0.1:1";
    const THERE: &str = "127.0.0.2:1";

    /// Returns leader 1 of term 5, with these other voters, and with members named `n`: their id,
    /// address and seconds of silence. Each has acknowledged entry 100.
    fn leader(voters: &[u64], namesakes: &[(u64, &str, u64)]) -> NodeStatus {
        let member = |name: &str, id: u64, raft: &str, silent: u64| {
            json!({"node": name, "id": id, "http": "", "raft": raft, "match_index": 100,
                "voter": id == 1 || voters.contains(&id), "silent_ms": silent * 1_000,
                "behind": false})
        };
        let others = [1, 2].map(|id| member("other", id, "other:1", 0));
        let namesakes = namesakes.iter().map(|it| member("n", it.0, it.1, it.2));
        let members: Vec<_> = others.into_iter().chain(namesakes).collect();
        let mut status = json!({
            "node": "other", "id": 1, "cluster_id": "", "env": "", "term": 5, "role": "leader",
            "last_log_index": 0, "commit_index": 0, "applied_index": 0, "snapshot_index": 0,
            "purged_index": 0, "revision": 0, "state_hash": {"revision": 0, "hash": ""},
            "followers": members[1..], "members": members, "watchers": 0, "locks": 0, "keys": 0,
            "bytes": 0, "uptime_ms": 0, "version": "", "ui_build": "", "now_ms": 0,
            "quorum_ack_age_ms": 0,
        });
        // One `json!` with all fields would exceed the compiler's recursion limit.
        let more = json!({
            "awaiting_data": false, "behind": false, "oldest_revision": 0, "state_comparisons": [],
            "diverged": [], "read_replicas": [], "non_voter": false, "joint": false, "leases": 0,
            "foreign_peers": [], "read_only": false, "round_trip_ms": 50, "security": "open",
            "secret_ids": [], "memory": {"used_bytes": 0, "full": false},
        });
        for (name, value) in more.as_object().unwrap() {
            status[name] = value.clone();
        }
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
    ) -> Option<FaultCause> {
        let fault = own.conflict_with(&LeaderAnswer { status, entry });
        fault.map(|it| it.cause)
    }

    /// Returns whether members at `asked`, which have found processes at these addresses, prove a copy.
    fn is_proof(
        own: &OwnFacts,
        asked: &str,
        found: &[Option<&str>],
        leader: Option<&NodeStatus>,
    ) -> bool {
        let member = &MemberAddress {
            raft: asked.to_owned(),
            ..own.members[0].clone()
        };
        let answer = |at: &Option<&str>| ProbeAnswer {
            member,
            found_at: at.map(str::to_owned),
        };
        let answers: Vec<_> = found.iter().map(answer).collect();
        own.finder_of_original(&answers, leader).is_some()
    }

    /// Returns the voter `n`, which runs at `raft` and lists itself at `listed`.
    fn listed_at(listed: &str, raft: &str) -> OwnFacts {
        OwnFacts {
            raft: raft.to_owned(),
            members: leader(&[2, 9], &[(9, listed, 0)]).members,
            ..own(100, 5)
        }
    }

    #[test]
    fn only_a_process_at_the_address_that_both_nodes_list_is_the_original() {
        let mut own = listed_at("n:1", "n:1");
        let proves = |own: &OwnFacts, found: &[Option<&str>]| is_proof(own, "m:1", found, None);
        assert!(proves(&own, &[Some("n:1")]));
        assert!(!proves(&own, &[]));
        assert!(!proves(&own, &[None, None]));
        assert!(!proves(&own, &[Some("retired:1")]));
        assert!(!proves(&own, &[Some("n:2")]));
        own.members.retain(|it| it.id != 9);
        assert!(!proves(&own, &[Some("n:1")]), "it does not list itself");
    }

    #[test]
    fn no_other_answer_hides_the_original() {
        let own = listed_at("n:1", "n:1");
        for other in [None, Some("retired:1")] {
            assert!(is_proof(&own, "m:1", &[other, Some("n:1")], None));
            assert!(is_proof(&own, "m:1", &[Some("n:1"), other], None));
        }
        for at_leader in [&[(9, "n:1", 60)][..], &[(9, "elsewhere:1", 0)], &[]] {
            let leader = leader(&[2, 9], at_leader);
            assert!(is_proof(&own, "m:1", &[Some("n:1")], Some(&leader)));
        }
    }

    #[test]
    fn a_process_at_the_previous_address_is_the_original_until_the_move_is_recorded() {
        let (own, found) = (listed_at("old:1", "new:1"), [Some("old:1")]);
        assert!(is_proof(&own, "m:1", &found, None));
        for (at_leader, expected) in [("old:1", true), ("new:1", false)] {
            let leader = leader(&[2, 9], &[(9, at_leader, 0)]);
            assert_eq!(is_proof(&own, "m:1", &found, Some(&leader)), expected);
        }
    }

    #[test]
    fn a_loopback_address_counts_only_from_a_member_on_this_machine() {
        let (own, found) = (listed_at(HERE, HERE), [Some(HERE)]);
        assert!(is_proof(&own, "localhost:2", &found, None));
        assert!(!is_proof(&own, "m:1", &found, None));
    }

    #[test]
    fn a_start_hardly_waits_for_a_member_that_is_no_answering_voter() {
        let member = &own(100, 5).members[2];
        let wait = |leader: Option<NodeStatus>, limit| {
            time_to_reach(member, leader.as_ref(), Duration::from_secs(limit)).as_millis()
        };
        assert_eq!(wait(None, 1), 250);
        assert_eq!(wait(None, 60), 2_000);
        assert_eq!(wait(Some(leader(&[9], &[(9, HERE, 0)])), 1), 250);
        assert_eq!(wait(Some(leader(&[9], &[(9, HERE, 1)])), 1), 50, "silent");
        assert_eq!(wait(Some(leader(&[], &[(9, HERE, 0)])), 1), 50, "a learner");
        assert_eq!(wait(Some(leader(&[], &[])), 1), 50, "removed");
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
        let loss = |last, term| own(last, term).loss_known_to(&leader).map(|it| it.cause);
        assert_eq!(loss(99, 5), Some(OlderCopy));
        assert_eq!(loss(99, 4), Some(OlderCopy));
        assert_eq!(loss(99, 6), None);
        assert_eq!(loss(100, 5), None);
    }
}
