//! Tracks the free space of the data directory's file system, and admits or refuses writes.
//!
//! A failed log write stops the node (invariant 2), so the node refuses writes before the disk is
//! full. A *reserve* stays free for essential writes such as votes.
//!
//! ```text
//! free space ≥ reserve            ok     all writes are admitted
//!            ≥ half the reserve   low    replicated entries, but no client writes
//!            below                full   only in-flight entries, votes, a new leader's first entry
//! ```
//!
//! Admitted bytes count as used even before they are written. To return to a better state, free
//! space must exceed the threshold by a quarter. A check is one `statvfs` call.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use std::{fmt, io};

use conclave_base::runtime::clock;
use conclave_shared::api::cluster::{DiskState, DiskStatus};
use conclave_shared::limits;
use fs4::{FsStats, statvfs};
use parking_lot::Mutex;

/// The default reserve is the file system's size divided by this, within the byte limits below.
const RESERVE_DIVISOR: u64 = 16;
const MIN_RESERVE_BYTES: u64 = 8 << 20;
const MAX_RESERVE_BYTES: u64 = 128 << 20;
/// Below this multiple of the reserve, every admission checks the free space: another process could
/// fill the disk between two periodic checks.
const NEAR_RESERVE_FACTOR: u64 = 4;
/// Bytes that a follower still accepts each time its disk becomes full, for entries already in
/// flight. The log's allocated next file has room for them.
pub(super) const UNDER_WAY_BYTES: u64 = 2 << 20;
/// Time for which a file that did not fit counts as needed.
const REFUSAL_TIME: Duration = Duration::from_secs(60);
/// While writes are refused, a deletion that has freed nothing is followed by the next after this time.
const DELETION_RETRY_DELAY: Duration = Duration::from_secs(10);
/// Overhead of an entry, bytes.
const ENTRY_BYTES: u64 = 64;
/// The free space of a file system that reports no size, such as ramfs.
const UNLIMITED: u64 = u64::MAX;

pub(super) fn free_space(found: &FsStats) -> u64 {
    match found.total_space() {
        0 => UNLIMITED,
        _ => found.available_space(),
    }
}

/// The role in which a node writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriterRole {
    /// A leader, for clients or for itself.
    Leader,
    /// A follower, appending replicated entries.
    Follower,
}

/// Handle to the free-space state of one file system; clones share it.
#[derive(Debug, Clone, Default)]
pub struct DiskSpace(Option<Arc<SpaceInner>>);

struct SpaceInner {
    directory: PathBuf,
    reserve: u64,
    /// Bytes that were admitted but may not be on disk yet.
    admitted: AtomicU64,
    /// In-flight bytes accepted since the disk became full.
    under_way: AtomicU64,
    /// The size of the entries or the snapshot that the leader sent last, if they were refused; else 0.
    refused_from_leader: AtomicU64,
    seen: Mutex<SpaceSample>,
    /// When a file last did not fit, and the largest size in that series of refusals.
    refused: Mutex<Option<(Instant, u64)>>,
}

impl fmt::Debug for SpaceInner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DiskSpace")
            .field("directory", &self.directory)
            .field("reserve", &self.reserve)
            .finish_non_exhaustive()
    }
}

/// The result of the last check.
#[derive(Debug, Clone, Copy)]
struct SpaceSample {
    /// The size of the file system; 0 if it reports none.
    total: u64,
    free: u64,
    state: DiskState,
    /// When spare data was last deleted, and the free space before. `None` once more has been free.
    deleted_at: Option<(Instant, u64)>,
}

/// Bytes that count as used until the reservation is dropped.
#[derive(Debug)]
pub struct Reservation(Option<(Arc<SpaceInner>, u64)>);

impl Drop for Reservation {
    fn drop(&mut self) {
        if let Some((inner, bytes)) = &self.0 {
            inner.admitted.fetch_sub(*bytes, Ordering::AcqRel);
        }
    }
}

impl DiskSpace {
    /// Watches the file system of a directory. `reserve` is in bytes; the default is 1/16 of the
    /// file system, at least 8 and at most 128 MiB.
    ///
    /// # Errors
    ///
    /// `statvfs` fails.
    pub fn of(directory: &Path, reserve: Option<u64>) -> io::Result<Self> {
        let found = statvfs(directory)?;
        let total = found.total_space();
        let reserve = reserve.unwrap_or_else(|| {
            (total / RESERVE_DIVISOR).clamp(MIN_RESERVE_BYTES, MAX_RESERVE_BYTES)
        });
        let free = free_space(&found);
        let state = next(DiskState::Ok, free, reserve);
        Ok(Self(Some(Arc::new(SpaceInner {
            directory: directory.to_owned(),
            reserve,
            admitted: AtomicU64::new(0),
            under_way: AtomicU64::new(0),
            refused_from_leader: AtomicU64::new(0),
            refused: Mutex::default(),
            seen: Mutex::new(SpaceSample {
                total,
                free,
                state,
                deleted_at: None,
            }),
        }))))
    }

    /// Checks the free space now. Always `Ok` for an in-memory node.
    pub fn look(&self) -> DiskState {
        self.0
            .as_ref()
            .map_or(DiskState::Ok, |inner| inner.look().state)
    }

    /// Returns the file system's size at the last check, in bytes; 0 if it has none.
    #[must_use]
    pub fn total_bytes(&self) -> u64 {
        self.0.as_ref().map_or(0, |inner| inner.seen.lock().total)
    }

    /// Returns whether space is low enough to need frequent checks.
    #[must_use]
    pub fn is_near(&self) -> bool {
        self.0
            .as_ref()
            .is_some_and(|inner| inner.is_near(*inner.seen.lock()))
    }

    /// Returns the disk state: cached while much is free, otherwise checked now.
    #[must_use]
    pub fn state(&self) -> DiskState {
        self.0
            .as_ref()
            .map_or(DiskState::Ok, |inner| inner.now().state)
    }

    /// Returns the status for the API; `None` for an in-memory node.
    #[must_use]
    pub fn status(&self) -> Option<DiskStatus> {
        let inner = self.0.as_ref()?;
        let SpaceSample { free, state, .. } = inner.now();
        let (free_bytes, reserve_bytes) = match free {
            UNLIMITED => (0, 0),
            _ => (free, inner.reserve),
        };
        Some(DiskStatus {
            state,
            free_bytes,
            reserve_bytes,
        })
    }

    /// Reserves space for entries with `bytes` of payload; `None` if too little is free. The space
    /// counts as used until the reservation is dropped.
    #[must_use]
    pub fn admit(&self, entries: usize, bytes: usize, writer: WriterRole) -> Option<Reservation> {
        let Some(inner) = &self.0 else {
            return Some(Reservation(None));
        };
        let bytes = bytes as u64 + entries as u64 * ENTRY_BYTES;
        let state = inner.now().state;
        let admitted = inner.admitted.fetch_add(bytes, Ordering::AcqRel) + bytes;
        let admission = Reservation(Some((inner.clone(), bytes)));
        let leaves = |limit: u64| inner.seen.lock().free >= limit.saturating_add(admitted);
        let is_admitted = match (writer, state) {
            (WriterRole::Leader, DiskState::Ok) => leaves(inner.reserve),
            (WriterRole::Leader, _) => false,
            (WriterRole::Follower, DiskState::Ok | DiskState::Low) => leaves(inner.reserve / 2),
            (WriterRole::Follower, DiskState::Full) => inner.takes_under_way(bytes),
        };
        if writer == WriterRole::Follower {
            self.note_refused_from_leader(if is_admitted { 0 } else { bytes });
        }
        is_admitted.then_some(admission)
    }

    /// As [`Self::fits`], for a snapshot that the leader sends.
    #[must_use]
    pub fn fits_leaders_snapshot(&self, bytes: u64) -> bool {
        let fits = self.fits(bytes);
        self.note_refused_from_leader(if fits { 0 } else { bytes });
        fits
    }

    fn note_refused_from_leader(&self, bytes: u64) {
        if let Some(inner) = &self.0 {
            inner.refused_from_leader.store(bytes, Ordering::Release);
        }
    }

    /// Returns whether the disk is too full for a follower to catch up. That can be so in any state,
    /// because a follower refuses the entries or the snapshot that would make its disk `full`.
    #[must_use]
    pub(crate) fn blocks_replication(&self) -> bool {
        let Some(inner) = &self.0 else {
            return false;
        };
        let refused = inner.refused_from_leader.load(Ordering::Acquire);
        if refused == 0 {
            return inner.now().state == DiskState::Full;
        }

        // Space may have been freed since the refusal.
        let SpaceSample { free, state, .. } = inner.look();
        state == DiskState::Full || free < (inner.reserve / 2).saturating_add(refused)
    }

    /// Checks now whether a file of this size would leave half of the reserve free.
    #[must_use]
    pub fn fits(&self, bytes: u64) -> bool {
        self.0.as_ref().is_none_or(|inner| {
            let admitted = inner.admitted.load(Ordering::Acquire);
            let taken = bytes.saturating_add(admitted);
            let fits = inner.look().free >= (inner.reserve / 2).saturating_add(taken);
            if !fits {
                let largest = bytes.max(self.refused_bytes());
                *inner.refused.lock() = Some((clock::now(), largest));
            }
            fits
        })
    }

    /// Returns how many of `spare` bytes the caller must delete, so that writes go on after it has
    /// stored `incoming` bytes. That is 0 unless writes are about to be refused, and also if deleting
    /// them all would not help. Returns `None` if the incoming bytes cannot be stored at all.
    #[must_use]
    pub fn needed_of(&self, spare: u64, incoming: u64) -> Option<u64> {
        let Some(inner) = &self.0 else {
            return Some(0);
        };
        let seen = inner.look();
        let missing = |goal: u64| goal.saturating_add(incoming).saturating_sub(seen.free);
        let for_any_write = better(inner.reserve);
        let for_largest_write = for_any_write.saturating_add(limits::BODY_BYTES as u64);
        if missing(for_largest_write) == 0 && !self.blocks_replication() {
            return Some(0);
        }

        // A file system with snapshots frees deleted files late, or never.
        let is_futile = seen.deleted_at.is_some_and(|(at, _)| {
            seen.state == DiskState::Ok || clock::since(at) < DELETION_RETRY_DELAY
        });
        let spare = if is_futile { 0 } else { spare };

        let for_storing = if incoming > 0 {
            missing(inner.reserve / 2)
        } else {
            0
        };
        if for_storing > spare {
            return None;
        }

        // Without its next snapshot, a node cannot purge its log, or cannot catch up.
        let for_snapshot = for_any_write.saturating_add(self.refused_bytes());
        let goals = [for_any_write, for_largest_write, for_snapshot].map(missing);
        let reachable = goals.into_iter().filter(|bytes| *bytes <= spare);
        let needed = reachable.fold(for_storing, u64::max);
        if needed > 0 {
            inner.seen.lock().deleted_at = Some((clock::now(), seen.free));
        }
        Some(needed)
    }

    /// Returns the size of the largest file that has not fitted lately, or 0.
    #[must_use]
    pub fn refused_bytes(&self) -> u64 {
        let refused = self.0.as_ref().and_then(|inner| *inner.refused.lock());
        let recent = refused.filter(|(at, _)| clock::since(*at) < REFUSAL_TIME);
        recent.map_or(0, |(_, bytes)| bytes)
    }
}

impl SpaceInner {
    fn look(&self) -> SpaceSample {
        let found = statvfs(&self.directory);
        let mut seen = self.seen.lock();
        match found {
            Ok(found) => {
                seen.total = found.total_space();
                seen.free = free_space(&found);
                seen.state = next(seen.state, seen.free, self.reserve);
                let free = seen.free;
                seen.deleted_at.take_if(|(_, before)| free > *before);
                if seen.state != DiskState::Full {
                    self.under_way.store(0, Ordering::Release);
                }
            }
            // If the disk is broken, the next log write reports it.
            Err(error) => tracing::debug!(%error, "cannot read the free disk space"),
        }
        *seen
    }

    fn takes_under_way(&self, bytes: u64) -> bool {
        let taken = self.under_way.fetch_add(bytes, Ordering::AcqRel);
        taken.saturating_add(bytes) <= UNDER_WAY_BYTES
    }

    fn now(&self) -> SpaceSample {
        let seen = *self.seen.lock();
        match self.is_near(seen) {
            true => self.look(),
            false => seen,
        }
    }

    const fn is_near(&self, seen: SpaceSample) -> bool {
        seen.free < self.reserve.saturating_mul(NEAR_RESERVE_FACTOR)
    }
}

/// Returns the state for the given free space, with hysteresis near the thresholds.
const fn next(before: DiskState, free: u64, reserve: u64) -> DiskState {
    let half = reserve / 2;
    let (low_until, full_until) = match before {
        DiskState::Ok => (reserve, half),
        DiskState::Low => (better(reserve), half),
        DiskState::Full => (better(reserve), better(half)),
    };
    match free {
        _ if free < full_until => DiskState::Full,
        _ if free < low_until => DiskState::Low,
        _ => DiskState::Ok,
    }
}

const fn better(limit: u64) -> u64 {
    limit.saturating_add(limit / 4)
}

#[cfg(test)]
mod tests {
    use super::*;

    const RESERVE: u64 = 1_000;

    /// A fake file system with `free` bytes free, a value that is never refreshed.
    fn with(free: u64) -> DiskSpace {
        DiskSpace(Some(Arc::new(SpaceInner {
            // An invalid path: for a missing one, Windows reports the space of its drive.
            directory: PathBuf::from("\0"),
            refused: Mutex::default(),
            reserve: RESERVE,
            admitted: AtomicU64::new(0),
            under_way: AtomicU64::new(0),
            refused_from_leader: AtomicU64::new(0),
            seen: Mutex::new(SpaceSample {
                total: 0,
                free,
                state: next(DiskState::Ok, free, RESERVE),
                deleted_at: None,
            }),
        })))
    }

    #[test]
    fn a_state_gets_better_only_with_a_quarter_more_than_its_limit() {
        use DiskState::{Full, Low, Ok};
        let mut state = Ok;
        for (free, expected) in [
            (1_000, Ok),
            (999, Low),
            (1_249, Low),
            (1_250, Ok),
            (499, Full),
            (624, Full),
            (625, Low),
            (500, Low),
            (499, Full),
            (1_249, Low),
            (499, Full),
            (1_250, Ok),
        ] {
            state = next(state, free, RESERVE);
            assert_eq!(state, expected, "with {free} free");
        }
        assert_eq!(next(Ok, 0, 0), Ok, "with a reserve of 0 the state is ok");
    }

    #[test]
    fn spare_data_goes_only_if_and_as_far_as_that_lets_writes_go_on() {
        let ample = 1_250 + limits::BODY_BYTES as u64;
        for (free, spare, needed) in [
            (ample, u64::MAX, 0),
            (UNLIMITED, u64::MAX, 0),
            (ample - 7, u64::MAX, 7),
            (2_000, 100, 0),
            (250, u64::MAX, ample - 250),
            (250, 1_000, 1_000),
            (250, 999, 0),
        ] {
            assert_eq!(with(free).needed_of(spare, 0), Some(needed), "{free} free");
        }
        for (spare, needed) in [
            (u64::MAX, 1_250 + 2 * ample - 2_000),
            (ample, ample - 2_000),
        ] {
            let space = with(2_000);
            assert!(!space.fits(2 * ample));
            assert_eq!(space.needed_of(spare, 0), Some(needed));
            assert_eq!(space.needed_of(spare, 0), Some(0), "nothing became free");
        }
    }

    #[test]
    fn incoming_data_needs_room_beside_half_of_the_reserve() {
        assert_eq!(with(2_000).needed_of(0, 1_500), Some(0));
        assert_eq!(with(2_000).needed_of(99, 1_600), None);
        assert_eq!(with(2_000).needed_of(100, 1_600), Some(100));
        assert_eq!(with(2_000).needed_of(850, 1_600), Some(850));
    }

    #[test]
    fn a_leader_keeps_the_reserve_and_a_follower_half_of_it() {
        let admits = |free, writer| with(free).admit(1, 36, writer).is_some();
        for (free, leader, follower) in [
            (1_100, true, true),
            (1_099, false, true),
            (999, false, true),
            (600, false, true),
            (599, false, false),
            (500, false, false),
        ] {
            let admitted = (
                admits(free, WriterRole::Leader),
                admits(free, WriterRole::Follower),
            );
            assert_eq!(admitted, (leader, follower), "with {free} free");
        }
    }

    #[test]
    fn what_is_under_way_counts_as_taken_and_what_is_refused_does_not() {
        let space = with(1_300);
        let first = space.admit(1, 136, WriterRole::Leader);
        assert!(first.is_some());
        assert!(space.admit(1, 136, WriterRole::Leader).is_none());
        let second = space.admit(1, 36, WriterRole::Leader);
        assert!(second.is_some(), "a refused write reserves nothing");
        assert_eq!(space.refused_bytes(), 0);
        assert!(space.fits(500) && !space.fits(501));
        assert_eq!(space.refused_bytes(), 501);
        drop((first, second));
        assert!(space.admit(1, 236, WriterRole::Leader).is_some());
    }

    #[test]
    fn only_a_full_disk_or_a_refusal_of_the_leaders_data_blocks_replication() {
        assert!(with(499).blocks_replication());
        for free in [600, 2_000] {
            let space = with(free);
            assert!(!space.fits(5_000) && space.admit(1, 5_000, WriterRole::Leader).is_none());
            assert!(!space.blocks_replication(), "with {free} free");

            assert!(space.admit(1, 5_000, WriterRole::Follower).is_none());
            assert!(space.blocks_replication());
            assert!(space.admit(1, 1, WriterRole::Follower).is_some());
            assert!(!space.blocks_replication());

            assert!(!space.fits_leaders_snapshot(5_000));
            assert!(space.blocks_replication());
            space.0.as_ref().unwrap().seen.lock().free = 5_500;
            assert!(!space.blocks_replication(), "space was freed");
        }
    }

    #[test]
    fn a_full_follower_takes_what_was_under_way_and_no_more() {
        let space = with(0);
        let half = UNDER_WAY_BYTES as usize / 2;
        assert!(space.admit(0, half, WriterRole::Leader).is_none());
        assert!(space.admit(0, half, WriterRole::Follower).is_some());
        assert!(space.admit(0, half, WriterRole::Follower).is_some());
        assert!(space.admit(0, 1, WriterRole::Follower).is_none());
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn a_file_system_without_a_size_is_never_full() {
        for reserve in [None, Some(RESERVE)] {
            let space = DiskSpace::of(Path::new("/proc"), reserve).unwrap();
            assert_eq!(space.look(), DiskState::Ok);
            assert!(space.fits(1 << 40) && !space.is_near());
            assert!(space.admit(1, 1 << 20, WriterRole::Leader).is_some());
            let status = space.status().unwrap();
            assert_eq!((status.free_bytes, status.reserve_bytes), (0, 0));
        }
    }

    #[test]
    fn a_check_notices_that_the_file_system_has_grown() {
        let folder = tempfile::tempdir().unwrap();
        let space = DiskSpace::of(folder.path(), None).unwrap();
        let before = space.total_bytes() / 2;
        space.0.as_ref().unwrap().seen.lock().total = before;
        space.look();
        assert!(space.total_bytes() > before);
    }

    #[test]
    fn the_reserve_follows_from_the_file_system_and_a_node_without_files_needs_none() {
        let folder = tempfile::tempdir().unwrap();
        let status = DiskSpace::of(folder.path(), None)
            .unwrap()
            .status()
            .unwrap();
        assert!(
            (MIN_RESERVE_BYTES..=MAX_RESERVE_BYTES).contains(&status.reserve_bytes),
            "{status:?}"
        );
        let all = DiskSpace::of(folder.path(), Some(u64::MAX)).unwrap();
        assert_eq!(all.look(), DiskState::Full);
        assert!(!all.fits(0));
        let none = DiskSpace::default();
        assert!(none.status().is_none() && none.fits(u64::MAX));
        assert!(none.admit(1, usize::MAX, WriterRole::Leader).is_some());
    }
}
