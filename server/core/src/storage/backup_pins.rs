//! Counts the memory that running backups keep alive, and ends those that keep too much.
//!
//! A backup shares its records with the live state, so a record costs memory only once a write has
//! replaced it. A record that several backups pin is counted for each of them.

use conclave_state::{Change, ChangeSet, KeyChange, State, StateView, record_footprint};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

/// The room that backups have even if the state is far above its capacity, bytes.
const MIN_ROOM_BYTES: u64 = 16 << 20;

/// A change also copies a leaf of the tree of keys, until a backup has a whole tree to itself.
const LEAF_BYTES: u64 = 700;
const TREE_BYTES_PER_KEY: u64 = 80;

/// The memory account of one backup.
#[derive(Debug)]
struct BackupPin {
    /// The last log index in the backup.
    index: u64,
    /// Memory of the request outcomes and recent changes, which have fixed limits.
    copied_bytes: u64,
    replaced_bytes: u64,
    shared_tree_bytes: u64,
    /// Memory for the live state and all its pinned versions together.
    ceiling_bytes: u64,
    end: CancellationToken,
}

impl BackupPin {
    fn count(&mut self, change: KeyChange<'_>) {
        let bytes = match change.previous {
            Some(record) if record.mod_revision > self.index => return,
            Some(record) => record_footprint(change.key, record),
            None => 0,
        };
        let leaf = LEAF_BYTES.min(self.shared_tree_bytes);
        self.shared_tree_bytes -= leaf;
        self.replaced_bytes += bytes + leaf;
    }
}

/// The backups that are running on this node, the oldest first.
#[derive(Debug, Default)]
pub(super) struct BackupPins(Mutex<Vec<BackupPin>>);

impl BackupPins {
    /// Opens an account. The token is cancelled when the backup must end; the backup cancels it when
    /// it has ended.
    pub(super) fn add(
        &self,
        live: &StateView,
        copied_bytes: u64,
        ceiling_bytes: u64,
    ) -> CancellationToken {
        let (state, end) = (&live.state, CancellationToken::new());
        let mut pins = self.0.lock();
        pins.retain(|pin| !pin.end.is_cancelled());
        // Renewals replace locks and leases without a change. One backup must always be possible.
        let renewed = if pins.is_empty() {
            0
        } else {
            state.lock_footprint() + state.lease_footprint()
        };
        pins.push(BackupPin {
            index: live.applied_index,
            copied_bytes,
            replaced_bytes: renewed,
            shared_tree_bytes: state.len() as u64 * TREE_BYTES_PER_KEY,
            ceiling_bytes,
            end: end.clone(),
        });
        end
    }

    /// Counts the pinned records that a batch has replaced or deleted.
    pub(super) fn count_changes(&self, sets: &[ChangeSet], live: &State) {
        self.charge(live, |pin| {
            let changes = sets.iter().flat_map(|set| &set.changes);
            changes
                .filter_map(Change::of_key)
                .for_each(|it| pin.count(it));
        });
    }

    /// Counts all records as replaced, because a snapshot is being installed.
    pub(super) fn count_all(&self, live: &State) {
        self.charge(live, |pin| pin.replaced_bytes += live.footprint());
    }

    fn charge(&self, live: &State, count: impl Fn(&mut BackupPin)) {
        let mut pins = self.0.lock();
        pins.retain(|pin| !pin.end.is_cancelled());
        pins.iter_mut().for_each(count);
        while let Some(position) = next_to_end(&pins, live) {
            pins.remove(position).end.cancel();
        }
    }
}

/// Returns the backup that pins the most, if all together exceed their room.
fn next_to_end(pins: &[BackupPin], live: &State) -> Option<usize> {
    // The other half is for the old values of a Raft snapshot that is being written.
    let room = pins.last()?.ceiling_bytes.saturating_sub(live.footprint()) / 2;
    let copied: u64 = pins.iter().map(|pin| pin.copied_bytes).sum();
    let replaced: u64 = pins.iter().map(|pin| pin.replaced_bytes).sum();
    if replaced <= room.saturating_sub(copied).max(MIN_ROOM_BYTES) {
        return None;
    }
    (0..pins.len()).max_by_key(|at| pins[*at].replaced_bytes)
}
