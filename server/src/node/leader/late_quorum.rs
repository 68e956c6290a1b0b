//! Detects a leader whose links are so slow that it cannot keep its lease. Its heartbeats still
//! arrive, and keep the voters from electing another leader.

use std::time::{Duration, Instant};

/// A leader that commits this much while its quorum is late may be filling the link's buffers
/// itself. A successor would do the same.
const BULK_BYTES: u64 = 256 << 10;

/// How late a quorum has been answering, for at least two leases.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) enum Lateness {
    #[default]
    InTime,
    /// Half a lease or more. One heartbeat is in flight to each member, so the lease has gaps.
    TooLateForReads,
    /// Three quarters of a lease or more, which leaves almost no time to accept a write.
    TooLateForWrites,
}

/// Tracks the age of the leader's newest quorum round.
#[derive(Debug, Default)]
pub(super) struct QuorumWatch {
    age: Option<Duration>,
    /// The time and the applied bytes after the first late round, if no timely round has followed.
    first_late: Option<(Instant, u64)>,
    pub(super) lateness: Lateness,
}

impl QuorumWatch {
    /// `age` counts from the start of the newest round that a quorum has answered.
    pub(super) fn sample(
        &mut self,
        age: Duration,
        applied_bytes: u64,
        lease: Duration,
        now: Instant,
    ) {
        let is_new_round = self.age.replace(age).is_none_or(|before| age < before);
        if age < lease / 2 {
            self.first_late = None;
            self.lateness = Lateness::InTime;
        } else if is_new_round {
            self.first_late
                .take_if(|(_, bytes)| applied_bytes >= *bytes + BULK_BYTES);
            let (since, _) = *self.first_late.get_or_insert((now, applied_bytes));
            self.lateness = if now - since < 2 * lease {
                Lateness::InTime
            } else if age < lease * 3 / 4 {
                Lateness::TooLateForReads
            } else {
                Lateness::TooLateForWrites
            };
        }
    }

    pub(super) fn is_late(&self) -> bool {
        self.lateness != Lateness::InTime
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::clock;

    /// Samples for 10 s, and returns the first time at which the quorum counts as late. All times
    /// are in milliseconds.
    fn late_at(bytes_per_ms: u64, age_at: impl Fn(u64) -> u64) -> Option<u64> {
        let ms = Duration::from_millis;
        let start = clock::now();
        let mut watch = QuorumWatch::default();
        (0..10_000).step_by(50).find(|time| {
            watch.sample(
                ms(age_at(*time)),
                bytes_per_ms * time,
                ms(800),
                start + ms(*time),
            );
            watch.is_late()
        })
    }

    #[test]
    fn only_rounds_that_keep_ending_late_count() {
        assert_eq!(late_at(1, |time| 350 + time % 350), None);
        assert_eq!(late_at(1, |time| 600 + time % 600), Some(1_800));
        assert_eq!(late_at(1_000, |time| 600 + time % 600), None, "a bulk load");
        assert_eq!(late_at(1, |time| time), None, "no quorum answers");
        let thawed = |time| match time {
            ..5_000 => time,
            5_000 => 2_000,
            _ => 10,
        };
        assert_eq!(late_at(1, thawed), None, "one old reply ends an outage");
    }
}
