//! Removes the oldest pages that exceed a limit.
//!
//! Trimming first shows a page to the kept changes, raises the floor, and deletes segments. That needs no
//! free space: without any, no change is kept. The index entries of those pages are removed afterwards,
//! and only while the disk has room: sled keeps failing after one failed write.

use std::io;
use std::sync::atomic::Ordering;
use std::time::Duration;

use conclave_base::runtime::clock;
use conclave_base::util::floor_file;

use super::index::Index;
use super::kept::KeptRoom;
use super::page::{self, PageHeader, PageRecord, damaged};
use super::references::first_needed;
use super::store::Store;
use super::stored::StoredSet;
use super::writer::PageWriter;
use super::{History, HistoryInner};

/// Maximum pages dropped in one step, and index entries removed: more than a write adds, but too few
/// to delay the next write.
const MAX_DROPPED_PAGES: usize = 4_096;
const MAX_REMOVED_ENTRIES: usize = 1_024;
/// Size of the pages after which a step ends, in bytes. Each is read for the kept changes.
const MAX_DROPPED_BYTES: u64 = 32 << 20;
/// A step that cannot end early gives up the kept changes after this time. Otherwise waiting writes could
/// disable the whole history.
const LONGEST_STEP: Duration = Duration::from_secs(4);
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

impl History {
    /// Trims every change that is archived, and keeps none. Blocks.
    pub(crate) fn trim_all(&self) {
        let mut writer = self.0.writer.lock();
        // A failure has already been logged and has disabled history.
        drop(self.0.using(|store| {
            let taken = self.0.taken();
            store.kept.lock().clear(taken)?;
            self.0.start_over(store, &mut writer, taken)?;
            // Otherwise a start could trim the pages again, and keep their changes.
            store.index.sync()?;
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
        drop(self.using(|store| {
            let mut kept = store.kept.lock();
            if kept.size() > 0 {
                kept.clear(0)?;
            }
            drop(kept);
            self.drop_pages(store, &mut writer, Some(KeptRoom::NONE))
        }));
    }

    pub(super) fn trim(&self, store: &Store, writer: &mut PageWriter) -> io::Result<TrimBacklog> {
        let backlog = self.drop_pages(store, writer, None)?;
        let floor = self.floor();
        if let Some(path) = &self.path
            && writer.recorded_floor != floor
            && floor_file::write(path, floor).is_ok()
        {
            writer.recorded_floor = floor;
        }
        let needless = floor.min(store.kept.lock().synced());
        if writer.cleaned != Some((floor, needless)) {
            store.trim_runs(floor)?;
            // Every later time still resolves to the newest change, although that is trimmed.
            if writer.second > 0 && writer.newest_in_second == floor {
                let name = page::time_name(writer.second);
                store.index.insert(&name, &floor.to_be_bytes())?;
            }
            if !clean_index(&store.index, needless)? {
                return Ok(TrimBacklog::Some);
            }
            writer.pins.retain(|_, last| *last > needless);
            writer.cleaned = Some((floor, needless));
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
        mut room: Option<KeptRoom>,
    ) -> io::Result<bool> {
        let (segments, Some(needed_of)) = (&store.segments, self.space_for_writes.get()) else {
            return Ok(true);
        };
        let size = segments.size() + store.kept.lock().size();
        let needed = match needed_of(size, incoming) {
            Some(0) => return Ok(true),
            Some(needed) => needed,
            None => return Ok(false),
        };
        let first_kept = segments.first_after_freeing(needed);
        if needed > segments.size() {
            store.kept.lock().clear(0)?;
            room = Some(KeptRoom::NONE);
        }
        self.drop_upto_segment(store, writer, first_kept, &mut room)?;
        store.remove_before(first_kept.min(segments.end().segment))?;

        // One large revision can fill the disk with the segment that is being appended to.
        if first_kept == u64::MAX {
            segments.begin_next()?;
            store.remove_before(segments.end().segment)?;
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
    /// Without a `room` for kept changes, it is measured.
    pub(super) fn drop_pages(
        &self,
        store: &Store,
        writer: &mut PageWriter,
        mut room: Option<KeptRoom>,
    ) -> io::Result<TrimBacklog> {
        self.make_room(store, writer, 0, room)?;
        let too_old = writer.age_clock.cutoff_ms(self.limits.age);
        let disk_limit = self.disk_limit.get();
        let disk_limit = disk_limit.filter(|it| writer.retained().revisions > it.revisions);
        // A size that cannot be read now, as without a free descriptor, is read in the next step.
        let excess = disk_limit.and_then(|it| Some((it.room)().excess(store.size().ok()?)));
        let by_size = store.segments.first_after_freeing(excess.unwrap_or(0));
        let first_affordable = match writer.front.zip(disk_limit) {
            // Dropping a part of a segment would free nothing.
            Some((front, limit)) if first_needed(&writer.pins, &front) < by_size => {
                let needed = first_of_newest(&store.index, writer, front, limit.revisions)?;
                by_size.min(first_needed(&writer.pins, &needed))
            }
            _ => 0,
        };

        // What this step adds to the kept changes counts in the next one, after their compaction.
        // Files from a run with a higher limit must not displace all pages.
        let kept_bytes = store.kept.lock().size().min(self.limits.bytes / 2);
        let (mut dropped, mut dropped_bytes, mut has_backlog) = (0, 0, false);
        while let Some(front) = writer.front {
            let (retained, header) = (writer.retained(), &front.header);
            let first_segment = first_needed(&writer.pins, &front);
            let pinned = store
                .segments
                .size_between(first_segment, front.position.segment);
            // The rest of the pinned segments is within the one segment that the disk usage adds.
            let counted = header.bytes.saturating_sub(u64::from(header.body));
            let beside = pinned
                .saturating_sub(counted)
                .min(self.limits.longest_reach())
                + kept_bytes;
            let is_needless = header.last <= self.floor()
                || retained.revisions - u64::from(header.sets) >= self.limits.revisions
                || first_segment < first_affordable
                || retained.bytes + beside > self.limits.bytes
                || header.wall_ms < too_old;
            has_backlog = dropped == MAX_DROPPED_PAGES || dropped_bytes >= MAX_DROPPED_BYTES;
            if !is_needless || has_backlog {
                break;
            }
            if header.wall_ms < too_old && header.last > store.kept.lock().upto() {
                store.kept.lock().clear(header.last)?;
            }
            dropped_bytes += self.drop_front(store, writer, front, &mut room)?;
            dropped += 1;
        }
        let mut kept = store.kept.lock();
        kept.attempt(0, |kept| kept.finish(too_old, || self.kept_room(store)))?;
        drop(kept);
        let first_segment = writer.front.map(|it| first_needed(&writer.pins, &it));
        store.remove_before(first_segment.unwrap_or(store.segments.end().segment))?;
        if dropped > 0 || self.oldest_wall_ms.load(Ordering::Relaxed) == 0 {
            self.note_oldest_time(store, writer)?;
        }

        Ok(match disk_limit {
            _ if has_backlog => TrimBacklog::Some,
            Some(_) => TrimBacklog::WhenDiskFills,
            None => TrimBacklog::Nothing,
        })
    }

    /// Drops all pages that need a segment before `end`, in one step.
    pub(super) fn drop_upto_segment(
        &self,
        store: &Store,
        writer: &mut PageWriter,
        end: u64,
        room: &mut Option<KeptRoom>,
    ) -> io::Result<()> {
        let (began, mut bytes) = (clock::now(), 0);
        while let Some(front) = writer
            .front
            .filter(|it| first_needed(&writer.pins, it) < end)
        {
            if bytes > MAX_DROPPED_BYTES && clock::since(began) > LONGEST_STEP {
                *room = Some(KeptRoom::NONE);
            }
            bytes += self.drop_front(store, writer, front, room)?;
        }
        Ok(())
    }

    /// Raises the floor past the oldest page. Returns the number of bytes that were read for that.
    fn drop_front(
        &self,
        store: &Store,
        writer: &mut PageWriter,
        front: PageRecord,
        room: &mut Option<KeptRoom>,
    ) -> io::Result<u64> {
        let mut bytes = 0;
        let sets = || {
            bytes = u64::from(front.header.body);
            Ok(front.read(store)?.map(|page| page.sets))
        };
        self.show_to_kept(store, &front.header, sets, room)?;
        self.floor.fetch_max(front.header.last, Ordering::AcqRel);
        writer.front = page::next(&store.index, front.first)?;
        Ok(bytes)
    }

    /// Shows the sets of a page to the kept changes, unless they have seen it.
    pub(super) fn show_to_kept(
        &self,
        store: &Store,
        page: &PageHeader,
        sets: impl FnOnce() -> io::Result<Option<Vec<StoredSet>>>,
        room: &mut Option<KeptRoom>,
    ) -> io::Result<()> {
        let mut kept = store.kept.lock();
        if page.last <= kept.upto() {
            return Ok(());
        }
        let room = room.get_or_insert_with(|| self.kept_room(store));
        if room.bytes == 0 {
            return kept.clear(page.last);
        }
        if page.after > kept.upto() {
            kept.clear(page.after)?;
        }
        kept.attempt(page.last, |kept| {
            let sets = sets()?.ok_or_else(|| damaged("a page is missing"))?;
            let (seen, began) = (kept.upto(), clock::now());
            // One page can refer to a gigabyte of records.
            let may_be_last = |key: &_, at, is_put| {
                self.may_be_last(key, at, is_put) && clock::since(began) < LONGEST_STEP
            };
            for set in sets.into_iter().filter(|set| set.head.revision > seen) {
                kept.see(set, &store.segments, room, may_be_last)?;
            }
            kept.advance(page.last)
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
