//! Removes the oldest pages that exceed a limit.
//!
//! Trimming first raises the floor and deletes segments, which needs no free space. The index entries
//! of those pages are removed afterwards, and only while the disk has room: sled keeps failing after
//! one failed write.

use std::io;
use std::sync::atomic::Ordering;
use std::time::Duration;

use conclave_base::util::floor_file;

use super::index::Index;
use super::page::{self, PageRecord};
use super::store::Store;
use super::writer::PageWriter;
use super::{History, HistoryInner};

use conclave_base::util::disk_room::DiskRoom;

/// Maximum pages dropped in one step, and index entries removed: more than a write adds, but too few
/// to delay the next write.
const MAX_DROPPED_PAGES: usize = 4_096;
const MAX_REMOVED_ENTRIES: usize = 1_024;
/// A large revision waits 3 s for the space of deleted segments. After 5 s, waiting writes would disable
/// the history.
const MAX_FREEING_CHECKS: usize = 60;
const FREEING_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// When the history must be trimmed or indexed again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TrimBacklog {
    Nothing,
    /// Nothing now, but some revisions stay only while the disk has room for them.
    WhenDiskFills,
    Some,
}

/// Limits the revisions before the newest `revisions` to what the disk can spare.
pub(super) struct DiskLimit {
    revisions: u64,
    room: Box<dyn Fn() -> DiskRoom + Send + Sync>,
}

/// Takes the bytes of the history, and those that it is about to store. Returns how many it must delete
/// for writes to go on, or `None` if the new bytes cannot fit. May block.
pub(super) type SpaceForWrites = Box<dyn Fn(u64, u64) -> Option<u64> + Send + Sync>;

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

    /// Trims every change that is archived. Blocks.
    pub(crate) fn trim_all(&self) {
        let mut writer = self.0.writer.lock();
        // A failure has already been logged and has disabled history.
        drop(self.0.using(|store| {
            self.0.close_page(store, &mut writer)?;
            self.0.floor.fetch_max(self.0.taken(), Ordering::AcqRel);
            self.0.trim(store, &mut writer)
        }));
    }
}

impl HistoryInner {
    /// Continues trimming.
    pub(super) fn trim_more(&self) -> TrimBacklog {
        let mut writer = self.writer.lock();
        let done = self.using(|store| self.trim(store, &mut writer));
        done.unwrap_or(TrimBacklog::Nothing)
    }

    /// Trims without writing anything, for a disk that is full.
    pub(super) fn free_space(&self) {
        let mut writer = self.writer.lock();
        // A failure has already been logged and has disabled history.
        drop(self.using(|store| self.drop_pages(store, &mut writer)));
    }

    pub(super) fn trim(&self, store: &Store, writer: &mut PageWriter) -> io::Result<TrimBacklog> {
        let backlog = self.drop_pages(store, writer)?;
        let floor = self.floor();
        if let Some(path) = &self.path
            && writer.recorded_floor != floor
            && floor_file::write(path, floor).is_ok()
        {
            writer.recorded_floor = floor;
        }
        if writer.cleaned_floor != Some(floor) {
            store.trim_runs(floor)?;
            // Every later time still resolves to the newest change, although that is trimmed.
            if writer.second > 0 && writer.newest_in_second == floor {
                let name = page::time_name(writer.second);
                store.index.insert(&name, &floor.to_be_bytes())?;
            }
            if !clean_index(&store.index, floor)? {
                return Ok(TrimBacklog::Some);
            }
            writer.cleaned_floor = Some(floor);
        }
        Ok(backlog)
    }

    /// Deletes the oldest segments that writes need the space of. Returns false if `incoming` bytes
    /// do not fit even then.
    pub(super) fn make_room(
        &self,
        store: &Store,
        writer: &mut PageWriter,
        incoming: u64,
    ) -> io::Result<bool> {
        let (segments, Some(needed_of)) = (&store.segments, self.space_for_writes.get()) else {
            return Ok(true);
        };
        let needed = match needed_of(segments.size(), incoming) {
            Some(0) => return Ok(true),
            Some(needed) => needed,
            None => return Ok(false),
        };
        let first_kept = segments.first_after_freeing(needed);
        while let Some(front) = writer.front.filter(|it| it.position.segment < first_kept) {
            self.floor.fetch_max(front.header.last, Ordering::AcqRel);
            writer.front = page::next(&store.index, front.first)?;
        }
        segments.remove_before(first_kept.min(segments.end().segment))?;

        // One large revision can fill the disk with the segment that is being appended to.
        if first_kept == u64::MAX {
            segments.begin_next()?;
            segments.remove_before(segments.end().segment)?;
        }
        if !std::mem::replace(&mut writer.has_yielded, true) {
            tracing::warn!(
                "the disk is nearly full, so this node deletes its oldest history, and undo reaches \
                 back less far: free some space, or enlarge the disk"
            );
        }
        self.note_oldest_time(store, writer)?;

        // A file that is still open, or a file system with snapshots, gives its space back late or never.
        for _ in 0..MAX_FREEING_CHECKS {
            if needed_of(0, incoming).is_some() {
                return Ok(true);
            }
            std::thread::sleep(FREEING_CHECK_INTERVAL);
        }
        Ok(false)
    }

    /// Drops the oldest pages while they exceed a limit or precede a gap, and deletes their segments.
    pub(super) fn drop_pages(
        &self,
        store: &Store,
        writer: &mut PageWriter,
    ) -> io::Result<TrimBacklog> {
        self.make_room(store, writer, 0)?;
        let too_old = writer.age_clock.cutoff_ms(self.limits.age);
        let disk_limit = self.disk_limit.get();
        let disk_limit = disk_limit.filter(|it| writer.kept().revisions > it.revisions);
        // A size that cannot be read now, as without a free descriptor, is read in the next step.
        let excess = disk_limit.and_then(|it| Some((it.room)().excess(store.size().ok()?)));
        let by_size = store.segments.first_after_freeing(excess.unwrap_or(0));
        let first_affordable = match writer.front.zip(disk_limit) {
            // Dropping a part of a segment would free nothing.
            Some((front, limit)) if front.position.segment < by_size => {
                let needed = first_of_newest(&store.index, writer, front, limit.revisions)?;
                by_size.min(needed.position.segment)
            }
            _ => 0,
        };

        let mut dropped = 0;
        while let Some(front) = writer.front.filter(|_| dropped < MAX_DROPPED_PAGES) {
            let (kept, header) = (writer.kept(), &front.header);
            let newer_revisions = kept.revisions - u64::from(header.sets);
            let is_needless = header.last <= self.floor()
                || newer_revisions >= self.limits.revisions
                || front.position.segment < first_affordable
                || kept.bytes > self.limits.bytes
                || header.wall_ms < too_old;
            if !is_needless {
                break;
            }
            self.floor.fetch_max(header.last, Ordering::AcqRel);
            writer.front = page::next(&store.index, front.first)?;
            dropped += 1;
        }
        let first_needed = writer.front.map_or(store.segments.end(), |it| it.position);
        store.segments.remove_before(first_needed.segment)?;
        if dropped > 0 || self.oldest_wall_ms.load(Ordering::Relaxed) == 0 {
            self.note_oldest_time(store, writer)?;
        }

        Ok(match disk_limit {
            _ if dropped == MAX_DROPPED_PAGES => TrimBacklog::Some,
            Some(_) => TrimBacklog::WhenDiskFills,
            None => TrimBacklog::Nothing,
        })
    }

    fn note_oldest_time(&self, store: &Store, writer: &PageWriter) -> io::Result<()> {
        let mut oldest = writer.front;
        // Changes before the first command have no time.
        while let Some(timeless) = oldest.filter(|page| page.header.wall_ms == 0) {
            oldest = page::next(&store.index, timeless.first)?;
        }
        let stored = oldest.map(|page| page.first_wall_ms(store)).transpose()?;
        let oldest = stored.or_else(|| self.first_open_wall_ms());
        self.oldest_wall_ms
            .store(oldest.unwrap_or(0), Ordering::Relaxed);
        Ok(())
    }
}

/// Returns the last stored page from which on the history has `revisions`. `front` must be such a page.
fn first_of_newest(
    index: &Index,
    writer: &PageWriter,
    front: PageRecord,
    revisions: u64,
) -> io::Result<PageRecord> {
    let total = writer.header.through().revisions;
    let has_enough = |page: &PageRecord| page.header.before.revisions + revisions <= total;
    let (mut found, mut low, mut high) = (front, front.first, writer.header.last);
    while low < high {
        let middle = low + (high - low).div_ceil(2);
        match page::at_or_below(index, middle)?.filter(has_enough) {
            Some(page) => (found, low) = (page, middle),
            None => high = middle - 1,
        }
    }
    Ok(found)
}

/// Removes some index entries that no reader needs. Returns true if none is left.
fn clean_index(index: &Index, floor: u64) -> io::Result<bool> {
    for _ in 0..MAX_REMOVED_ENTRIES {
        match needless_entry(index, floor)? {
            Some(name) => index.remove(&name)?,
            None => return Ok(true),
        }
    }
    Ok(false)
}

fn needless_entry(index: &Index, floor: u64) -> io::Result<Option<Vec<u8>>> {
    if let Some(oldest) = page::next(index, 0)?.filter(|it| it.header.last <= floor) {
        return Ok(Some(page::page_name(oldest.first).to_vec()));
    }
    // The state at the floor can still be read, so its time stays.
    if let Some((name, revision)) = index.first(&page::time_name(0), &page::time_name(u64::MAX))?
        && page::number(&revision, 0)? < floor
    {
        return Ok(Some(name));
    }
    let (from, to) = page::FORMAT_2_ENDS;
    Ok(index.first(from, to)?.map(|(name, _)| name))
}
