//! Detects a leader whose heartbeats reach voters, but bring it no quorum in time. The heartbeats
//! keep those voters from electing another leader.

use std::time::{Duration, Instant};

use crate::raft::timeouts::slowest_quorum_round;

/// Leases for which rounds must keep ending late. A short queue on a link is no reason for a pause.
const LATE_FOR_LEASES: u32 = 3;

/// Tracks the leader's rounds of heartbeats. All ages count from when a heartbeat was sent.
#[derive(Debug, Default)]
pub(super) struct QuorumWatch {
    age: Option<Duration>,
    /// When the lease was last seen expired.
    last_gap: Option<Instant>,
    /// When the first late round ended, if no timely round has followed.
    first_late: Option<Instant>,
    is_late: bool,
    /// Since when only a minority is known to respond.
    minority_since: Option<Instant>,
    is_lost: bool,
}

impl QuorumWatch {
    /// `age` is that of the newest round that a quorum has answered.
    pub(super) fn sample_round(&mut self, age: Duration, lease: Duration, now: Instant) {
        let is_new_round = self.age.replace(age).is_none_or(|before| age < before);
        if age >= lease {
            self.last_gap = Some(now);
        }
        // Under frequent writes, many rounds overlap. Each may be slow, yet together they renew the
        // lease in time. So slow rounds count as late only if the lease has expired recently.
        let has_gaps = self.last_gap.is_some_and(|gap| now - gap < lease);
        if age < slowest_quorum_round(lease) || !has_gaps {
            (self.first_late, self.is_late) = (None, false);
        } else if is_new_round {
            let since = *self.first_late.get_or_insert(now);
            self.is_late = now - since >= LATE_FOR_LEASES * lease;
        }
    }

    /// `lost_for` is the time without a quorum, and `newest` the age of any voter's latest response.
    pub(super) fn sample_minority(
        &mut self,
        lost_for: Duration,
        newest: Option<Duration>,
        lease: Duration,
        now: Instant,
    ) {
        let answers_alone = newest.is_some_and(|age| lost_for.saturating_sub(age) > lease / 2);
        self.minority_since = answers_alone.then(|| self.minority_since.unwrap_or(now));
        // After an outage one voter responds first, and the others need a moment more.
        let stays_alone = |since| now - since >= lease / 2;
        self.is_lost = lost_for > lease && self.minority_since.is_some_and(stays_alone);
    }

    /// Returns whether the quorum has been answering too late for some seconds.
    pub(super) const fn is_late(&self) -> bool {
        self.is_late
    }

    /// Returns whether a voter has responded since the quorum was lost. That never happens with
    /// three voters or with an isolated leader. There, the first heartbeat that gets through
    /// restores the quorum.
    pub(super) const fn is_lost(&self) -> bool {
        self.is_lost
    }
}

#[cfg(test)]
mod tests {
    use conclave_base::runtime::clock;

    use super::*;

    const LEASE: Duration = Duration::from_millis(800);
    const fn ms(time: u64) -> Duration {
        Duration::from_millis(time)
    }

    /// Samples for 10 s, and returns the first time at which the quorum counts as late. All times
    /// are in milliseconds.
    fn late_at(age_at: impl Fn(u64) -> u64) -> Option<u64> {
        let (start, mut watch) = (clock::now(), QuorumWatch::default());
        (0..10_000).step_by(50).find(|time| {
            watch.sample_round(ms(age_at(*time)), LEASE, start + ms(*time));
            watch.is_late()
        })
    }

    /// The same for a lost quorum. `ages_at` gives the quorum's age and that of the newest response.
    fn lost_at(ages_at: impl Fn(u64) -> (u64, u64)) -> Option<u64> {
        let (start, mut watch) = (clock::now(), QuorumWatch::default());
        (0..10_000).step_by(50).find(|time| {
            let (lost_for, newest) = ages_at(*time);
            watch.sample_minority(ms(lost_for), Some(ms(newest)), LEASE, start + ms(*time));
            watch.is_lost()
        })
    }

    #[test]
    fn only_rounds_that_keep_ending_late_count() {
        assert_eq!(late_at(|time| 550 + time % 550), None);
        assert_eq!(late_at(|time| 600 + time % 600), Some(3_000));
        assert_eq!(late_at(|time| 650 + time % 100), None, "a bulk load");
        assert_eq!(late_at(|time| time), None, "no quorum answers");
        let thawed = |time| match time {
            ..5_000 => time,
            5_000 => 2_000,
            _ => 10,
        };
        assert_eq!(late_at(thawed), None, "one old reply ends an outage");
    }

    #[test]
    fn a_quorum_is_lost_only_while_a_minority_keeps_responding() {
        assert_eq!(lost_at(|time| (time, 10)), Some(850));
        assert_eq!(lost_at(|time| (time, time)), None, "no voter responds");
        let outage = |time| match time {
            ..5_000 => (time, time),
            5_000..5_300 => (time, 10),
            _ => (10, 10),
        };
        assert_eq!(lost_at(outage), None, "the voters return one by one");
    }
}
