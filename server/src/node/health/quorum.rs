//! The leader's view of member health and of the quorum.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use conclave_shared::api::cluster::QuorumStatus;
use conclave_shared::majority;

use super::stalled_followers::StallDetector;
use crate::node::Node;
use crate::node::consensus::{Facts, Follower};
use crate::raft::NodeId;
use crate::runtime::clock;

/// A member that has not responded to the leader for this long is reported as dead, and a new node
/// with the same name may replace it.
pub const SILENT: Duration = Duration::from_secs(10);

/// A longer gap between checks means that the leader was frozen, so the time for which it has had a
/// quorum restarts from zero.
const LOOKED_AWAY: Duration = Duration::from_secs(2);

/// Time after an election during which the followers' health and progress may be unknown.
const FIRST_ANSWERS: Duration = Duration::from_secs(1);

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
        let has_looked = looked.is_some_and(|at| now.duration_since(at) <= LOOKED_AWAY);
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
        let has_quorum = self
            .0
            .consensus
            .quorum_age()
            .is_some_and(|age| age <= lease);
        let last = self.0.consensus.progress().last_log;
        let mut attention = self.0.health.attention.lock();
        let now = clock::now();
        attention.look(facts, has_quorum, now);
        for follower in self.0.consensus.followers() {
            let answers = self.has_answered(&follower);
            let without = &mut attention.without_entries;
            if without.look(&follower, answers, last, now)
                && let Some(member) = facts.members.get(&follower.id)
            {
                self.report_stalled_follower(&follower, &member.name);
            }
        }
    }

    /// Returns how long a member has been unreachable while this leader had a quorum. Removal and
    /// replacement use this, so that the leader's own isolation does not count against a member.
    pub(in crate::node) fn dead_for(&self, id: NodeId) -> Duration {
        let quorum = self.0.health.attention.lock().quorum;
        let quorum_for = quorum.map_or(Duration::ZERO, clock::since);
        self.silence(id).min(quorum_for)
    }

    /// Returns the time since a member's last response, this leader's election or the member's
    /// joining, whichever is latest. Zero on a non-leader and for this node itself.
    pub(in crate::node) fn silence(&self, id: NodeId) -> Duration {
        let led_for = self.led_for();
        if id == self.0.consensus.id() {
            return Duration::ZERO;
        }
        let followers = self.0.consensus.followers();
        let last_ack = followers
            .into_iter()
            .find(|follower| follower.id == id)
            .and_then(|follower| follower.last_ack);
        let seen = self.0.health.attention.lock().members.get(&id).copied();
        let member_for = seen.map_or(Duration::ZERO, clock::since);
        // Time before this leader's current term does not count.
        led_for.map_or(Duration::ZERO, |led_for| {
            let most = led_for.min(member_for);
            last_ack.map_or(most, |age| age.min(most))
        })
    }

    /// Returns how long this node has been the leader, or `None` if it is not the leader.
    pub(in crate::node) fn led_for(&self) -> Option<Duration> {
        self.0.health.elected.lock().map(|(_, at)| clock::since(at))
    }

    /// Returns whether a member has responded to this leader within the last two election timeouts.
    pub(in crate::node) fn answers(&self, id: NodeId) -> bool {
        let followers = self.0.consensus.followers();
        let found = followers.iter().find(|follower| follower.id == id);
        id == self.0.consensus.id() || found.is_some_and(|follower| self.has_answered(follower))
    }

    fn has_answered(&self, follower: &Follower) -> bool {
        let recent = 2 * self.0.options.raft.election_max;
        follower.last_ack.is_some_and(|age| age < recent)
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

    /// Returns whether a follower is nearly up to date and needs no snapshot. The size of its lag
    /// is unknown until this leader has applied an entry of its own term.
    fn has_the_log(&self, follower: &Follower) -> bool {
        let (consensus, matched) = (&self.0.consensus, follower.match_index);
        let progress = consensus.progress();
        let changed = consensus.facts().version.index();
        let recent = self.0.health.recent_log.lock();
        let lacks_little =
            self.has_applied_own() && recent.lacks_little(matched, changed, clock::now());
        matched >= progress.last_log || matched >= progress.purged && lacks_little
    }

    /// Returns whether a follower lags too far to help commit soon, or receives no entries. A new
    /// leader does not count followers of unknown progress as behind.
    pub(super) fn is_behind(&self, follower: &Follower) -> bool {
        let is_known = follower.match_index > 0 && self.has_applied_own();
        (is_known || !self.is_new()) && !self.has_the_log(follower)
            || self
                .0
                .health
                .attention
                .lock()
                .without_entries
                .has(follower.id)
    }

    fn has_applied_own(&self) -> bool {
        let consensus = &self.0.consensus;
        consensus.published().position().applied_term == consensus.facts().term
    }

    /// Returns whether the election was so recent that the followers' progress may be unknown.
    pub(in crate::node) fn is_new(&self) -> bool {
        // The followers' first answers wait for their disks.
        let limit = match self.has_applied_own() {
            true => FIRST_ANSWERS,
            false => FIRST_ANSWERS + self.0.consensus.syncs().allowance(),
        };
        self.led_for().is_none_or(|time| time < limit)
    }

    /// Returns whether it is too early to refuse a request because of the followers' health. A new leader
    /// first has to connect to them, which takes longer over a distance or on a busy machine.
    pub(in crate::node) fn awaits_first_answers(&self) -> bool {
        let limit = if self.has_applied_own() {
            self.0.options.raft.lease()
        } else {
            2 * self.timeouts().retry()
        };
        self.is_new() || self.led_for().is_some_and(|time| time < limit)
    }

    /// Returns whether a member is reachable and nearly up to date.
    pub(in crate::node) fn is_caught_up(&self, id: NodeId) -> bool {
        let lease = self.0.options.raft.lease();
        let followers = self.0.consensus.followers();
        followers
            .iter()
            .any(|f| f.id == id && f.last_ack.is_some_and(|age| age < lease) && self.has_the_log(f))
    }

    /// Returns whether a majority of `voters` is reachable and up to date, so that writes would
    /// commit at once.
    pub(in crate::node) fn can_commit(&self, voters: &[NodeId]) -> bool {
        let me = self.0.consensus.id();
        majority::meets(voters, |id| id == me || self.is_caught_up(id))
    }

    /// Returns whether a voter is reachable and not behind.
    pub(in crate::node) fn is_healthy(&self, id: NodeId) -> bool {
        let followers = self.0.consensus.followers();
        let found = followers.iter().find(|follower| follower.id == id);
        let is_able = |follower| self.has_answered(follower) && !self.is_behind(follower);
        id == self.0.consensus.id() || found.is_some_and(is_able)
    }

    /// Returns the quorum status of `voters`, based on this leader's view of their health.
    pub(in crate::node) fn tally(&self, voters: &[NodeId]) -> QuorumStatus {
        let healthy = voters.iter().filter(|id| self.is_healthy(**id)).count() as u64;
        QuorumStatus::new(voters.len() as u64, healthy)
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
