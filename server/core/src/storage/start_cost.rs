//! Estimates the work of the next start, in units of loading one small key from a snapshot.

use conclave_state::{ChangeSet, Requests, State};

/// The work of a start without data.
const EMPTY_START_WORK: u64 = 10_000;
/// The work of replaying an entry, and of each of its changes.
const REPLAY_WORK: u64 = 4;
const BYTES_PER_UNIT: u64 = 2 << 10;
/// A replay that takes no longer than that of 60,000 small puts is not worth a snapshot.
const SHORT_REPLAY_WORK: u64 = 60_000 * 2 * REPLAY_WORK;

/// Totals of what this process has applied.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct AppliedTotals {
    entries: u64,
    pub(super) bytes: u64,
    pub(super) changes: u64,
}

impl AppliedTotals {
    pub(super) fn add(&mut self, entries: usize, bytes: usize, sets: &[ChangeSet]) {
        self.entries += entries as u64;
        self.bytes += bytes as u64;
        self.changes += sets.iter().map(|set| set.changes.len() as u64).sum::<u64>();
    }
}

/// A state from which a snapshot was taken, or could be.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct StartPoint {
    /// The work of replaying all that this process had applied.
    replay: u64,
    /// The work of loading the snapshot.
    load: u64,
}

impl StartPoint {
    pub(super) fn of(state: &State, requests: &Requests, applied: AppliedTotals) -> Self {
        let records = state.len() + state.leases().len() + state.locks().len() + requests.len() / 4;
        Self {
            // The log's bytes are read twice: to verify them, and to apply them.
            replay: REPLAY_WORK * (applied.entries + applied.changes)
                + 2 * applied.bytes / BYTES_PER_UNIT,
            load: records as u64 + state.bytes() / BYTES_PER_UNIT,
        }
    }

    /// Returns true if the replay from `earlier` to this point is long, also beside loading this point.
    pub(super) fn has_long_replay_from(self, earlier: Self) -> bool {
        self.replay.saturating_sub(earlier.replay) > SHORT_REPLAY_WORK.max(2 * self.load)
    }

    /// Returns true if a start from this point takes at most half as long as one from `earlier`.
    pub(super) const fn halves_start_from(self, earlier: Self) -> bool {
        EMPTY_START_WORK + earlier.load + self.replay.saturating_sub(earlier.replay)
            >= 2 * (EMPTY_START_WORK + self.load)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replay_is_long_by_its_changes_and_hardly_by_its_bytes() {
        let is_long = |puts: u64, value_bytes: u64, load| {
            let applied = AppliedTotals {
                entries: puts,
                bytes: puts * value_bytes,
                changes: puts,
            };
            let point = StartPoint::of(&State::default(), &Requests::default(), applied);
            StartPoint { load, ..point }.has_long_replay_from(StartPoint::default())
        };
        assert!(!is_long(55_000, 300, 10_000));
        assert!(is_long(60_000, 300, 10_000));
        assert!(!is_long(4_000, 64 << 10, 10_000));
        assert!(!is_long(200_000, 300, 1_000_000), "a large state");
        assert!(is_long(250_000, 300, 1_000_000));
    }
}
