//! Collects the leader's observations of its members and its quorum. `table.rs` judges them.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use conclave_base::runtime::clock;

use super::stalled_followers::StallDetector;
use super::table::{self, HealthObservations, HealthTable, MemberObservations};
use crate::node::Node;
use crate::node::consensus::Facts;
use crate::node::consensus::own_term::is_state_of_term;
use crate::raft::NodeId;

/// A longer gap between checks means that the leader was frozen, so the time for which it has had a
/// quorum restarts from zero.
const MAX_CHECK_GAP: Duration = Duration::from_secs(2);

/// The leader's observations of its members in the current term.
#[derive(Debug, Default)]
pub(super) struct QuorumMonitor {
    term: u64,
    /// When each member first appeared in the membership.
    members: BTreeMap<NodeId, Instant>,
    /// Start of the current uninterrupted period with a quorum.
    quorum: Option<Instant>,
    looked: Option<Instant>,
    without_entries: StallDetector,
}

impl QuorumMonitor {
    /// Records the current members and quorum.
    fn look(&mut self, facts: &Facts, has_quorum: bool, now: Instant) {
        if self.term != facts.term {
            *self = Self {
                term: facts.term,
                ..Self::default()
            };
        }
        let looked = self.looked.replace(now);
        let has_looked = looked.is_some_and(|at| now.duration_since(at) <= MAX_CHECK_GAP);
        self.quorum = match has_quorum {
            true => Some(self.quorum.filter(|_| has_looked).unwrap_or(now)),
            false => None,
        };
        self.members.retain(|id, _| facts.members.contains_key(id));
        for id in facts.members.keys() {
            self.members.entry(*id).or_insert(now);
        }
    }
}

impl Node {
    /// Samples member health on the leader. Call frequently.
    pub(in crate::node) fn attend(&self, facts: &Facts) {
        let lease = self.0.options.raft.lease();
        let quorum_age = self.0.consensus.quorum_age();
        let has_quorum = quorum_age.is_some_and(|age| table::has_quorum(age, lease));
        let last = self.0.consensus.progress().last_log;
        let mut attention = self.0.health.attention.lock();
        let now = clock::now();
        attention.look(facts, has_quorum, now);
        for follower in self.0.consensus.followers() {
            let answers = table::is_reachable(follower.last_ack, lease);
            let without = &mut attention.without_entries;
            if without.look(&follower, answers, last, now)
                && let Some(member) = facts.members.get(&follower.id)
            {
                self.report_stalled_follower(&follower, &member.name);
            }
        }
    }

    /// Returns true if this leader had a quorum in its term, and has none now.
    pub(in crate::node) fn has_lost_quorum(&self) -> bool {
        let lease = self.0.options.raft.lease();
        let quorum_age = self.0.consensus.quorum_age();
        quorum_age.is_some_and(|age| !table::has_quorum(age, lease))
    }

    /// Returns every member's current condition. Takes locks and allocates, so keep it off the
    /// common path of reads and writes.
    pub(in crate::node) fn member_health(&self) -> HealthTable {
        let consensus = &self.0.consensus;
        let facts = consensus.facts();
        let members = self.observe_members(&facts);
        let quorum_since = self.0.health.attention.lock().quorum;
        HealthTable::new(&HealthObservations {
            own_id: consensus.id(),
            options: self.0.options.raft,
            led_for: self.led_for(),
            quorum_for: quorum_since.map_or(Duration::ZERO, clock::since),
            has_applied_own: is_state_of_term(consensus.published().position(), facts.term),
            sync_allowance: consensus.syncs().allowance(),
            retry_timeout: self.timeouts().retry(),
            log: consensus.progress(),
            members,
        })
    }

    fn observe_members(&self, facts: &Facts) -> BTreeMap<NodeId, MemberObservations> {
        let followers = self.0.consensus.followers();
        let attention = self.0.health.attention.lock();
        let recent_log = self.0.health.recent_log.lock();
        let (changed, now) = (facts.version.index(), clock::now());
        let mut members = BTreeMap::<_, MemberObservations>::new();
        for (id, since) in &attention.members {
            members.entry(*id).or_default().member_for = now.saturating_duration_since(*since);
        }
        for follower in followers {
            let member = members.entry(follower.id).or_default();
            member.follower = Some(follower);
            member.lacks_little = recent_log.lacks_little(follower.match_index, changed, now);
            member.is_stalled = attention.without_entries.has(follower.id);
        }
        members
    }

    /// Returns how long this node has been the leader, or `None` if it is not the leader.
    pub(in crate::node) fn led_for(&self) -> Option<Duration> {
        self.0.health.elected.lock().map(|(_, at)| clock::since(at))
    }

    /// Samples this node's apply progress. Call frequently.
    pub(in crate::node) fn note_applied(&self) {
        let published = self.0.consensus.published();
        let bytes = published.applied_bytes();
        let index = published.position().applied_index;
        self.0
            .health
            .recent_log
            .lock()
            .note(bytes, index, clock::now());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_that_was_cut_off_or_frozen_begins_to_count_anew() {
        let facts = Facts {
            term: 3,
            ..Facts::unknown()
        };
        let began = clock::now();
        let at = |seconds| began + Duration::from_secs(seconds);
        let mut attention = QuorumMonitor::default();
        for second in 0..10 {
            attention.look(&facts, true, at(second));
        }
        assert_eq!(attention.quorum, Some(at(0)));
        attention.look(&facts, false, at(10));
        assert_eq!(attention.quorum, None);
        attention.look(&facts, true, at(11));
        assert_eq!(attention.quorum, Some(at(11)));
        attention.look(&facts, true, at(20));
        assert_eq!(attention.quorum, Some(at(20)), "leader was frozen");
        let next = Facts { term: 4, ..facts };
        attention.look(&next, true, at(21));
        assert_eq!(attention.quorum, Some(at(21)), "another term");
    }
}
