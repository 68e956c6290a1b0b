//! Raft's safety properties, checked at each vote, election and commit (Raft paper, figure 3). A wrong
//! election rarely loses a write, so the clients alone would need thousands of runs to see one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use conclave_core::node::links::AppendRequest;
use conclave_core::node::{Consensus, VotingMode};
use conclave_core::raft::{Entry, LogId, NodeId, Payload, Vote};
use parking_lot::Mutex;

use crate::disk::Image;
use crate::members::voting_mode_of;

/// The violations that these checks report.
pub(crate) const TWO_LEADERS: &str = "a term has two leaders";
pub(crate) const NO_MAJORITY: &str = "a leader was elected without a majority";
pub(crate) const INCOMPLETE: &str = "a leader lacks a committed entry";
pub(crate) const UNSYNCED_VOTE: &str = "a vote was granted before its sync";
pub(crate) const UNSYNCED_COMMIT: &str = "an entry was committed before a majority had synced it";
const PROMOTED_NON_VOTER: &str = "a non-voter was promoted";
const UNANNOUNCED_COMMIT: &str = "a leader sent a commit index that its reads do not wait for";

/// The voters of a membership; a joint configuration has two sides.
pub(crate) type Sides = Vec<BTreeSet<NodeId>>;

/// Returns whether `counts` holds for a majority of each side.
pub(crate) fn is_majority(sides: &Sides, counts: impl Fn(NodeId) -> bool) -> bool {
    sides
        .iter()
        .all(|side| 2 * side.iter().filter(|id| counts(**id)).count() > side.len())
}

/// How often a run reached the rare kinds of elections and of replication.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RaftCounts {
    pub(crate) won: usize,
    pub(crate) late_grants: usize,
    pub(crate) late_refusals: usize,
    pub(crate) joint: usize,
    /// Committed memberships that have a read replica.
    pub(crate) with_replicas: usize,
    pub(crate) append_dials: usize,
    /// Requests that were sent while an earlier one was unanswered.
    pub(crate) pipelined_appends: usize,
}

/// The votes, leaders and commits of one run.
#[derive(Default)]
pub(crate) struct RaftChecks {
    /// What each node would find after a crash, at least.
    pub(crate) durable: BTreeMap<NodeId, Arc<Mutex<Image>>>,
    /// Term, candidate and voter of each grant that reached the candidate.
    grants: BTreeSet<(u64, NodeId, NodeId)>,
    leaders: BTreeMap<u64, NodeId>,
    /// The newest entry that was first committed in each term.
    commits: BTreeMap<u64, LogId>,
    /// The committed memberships by log index.
    memberships: BTreeMap<u64, Sides>,
    pub(crate) counts: RaftCounts,
    pub(crate) wrong: Vec<String>,
}

fn sides_of(entry: &Entry) -> Option<Sides> {
    match &entry.payload {
        Payload::Membership(membership) => Some(membership.get_joint_config().clone()),
        Payload::Blank | Payload::Normal(_) => None,
    }
}

impl RaftChecks {
    /// Checks a grant that has reached its candidate. A candidate's request is its own grant.
    pub(crate) fn granted(&mut self, voter: NodeId, vote: Vote) {
        let stored = self.durable[&voter].lock().vote;
        if !stored.is_some_and(|stored| stored >= vote) {
            self.wrong
                .push(format!("{UNSYNCED_VOTE}: {vote} by node {voter}"));
        }
        self.grants
            .insert((vote.leader_id.term, vote.leader_id.voted_for, voter));
    }

    /// Checks a heartbeat or an append as it leaves the leader (invariant 25).
    pub(crate) fn sent(&mut self, leader: &Consensus, request: &AppendRequest) {
        let index = request.leader_commit.map_or(0, |id| id.index());
        if index > leader.announced_commit() {
            self.wrong.push(format!("{UNANNOUNCED_COMMIT}: {index}"));
        }
    }

    /// Checks a node that stores its win of `term`, and has `log`.
    pub(crate) fn elected(&mut self, id: NodeId, term: u64, log: &Image) {
        let mut report = |what: &str| self.wrong.push(format!("{what}: node {id}, term {term}"));
        if *self.leaders.entry(term).or_insert(id) != id {
            report(TWO_LEADERS);
        }
        let purged = log.purged.map_or(0, |id| id.index());
        let in_snapshot = self.memberships.range(..=purged).next_back();
        let in_log = log.entries.values().rev().find_map(sides_of);
        let sides = in_log.or_else(|| in_snapshot.map(|(_, sides)| sides.clone()));
        let has_voted = |voter| voter == id || self.grants.contains(&(term, id, voter));
        if !sides
            .as_ref()
            .is_some_and(|sides| is_majority(sides, has_voted))
        {
            report(NO_MAJORITY);
        }
        if !self.commits.range(..term).all(|(_, entry)| log.has(*entry)) {
            report(INCOMPLETE);
        }
        self.counts.won += 1;
        self.counts.joint += usize::from(sides.is_some_and(|sides| sides.len() > 1));
    }

    fn check_non_voters(&mut self, entry: &Entry) {
        let Payload::Membership(membership) = &entry.payload else {
            return;
        };
        let nodes = membership.nodes();
        for (id, _) in nodes.filter(|(_, it)| voting_mode_of(it) == VotingMode::NonVoter) {
            self.counts.with_replicas += 1;
            if membership.voter_ids().any(|voter| voter == *id) {
                self.wrong.push(format!("{PROMOTED_NON_VOTER}: node {id}"));
            }
        }
    }

    /// Checks the first commit of `entry`, by a node that has `log`.
    pub(crate) fn committed(&mut self, entry: &Entry, log: &Image) {
        let (id, index) = (entry.log_id, entry.log_id.index());
        self.commits
            .insert(log.vote.map_or(0, |vote| vote.leader_id.term), id);
        self.check_non_voters(entry);
        self.memberships
            .extend(sides_of(entry).map(|sides| (index, sides)));
        // A membership takes effect when it is appended, so a later one may have committed the entry.
        let current = self.memberships.values().next_back().cloned();
        let later = log
            .entries
            .range(index..)
            .filter_map(|(_, entry)| sides_of(entry));
        let has_synced = |voter| self.durable.get(&voter).is_some_and(|it| it.lock().has(id));
        if !current
            .into_iter()
            .chain(later)
            .any(|sides| is_majority(&sides, has_synced))
        {
            self.wrong.push(format!("{UNSYNCED_COMMIT}: {id}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use conclave_core::raft::Member;

    use super::*;

    #[test]
    fn every_check_can_fail() {
        let mut members = BTreeMap::from([1, 2].map(|id| (id, Member::default())));
        let replica = Member {
            raft: "replica:2".to_owned(),
            ..Member::default()
        };
        members.insert(3, replica);
        let first = Entry {
            log_id: LogId::new_term_index(0, 0),
            payload: Payload::Membership(members.into()),
        };
        let mut log = Image::default();
        log.entries.insert(0, first.clone());
        let mut checks = RaftChecks::default();
        checks.durable.insert(2, Arc::default());
        checks.committed(&first, &log);
        checks.granted(2, Vote::new(1, 1));
        checks.elected(1, 1, &log);
        checks.elected(3, 1, &Image::default());
        let kinds = checks
            .wrong
            .iter()
            .filter_map(|wrong| wrong.split(':').next());
        let all = [
            PROMOTED_NON_VOTER,
            UNSYNCED_COMMIT,
            UNSYNCED_VOTE,
            TWO_LEADERS,
            NO_MAJORITY,
            INCOMPLETE,
        ];
        assert_eq!(Vec::from_iter(kinds), all);
    }
}
