//! The age of changes, and the changes in the ring that have reached the age limit.
//!
//! Age counts up to the earlier of the wall clock, and the latest write's time plus the monotonic time
//! since this process applied or loaded that write. So an idle cluster's changes grow old, and a
//! clock that jumps makes none old.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use conclave_base::runtime::clock;

use super::Events;
use super::trimmed::FLOOR_DELAY;

/// The wall time of the latest write, and when this process applied or loaded that write.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct AgeClock(Option<(u64, Instant)>);

impl AgeClock {
    /// Notes the wall time of the newest change.
    pub(crate) fn note_write(&mut self, wall_ms: u64, now: Instant) {
        // A change of the members repeats the time of the last command, or has none.
        if wall_ms > 0 && self.0.is_none_or(|(latest_ms, _)| latest_ms != wall_ms) {
            self.0 = Some((wall_ms, now));
        }
    }

    /// Returns the wall time before which a change is older than `age`; 0 before the first write.
    #[must_use]
    pub(crate) fn cutoff_ms(&self, age: Duration) -> u64 {
        let present_ms = self.present_ms(clock::wall_ms(), clock::now());
        present_ms.saturating_sub(clock::millis(age))
    }

    fn present_ms(&self, wall_ms: u64, now: Instant) -> u64 {
        let Some((latest_ms, noted)) = self.0 else {
            return 0;
        };
        let elapsed_ms = clock::millis(now.saturating_duration_since(noted));
        wall_ms.min(latest_ms.saturating_add(elapsed_ms))
    }
}

impl Events {
    /// Hides older changes from new readers, also while the archive is disabled or has no room to
    /// work. Later calls are ignored.
    pub(crate) fn limit_age(&self, age: Duration) {
        self.0.max_age.get_or_init(|| age.max(FLOOR_DELAY));
    }

    /// Returns the last revision that the ring has found too old.
    pub(super) fn expired(&self) -> u64 {
        let Some(age) = self.0.max_age.get() else {
            return 0;
        };
        let archive = self.0.archive.get().filter(|it| it.taken().is_some());
        let ring = self.0.ring.read();
        let known = self.0.expired.load(Ordering::Relaxed);

        // A clock that was behind makes the ring's first changes look older than the archive's.
        if archive.is_some_and(|it| it.floor().max(known) < ring.floor()) {
            return known;
        }
        let cutoff_ms = ring.age_clock().cutoff_ms(*age);
        let sets = ring.since(known).map(|entry| entry.set());
        // Changes before the first command have no time, and go with the first one that has.
        let timed = sets.filter(|set| set.wall_time_ms > 0);
        let newest = timed.take_while(|set| set.wall_time_ms < cutoff_ms).last();
        let expired = newest.map_or(known, |set| set.revision);
        self.0.expired.fetch_max(expired, Ordering::Relaxed);
        expired
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn age_grows_without_writes_but_not_by_a_jump_of_the_clock() {
        let start = clock::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut age = AgeClock::default();
        assert_eq!(age.present_ms(50_000, at(0)), 0);

        age.note_write(50_000, at(0));
        assert_eq!(age.present_ms(57_000, at(7)), 57_000);
        assert_eq!(age.present_ms(u64::MAX, at(7)), 57_000);
        assert_eq!(age.present_ms(1_000, at(7)), 1_000);

        // Changes of the members are no writes.
        age.note_write(50_000, at(8));
        age.note_write(0, at(8));
        assert_eq!(age.present_ms(u64::MAX, at(9)), 59_000);

        // The leader's clock is ahead.
        age.note_write(u64::MAX, at(9));
        assert_eq!(age.present_ms(60_000, at(10)), 60_000);
    }
}
