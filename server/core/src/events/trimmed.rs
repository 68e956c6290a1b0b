//! Hides from new readers what the archive has trimmed, and what is above the age limit. The ring
//! keeps those changes for the streams that are already open.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use conclave_base::runtime::clock;

use super::{Events, MissingChanges, Tail};

/// A client that has just listed can follow from that revision for this long, even with the
/// smallest history.
pub(super) const FLOOR_DELAY: Duration = Duration::from_secs(3);

/// The archive's floor, delayed by [`FLOOR_DELAY`].
#[derive(Debug, Default)]
pub(super) struct DelayedFloor {
    floor: u64,
    /// Higher floors, with the times from which they count, oldest first.
    pending: VecDeque<(Instant, u64)>,
}

impl DelayedFloor {
    pub(super) fn raise(&mut self, floor: u64, now: Instant) {
        let present = self.at(now);
        if floor > self.pending.back().map_or(present, |(_, last)| *last) {
            self.pending.push_back((now + FLOOR_DELAY, floor));
        }
    }

    fn at(&mut self, now: Instant) -> u64 {
        while let Some(&(_, floor)) = self.pending.front().filter(|(due, _)| *due <= now) {
            self.floor = self.floor.max(floor);
            self.pending.pop_front();
        }
        self.floor
    }
}

impl Events {
    /// Hides the changes that were trimmed before this process started.
    pub(crate) fn set_trimmed(&self, floor: u64) {
        self.0.trimmed.lock().floor = floor;
    }

    /// Returns the last revision that is hidden.
    pub(super) fn trimmed(&self) -> u64 {
        let floor = self.0.trimmed.lock().at(clock::now());
        let floor = floor.max(self.expired()).max(self.erased());
        // The archive is ahead of the ring while the log is replayed.
        floor.min(self.0.ring.read().last())
    }

    /// Returns whether the changes after a revision are in memory, trimmed or not, and not erased.
    #[must_use]
    pub(crate) fn is_in_ring(&self, after: u64) -> bool {
        self.0.ring.read().floor().max(self.erased()) <= after
    }

    /// Checks that a new reader may have the changes after a revision.
    ///
    /// # Errors
    ///
    /// Some of them are hidden.
    pub(crate) fn check_not_trimmed(&self, after: u64) -> Result<(), MissingChanges> {
        if after < self.trimmed() {
            return Err(self.gone());
        }
        Ok(())
    }

    /// As [`Self::tail`], without any hidden change. Raft's snapshots keep those that are young
    /// enough, for the open streams of a follower that installs one.
    #[must_use]
    pub(crate) fn backup_tail(&self) -> Tail {
        let trimmed = self.trimmed();
        let mut tail = self.tail();
        tail.floor = tail.floor.max(trimmed);
        tail.entries.retain(|entry| entry.revision() > trimmed);
        tail
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_floor_counts_after_its_own_delay() {
        let start = clock::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut floor = DelayedFloor::default();
        floor.raise(10, at(0));
        floor.raise(10, at(1));
        floor.raise(20, at(2));
        assert_eq!([2, 3, 4, 5].map(|it| floor.at(at(it))), [0, 10, 10, 20]);
    }
}
