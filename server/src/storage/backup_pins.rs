//! Counts the memory that running backups keep alive, and ends those that keep too much.
//!
//! A backup shares its records with the live state, so a record costs memory only once a write has
//! replaced it. A record that several backups pin is counted for each of them.

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use crate::state::{ChangeSet, State, record_footprint};

/// The room that backups have even if the state is far above its capacity, bytes.
const MIN_ROOM_BYTES: u64 = 16 << 20;

/// The memory account of one backup.
#[derive(Debug)]
pub(super) struct BackupPin {
    /// The last log index in the backup.
    pub(super) index: u64,
    /// Memory for all that is not a key: request outcomes, locks, leases and recent changes.
    pub(super) fixed_bytes: u64,
    pub(super) replaced_bytes: u64,
    /// Memory for the live state and all its pinned versions together.
    pub(super) ceiling_bytes: u64,
    /// Cancelled when the backup has ended, or must end.
    pub(super) end: CancellationToken,
}

/// The backups that are running on this node, the oldest first.
#[derive(Debug, Default)]
pub(super) struct BackupPins(Mutex<Vec<BackupPin>>);

impl BackupPins {
    pub(super) fn add(&self, pin: BackupPin, live: &State) {
        self.0.lock().push(pin);
        self.charge(live, |_| 0);
    }

    /// Counts the pinned records that a batch has replaced or deleted.
    pub(super) fn count_changes(&self, sets: &[ChangeSet], live: &State) {
        self.charge(live, |index| {
            let changes = sets.iter().flat_map(|set| &set.changes);
            let replaced = changes.filter_map(|change| {
                let change = change.of_key()?;
                let pinned = change.previous.filter(|it| it.mod_revision <= index)?;
                Some(record_footprint(change.key, pinned))
            });
            replaced.sum()
        });
    }

    /// Counts all records as replaced, because a snapshot is being installed.
    pub(super) fn count_all(&self, live: &State) {
        self.charge(live, |_| live.footprint());
    }

    fn charge(&self, live: &State, bytes_at_index: impl Fn(u64) -> u64) {
        let mut pins = self.0.lock();
        pins.retain(|pin| !pin.end.is_cancelled());
        for pin in pins.iter_mut() {
            pin.replaced_bytes += bytes_at_index(pin.index);
        }
        while let Some(position) = next_to_end(&pins, live) {
            pins.remove(position).end.cancel();
        }
    }
}

/// Returns the backup that pins the most, if all together exceed their room.
fn next_to_end(pins: &[BackupPin], live: &State) -> Option<usize> {
    // The other half is for the old values of a Raft snapshot that is being written.
    let room = pins.last()?.ceiling_bytes.saturating_sub(live.footprint()) / 2;
    // One backup's fixed part is free, so that a quiet node always gives a backup.
    let fixed: u64 = pins.iter().skip(1).map(|pin| pin.fixed_bytes).sum();
    let replaced: u64 = pins.iter().map(|pin| pin.replaced_bytes).sum();
    if fixed + replaced <= room.max(MIN_ROOM_BYTES) {
        return None;
    }
    (0..pins.len())
        .rev()
        .max_by_key(|at| pins[*at].replaced_bytes)
}
