//! How much the history may hold, by its limits and by the disk.

use conclave_base::util::disk_room::DiskRoom;
use conclave_state::Key;

use super::kept::KeptRoom;
use super::store::Store;
use super::{History, HistoryInner, Limits, PULL_BYTES};

/// The reach of references, and the room of the kept changes, are the history's room divided by this.
const SHARE_DIVISOR: u64 = 8;
/// A start reads all kept changes.
const MAX_KEPT_BYTES: u64 = 256 << 20;
const KEPT_SEGMENTS: u64 = 16;
/// The disk's reserve has room for these kept changes, and the largest value is among them.
const MIN_WRITABLE_BYTES: u64 = 3 * PULL_BYTES as u64;

/// Limits the revisions before the newest `revisions` to what the disk can spare.
pub(super) struct DiskLimit {
    pub(super) revisions: u64,
    pub(super) room: Box<dyn Fn() -> DiskRoom + Send + Sync>,
}

/// Takes the bytes of the history, and those that it is about to store. Returns how many it must delete
/// for writes to go on, or `None` if the new bytes cannot fit. May block.
pub(super) type SpaceForWrites = Box<dyn Fn(u64, u64) -> Option<u64> + Send + Sync>;

/// Returns the revision of the applied state, and the revision that wrote the key's record in it.
pub(super) type PresentRevisions = Box<dyn Fn(&Key) -> (u64, Option<u64>) + Send + Sync>;

impl Limits {
    pub(super) fn kept_segment_bytes(&self) -> u64 {
        (self.bytes / SHARE_DIVISOR).min(MAX_KEPT_BYTES) / KEPT_SEGMENTS
    }

    /// Returns how far references reach back at most, in bytes.
    pub(super) const fn longest_reach(&self) -> u64 {
        self.bytes / SHARE_DIVISOR
    }
}

impl History {
    /// Lets even the newest revisions go, as far as `needed_of` asks for the history's bytes. Later
    /// calls are ignored.
    pub fn yield_to_writes(
        &self,
        needed_of: impl Fn(u64, u64) -> Option<u64> + Send + Sync + 'static,
    ) {
        drop(self.0.space_for_writes.set(Box::new(needed_of)));
    }

    /// Keeps more than the newest `revisions` only while the disk can spare the space. `room` may
    /// block. Later calls are ignored.
    pub fn limit_by_disk(
        &self,
        revisions: u64,
        room: impl Fn() -> DiskRoom + Send + Sync + 'static,
    ) {
        let room = Box::new(room);
        drop(self.0.disk_limit.set(DiskLimit { revisions, room }));
    }

    /// Spends no room on keeping a change whose key has changed again. `present` returns the revision
    /// of the applied state, and that of the key's record. Later calls are ignored.
    pub fn compare_with_state(
        &self,
        present: impl Fn(&Key) -> (u64, Option<u64>) + Send + Sync + 'static,
    ) {
        drop(self.0.present.set(Box::new(present)));
    }
}

impl HistoryInner {
    /// Returns false if the state shows a later change of the key.
    pub(super) fn may_be_last(&self, key: &Key, revision: u64, is_put: bool) -> bool {
        match self.present.get().map(|present| present(key)) {
            Some((_, Some(written))) => written <= revision,
            // The state is behind while the log is replayed.
            Some((applied, None)) => !is_put || applied < revision,
            None => true,
        }
    }

    /// Returns an eighth of the history's present room, and what the disk can take. Blocks.
    fn share_of_room(&self, store: &Store) -> (u64, u64) {
        let Some(disk) = self.disk_limit.get().map(|it| (it.room)()) else {
            return (self.limits.longest_reach(), u64::MAX);
        };
        let size = store.segments.size();
        // The newest revisions may take more than the disk can spare.
        let room = self.limits.bytes.min(size.max(disk.affordable(size)));
        let writable = (disk.free.saturating_sub(disk.needed) / 2).max(MIN_WRITABLE_BYTES);
        (room / SHARE_DIVISOR, writable)
    }

    /// Returns how far references may reach back at present, in bytes. Blocks.
    pub(super) fn present_reach(&self, store: &Store) -> u64 {
        self.share_of_room(store).0
    }

    /// Blocks.
    pub(super) fn kept_room(&self, store: &Store) -> KeptRoom {
        let (share, writable) = self.share_of_room(store);
        let bytes = share.min(MAX_KEPT_BYTES);
        KeptRoom { bytes, writable }
    }
}
