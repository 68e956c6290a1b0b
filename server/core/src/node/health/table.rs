//! The table of member health: a pure function from a leader's observations to each member's
//! condition. The status, membership changes, transfers and the log's warnings all read it.
//!
//! `quorum.rs` collects the observations. Two of them need a history of samples: the size of a lag
//! (`lag.rs`), and stalled replication (`stalled_followers.rs`).

use std::collections::BTreeMap;
use std::time::Duration;

use conclave_shared::api::cluster::QuorumStatus;
use conclave_shared::majority;

use crate::node::consensus::{Follower, LogProgress};
use crate::raft::{CAUGHT_UP_ENTRIES, NodeId, RaftOptions};

/// A member that has not responded to the leader for this long is reported as dead, and a new node
/// with the same name may replace it.
pub const DEAD_TIMEOUT: Duration = Duration::from_secs(10);

/// Leases for which a member counts as reachable after its last response.
const REACHABLE_LEASES: u32 = 2;

/// Time after an election during which the followers' health and progress may be unknown.
const FIRST_RESPONSE_WAIT: Duration = Duration::from_secs(1);

/// What a node has observed of itself and of the other members, at one moment.
#[derive(Debug, Clone, Default)]
pub(in crate::node) struct HealthObservations {
    pub own_id: NodeId,
    pub options: RaftOptions,
    /// `None` if this node is not the leader.
    pub led_for: Option<Duration>,
    /// Length of the current uninterrupted period with a quorum.
    pub quorum_for: Duration,
    /// This node has applied an entry of its term.
    pub has_applied_own: bool,
    /// Extra time for slow disks.
    pub sync_allowance: Duration,
    /// The time for which a request is retried.
    pub retry_timeout: Duration,
    pub log: LogProgress,
    pub members: BTreeMap<NodeId, MemberObservations>,
}

/// What a leader has observed of one member.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::node) struct MemberObservations {
    /// `None` unless Raft replicates to the member.
    pub follower: Option<Follower>,
    /// Time since this leader first saw the member in its membership.
    pub member_for: Duration,
    /// The member lacks only a few small entries, or only recent ones.
    pub lacks_little: bool,
    /// The member responds to heartbeats, but receives no entries.
    pub is_stalled: bool,
}

/// A member's condition. The default is that of a member without any observation.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::node) struct MemberHealth {
    /// It has responded within one lease.
    pub is_responsive: bool,
    /// It has responded within [`REACHABLE_LEASES`].
    pub is_reachable: bool,
    /// It is responsive and nearly up to date, so it would help to commit a write at once.
    pub is_caught_up: bool,
    /// It lags too far to help commit soon, or receives no entries.
    pub is_behind: bool,
    /// Time since its last response, this leader's election or its joining, whichever is latest.
    pub silence: Duration,
    /// Its silence exceeds [`REACHABLE_LEASES`]. Just after an election or a join, a member can be
    /// neither reachable nor unreachable.
    pub is_unreachable: bool,
    /// Its silence exceeds [`DEAD_TIMEOUT`].
    pub is_dead: bool,
    /// It was silent for more than [`DEAD_TIMEOUT`] while this leader had a quorum.
    pub is_replaceable: bool,
    /// It was silent for more than `-remove-dead-after` while this leader had a quorum.
    pub is_removable: bool,
}

impl MemberHealth {
    /// Returns whether the member is reachable and not behind.
    pub(in crate::node) const fn is_healthy(self) -> bool {
        self.is_reachable && !self.is_behind
    }
}

/// The condition of every member, at one moment. Build a new table after each `await`.
#[derive(Debug)]
pub(in crate::node) struct HealthTable {
    pub own_id: NodeId,
    /// It is too early to refuse a request because of the followers' health.
    pub awaits_first_answers: bool,
    rows: BTreeMap<NodeId, (Option<Follower>, MemberHealth)>,
}

impl HealthTable {
    pub(in crate::node) fn new(observed: &HealthObservations) -> Self {
        let members = observed.members.iter();
        let mut rows: BTreeMap<_, _> = members
            .map(|(id, member)| (*id, (member.follower, observed.health_of(member))))
            .collect();

        // The leader always reaches itself, and has its whole log.
        let own = MemberHealth {
            is_responsive: true,
            is_reachable: true,
            is_caught_up: true,
            ..MemberHealth::default()
        };
        rows.insert(observed.own_id, (None, own));
        Self {
            own_id: observed.own_id,
            awaits_first_answers: observed.awaits_first_answers(),
            rows,
        }
    }

    pub(in crate::node) fn of(&self, id: NodeId) -> MemberHealth {
        self.rows.get(&id).map(|row| row.1).unwrap_or_default()
    }

    /// Returns the followers in the order of their ids; none unless this node leads.
    pub(in crate::node) fn followers(&self) -> impl Iterator<Item = (Follower, MemberHealth)> {
        let rows = self.rows.values();
        rows.filter_map(|(follower, health)| Some(((*follower)?, *health)))
    }

    /// Returns whether a majority of `voters` has caught up, so that writes would commit at once.
    pub(in crate::node) fn can_commit(&self, voters: &[NodeId]) -> bool {
        majority::meets(voters, |id| self.of(id).is_caught_up)
    }

    /// Counts the healthy members among `voters`.
    pub(in crate::node) fn tally(&self, voters: &[NodeId]) -> QuorumStatus {
        let healthy = voters.iter().filter(|id| self.of(**id).is_healthy());
        QuorumStatus::new(voters.len() as u64, healthy.count() as u64)
    }
}

impl HealthObservations {
    fn health_of(&self, member: &MemberObservations) -> MemberHealth {
        let lease = self.options.lease();
        let last_ack = member.follower.and_then(|follower| follower.last_ack);
        let is_responsive = last_ack.is_some_and(|age| age < lease);

        // The time before this leader's election or the member's joining does not count.
        let watched_for = self.led_for.unwrap_or_default().min(member.member_for);
        let silence = last_ack.map_or(watched_for, |age| age.min(watched_for));

        // The leader's own isolation must not cost a member its membership.
        let dead_for = silence.min(self.quorum_for);
        let remove_after = self.options.remove_dead_after;
        MemberHealth {
            is_responsive,
            is_reachable: is_reachable(last_ack, lease),
            is_caught_up: is_responsive && self.has_the_log(member),
            is_behind: self.is_behind(member),
            silence,
            is_unreachable: silence > REACHABLE_LEASES * lease,
            is_dead: is_dead(silence),
            is_replaceable: is_dead(dead_for),
            is_removable: remove_after.is_some_and(|after| dead_for > after),
        }
    }

    /// Returns whether a member is nearly up to date.
    fn has_the_log(&self, member: &MemberObservations) -> bool {
        let Some(follower) = member.follower else {
            return false;
        };
        if follower.match_index >= self.log.last_log {
            return true;
        }

        // The member needs a snapshot.
        if follower.match_index < self.log.purged {
            return false;
        }

        // The size of a lag is unknown until this leader has applied an entry of its term.
        self.has_applied_own && member.lacks_little
    }

    fn is_behind(&self, member: &MemberObservations) -> bool {
        let Some(follower) = member.follower else {
            return false;
        };

        // A member that receives no entries helps to commit nothing, however small its lag.
        if member.is_stalled {
            return true;
        }

        // A new leader does not count followers of unknown progress as behind.
        let is_known = follower.match_index > 0 && self.has_applied_own;
        if !is_known && self.is_new() {
            return false;
        }
        !self.has_the_log(member)
    }

    /// Returns whether the election was so recent that the followers' progress may be unknown.
    fn is_new(&self) -> bool {
        // The followers' first answers wait for their disks.
        let limit = if self.has_applied_own {
            FIRST_RESPONSE_WAIT
        } else {
            FIRST_RESPONSE_WAIT + self.sync_allowance
        };
        self.led_for.is_none_or(|time| time < limit)
    }

    /// A new leader first has to connect to its followers, which takes longer over a distance or on
    /// a busy machine.
    fn awaits_first_answers(&self) -> bool {
        let limit = if self.has_applied_own {
            self.options.lease()
        } else {
            2 * self.retry_timeout
        };
        self.is_new() || self.led_for.is_some_and(|time| time < limit)
    }
}

/// Returns [`MemberHealth::is_reachable`] for a member whose last response has the age `last_ack`.
pub(super) fn is_reachable(last_ack: Option<Duration>, lease: Duration) -> bool {
    last_ack.is_some_and(|age| age < REACHABLE_LEASES * lease)
}

/// Returns [`MemberHealth::is_dead`] for a member with this silence, which a leader may have reported.
#[must_use]
pub fn is_dead(silence: Duration) -> bool {
    silence > DEAD_TIMEOUT
}

/// Returns whether a leader has a quorum. `round_age` is the age of the newest heartbeat round that
/// a quorum has answered. After one lease, the voters may elect another leader.
pub(in crate::node) fn has_quorum(round_age: Duration, lease: Duration) -> bool {
    round_age <= lease
}

/// Returns whether a follower has applied so much less than its leader has committed that it logs a
/// warning.
pub(in crate::node) const fn is_far_behind(applied: u64, leaders_commit: u64) -> bool {
    applied + CAUGHT_UP_ENTRIES < leaders_commit
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE_MS: u64 = 800;
    const HOUR: Duration = Duration::from_secs(3_600);

    const fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    /// Returns leader 1, elected long ago, whose log has the entries 50 to 100. Member 2 follows it.
    fn leader(match_index: u64, last_ack_ms: Option<u64>) -> HealthObservations {
        let member = MemberObservations {
            follower: Some(Follower {
                id: 2,
                match_index,
                last_ack: last_ack_ms.map(ms),
            }),
            member_for: HOUR,
            ..MemberObservations::default()
        };
        HealthObservations {
            own_id: 1,
            options: RaftOptions {
                remove_dead_after: Some(ms(60_000)),
                ..RaftOptions::default()
            },
            led_for: Some(HOUR),
            quorum_for: HOUR,
            has_applied_own: true,
            sync_allowance: ms(500),
            retry_timeout: ms(2_000),
            log: LogProgress {
                last_log: 100,
                purged: 50,
                ..LogProgress::default()
            },
            members: [(2, member)].into(),
        }
    }

    fn member(observed: &mut HealthObservations) -> &mut MemberObservations {
        observed.members.get_mut(&2).unwrap()
    }

    /// Names the conditions of member 2.
    fn conditions(observed: &HealthObservations) -> String {
        let health = HealthTable::new(observed).of(2);
        let all = [
            (health.is_responsive, "responsive"),
            (health.is_caught_up, "caught-up"),
            (health.is_reachable, "reachable"),
            (health.is_healthy(), "healthy"),
            (health.is_behind, "behind"),
            (health.is_unreachable, "unreachable"),
            (health.is_dead, "dead"),
            (health.is_replaceable, "replaceable"),
            (health.is_removable, "removable"),
        ];
        let names = all.into_iter().filter_map(|(is, name)| is.then_some(name));
        names.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn the_age_of_the_last_response_decides_at_each_threshold() {
        for (age, expected) in [
            (LEASE_MS - 1, "responsive caught-up reachable healthy"),
            (LEASE_MS, "reachable healthy"),
            (2 * LEASE_MS - 1, "reachable healthy"),
            (2 * LEASE_MS, ""),
            (2 * LEASE_MS + 1, "unreachable"),
            (10_000, "unreachable"),
            (10_001, "unreachable dead replaceable"),
            (60_000, "unreachable dead replaceable"),
            (60_001, "unreachable dead replaceable removable"),
        ] {
            assert_eq!(conditions(&leader(100, Some(age))), expected, "{age} ms");
        }
    }

    #[test]
    fn silence_counts_from_the_election_or_the_join_and_removes_only_with_a_quorum() {
        let all = "unreachable dead replaceable removable";
        for (led_for, member_for, quorum_for, expected) in [
            (Some(HOUR), HOUR, HOUR, all),
            (None, HOUR, HOUR, ""),
            (Some(ms(2 * LEASE_MS)), HOUR, HOUR, ""),
            (Some(HOUR), ms(10_000), HOUR, "unreachable"),
            (Some(HOUR), HOUR, ms(10_000), "unreachable dead"),
            (Some(HOUR), HOUR, ms(60_000), "unreachable dead replaceable"),
        ] {
            for last_ack_ms in [None, Some(100_000)] {
                let mut observed = leader(100, last_ack_ms);
                (observed.led_for, observed.quorum_for) = (led_for, quorum_for);
                member(&mut observed).member_for = member_for;
                assert_eq!(conditions(&observed), expected, "{observed:?}");
            }
        }
        let mut observed = leader(100, None);
        observed.options.remove_dead_after = None;
        assert_eq!(conditions(&observed), "unreachable dead replaceable");
    }

    #[test]
    fn a_member_is_behind_if_it_lacks_much_needs_a_snapshot_or_is_stalled() {
        let current = "responsive caught-up reachable healthy";
        let behind = "responsive reachable behind";
        let stalled = "responsive caught-up reachable behind";
        for (match_index, lacks_little, is_stalled, has_applied_own, expected) in [
            (100, false, false, false, current),
            (99, false, false, true, behind),
            (99, true, false, true, current),
            (99, true, false, false, behind),
            (50, true, false, true, current),
            (49, true, false, true, behind),
            (99, true, true, true, stalled),
        ] {
            let mut observed = leader(match_index, Some(0));
            observed.has_applied_own = has_applied_own;
            member(&mut observed).lacks_little = lacks_little;
            member(&mut observed).is_stalled = is_stalled;
            assert_eq!(conditions(&observed), expected, "{observed:?}");
        }
    }

    #[test]
    fn a_new_leader_counts_nobody_of_unknown_progress_as_behind() {
        for (match_index, has_applied_own, led_ms, is_behind) in [
            (0, true, 999, false),
            (0, true, 1_000, true),
            (1, true, 0, true),
            (1, false, 1_499, false),
            (1, false, 1_500, true),
        ] {
            let mut observed = leader(match_index, Some(0));
            (observed.has_applied_own, observed.led_for) = (has_applied_own, Some(ms(led_ms)));
            let health = HealthTable::new(&observed).of(2);
            assert_eq!(health.is_behind, is_behind, "{observed:?}");
            assert!(!health.is_caught_up, "{observed:?}");
        }
    }

    #[test]
    fn a_new_leader_awaits_answers_for_a_second_a_lease_or_two_retry_timeouts() {
        for (round_trip_ms, has_applied_own, limit_ms) in
            [(50, true, 1_000), (100, true, 1_600), (50, false, 4_000)]
        {
            let mut observed = leader(100, None);
            observed.options = RaftOptions::for_round_trip(ms(round_trip_ms));
            observed.has_applied_own = has_applied_own;
            for (led_ms, awaits) in [(limit_ms - 1, true), (limit_ms, false)] {
                observed.led_for = Some(ms(led_ms));
                let table = HealthTable::new(&observed);
                assert_eq!(table.awaits_first_answers, awaits, "{observed:?}");
            }
        }
    }

    #[test]
    fn the_leader_counts_for_a_majority_and_an_unobserved_member_does_not() {
        let table = HealthTable::new(&leader(100, Some(0)));
        assert_eq!(table.tally(&[1, 2, 3]), QuorumStatus::new(3, 2));
        assert!(table.can_commit(&[1, 2, 3]));
        assert!(!table.can_commit(&[1, 3]));
        assert_eq!(table.of(3), MemberHealth::default());
        assert_eq!(table.followers().count(), 1);
    }

    #[test]
    fn a_quorum_lasts_a_whole_lease_and_a_warning_needs_over_a_thousand_entries() {
        assert!(has_quorum(ms(LEASE_MS), ms(LEASE_MS)));
        assert!(!has_quorum(ms(LEASE_MS + 1), ms(LEASE_MS)));
        assert!(!is_far_behind(5, 1_005));
        assert!(is_far_behind(5, 1_006));
    }
}
