//! Packs changes from the ring into pages, and stores them.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use conclave_base::runtime::clock;
use conclave_state::ChangeSet;

use super::index::Index;
use super::kept::KeptChanges;
use super::names::POSTING_BYTES;
use super::page::{self, PageHeader, PageRecord, Totals};
use super::references::{PageEncoder, ReferenceReach, ReferenceTargets, SegmentPins};
use super::store::Store;
use super::stored::{StoredSet, encoded_bytes};
use super::trim::TrimBacklog;
use super::{HistoryInner, PULL_BYTES};
use crate::events::{AgeClock, RingEntry};

/// State that only the writing task uses.
#[derive(Debug, Default)]
pub(super) struct PageWriter {
    /// The size of the open page's change sets without references.
    pub(super) open_bytes: usize,
    /// The buffer in which a page is encoded.
    pub(super) body: Vec<u8>,
    pub(super) targets: ReferenceTargets,
    pub(super) pins: SegmentPins,
    /// The segment at whose start the reach of references was measured, and that reach in bytes.
    pub(super) reach: Option<(u64, u64)>,
    /// The open page's header, updated as change sets are added.
    pub(super) header: PageHeader,
    /// First revision of the open page; `None` while it is empty.
    pub(super) first: Option<u64>,
    /// The oldest page that is stored.
    pub(super) front: Option<PageRecord>,
    /// The last second in the time index. `newest_in_second` is its newest revision, which is
    /// indexed only when a later second begins.
    pub(super) second: u64,
    pub(super) newest_in_second: u64,
    pub(super) age_clock: AgeClock,
    /// The floor that `floor_file` holds.
    pub(super) recorded_floor: u64,
    /// The floor at the last cleaning of the index, and the revision up to which that was cleaned.
    pub(super) cleaned: Option<(u64, u64)>,
    /// The last erased revision after which a new segment is known to begin.
    pub(super) separated: u64,
    /// This process has deleted history to make room for writes, and has logged that.
    pub(super) has_yielded: bool,
}

impl PageWriter {
    /// Returns a writer whose first page starts after revision `after`.
    pub(super) fn starting_at(after: u64, before: Totals) -> Self {
        Self {
            header: empty_page(after, before),
            ..Self::default()
        }
    }

    fn count(&mut self, set: &ChangeSet, body: usize) {
        self.open_bytes += body;
        let header = &mut self.header;
        header.ends += page::ends(set).count() as u32;
        header.sets += 1;
        let postings = set.changes.iter().map(|it| it.name().len() + POSTING_BYTES);
        header.bytes += (body + postings.sum::<usize>()) as u64;
        header.last = set.revision;
        header.wall_ms = header.wall_ms.max(set.wall_time_ms);
        self.age_clock.note_write(set.wall_time_ms, clock::now());
        self.first.get_or_insert(set.revision);
    }

    /// Returns the retained totals, including the open page.
    pub(super) fn retained(&self) -> Totals {
        let now = self.header.through();
        let front = self.front.map_or(self.header.before, |it| it.header.before);
        Totals {
            revisions: now.revisions - front.revisions,
            bytes: now.bytes - front.bytes,
        }
    }

    /// Indexes the newest revision of each second. Idempotent.
    ///
    /// # Errors
    ///
    /// The store fails.
    pub(super) fn index<'a>(
        &mut self,
        index: &Index,
        sets: impl Iterator<Item = &'a ChangeSet>,
    ) -> io::Result<()> {
        let mut newest: Option<(u64, u64)> = None;
        for set in sets {
            // Changes before the first command have no timestamp.
            if set.wall_time_ms == 0 {
                continue;
            }
            let second = set.wall_time_ms / 1000;
            if let Some((before, revision)) = newest.filter(|(before, _)| *before != second) {
                self.note_time(index, before, revision)?;
            }
            newest = Some((second, set.revision));
        }
        match newest {
            Some((second, revision)) => self.note_time(index, second, revision),
            None => Ok(()),
        }
    }

    fn note_time(&mut self, index: &Index, second: u64, revision: u64) -> io::Result<()> {
        let before = std::mem::replace(&mut self.newest_in_second, revision);
        if second == self.second {
            return Ok(());
        }
        if second > self.second && self.second > 0 {
            index.insert(&page::time_name(self.second), &before.to_be_bytes())?;
        }
        while second < self.second {
            // The clock went backwards: this revision is now also the newest one for every later
            // second in the index.
            index.remove(&page::time_name(self.second))?;
            let earlier = index.last(&page::time_name(0), &page::time_name(self.second))?;
            let earlier = earlier
                .map(|(name, _)| page::number(&name, 1))
                .transpose()?;
            self.second = earlier.unwrap_or(0);
        }
        self.second = second;
        index.insert(&page::time_name(second), &revision.to_be_bytes())
    }
}

fn empty_page(after: u64, before: Totals) -> PageHeader {
    PageHeader {
        after,
        last: after,
        before,
        ..PageHeader::default()
    }
}

impl HistoryInner {
    /// Archives entries from the ring, which has every change after `floor`.
    pub(super) fn take(&self, floor: u64, entries: &[Arc<RingEntry>]) -> TrimBacklog {
        let mut writer = self.writer.lock();
        let done = self.using(|store| {
            if floor > self.taken.load(Ordering::Acquire) {
                self.start_over(store, &mut writer, floor)?;
            }
            for entry in entries {
                if entry.revision() > self.taken.load(Ordering::Acquire) {
                    self.pack(store, &mut writer, entry)?;
                }
            }
            self.trim(store, &mut writer)
        });
        // A failure has already been logged and has disabled history.
        done.unwrap_or(TrimBacklog::Nothing)
    }

    /// Repeats the trimming that a crash has undone, as far as `floor_file` or the kept changes know of
    /// it. Otherwise log replay would bring those changes back.
    pub(super) fn restore_floor(&self, (recorded, seen): (u64, u64), log_end: u64) {
        self.writer.lock().recorded_floor = recorded;
        let floor = if recorded <= log_end { recorded } else { 0 }.max(seen);
        if floor > self.floor() {
            self.floor.store(floor, Ordering::Release);
            self.take(floor, &[]);
        }
    }

    /// Stores the open page even if it is not full, then trims.
    pub(super) fn save(&self) -> TrimBacklog {
        let mut writer = self.writer.lock();
        let done = self.using(|store| {
            self.close_page(store, &mut writer)?;
            self.trim(store, &mut writer)
        });
        done.unwrap_or(TrimBacklog::Nothing)
    }

    /// Returns the range and size of the history.
    #[cfg(test)]
    pub(super) fn stats(&self) -> io::Result<super::Stats> {
        let revisions = self.writer.lock().retained().revisions;
        Ok(super::Stats {
            oldest: self.floor() + 1,
            revisions,
            bytes: self.using(Store::size)?,
        })
    }

    /// Restarts history after a gap that ends at revision `floor`. Older pages are ignored from now
    /// on and trimmed later.
    pub(super) fn start_over(
        &self,
        store: &Store,
        writer: &mut PageWriter,
        floor: u64,
    ) -> io::Result<()> {
        let taken = self.taken.load(Ordering::Acquire);
        self.close_page(store, writer)?;
        if writer.front.is_some() && self.floor() < floor && taken < floor {
            tracing::warn!(
                "history starts over at revision {}: changes after revision {taken} are missing",
                floor + 1
            );
        }
        let mut kept = store.kept.lock();
        match kept.upto() < floor {
            true => kept.clear(floor)?,
            false => kept.attempt(floor, KeptChanges::sync)?,
        }
        drop(kept);
        store.index.insert(page::META_FLOOR, &floor.to_be_bytes())?;
        writer.header = empty_page(floor, writer.header.before);
        self.floor.store(floor, Ordering::Release);
        self.taken.store(floor, Ordering::Release);
        store.begin_run(floor);
        self.oldest_wall_ms.store(0, Ordering::Relaxed);
        Ok(())
    }

    /// Returns the first time in the open page. Changes before the first command have none.
    pub(super) fn first_open_wall_ms(&self) -> Option<u64> {
        let open = self.open.read();
        let mut times = open.iter().map(|it| it.set().wall_time_ms);
        times.find(|ms| *ms > 0)
    }

    fn pack(
        &self,
        store: &Store,
        writer: &mut PageWriter,
        entry: &Arc<RingEntry>,
    ) -> io::Result<()> {
        let erased = self.erased();
        if entry.revision() > erased {
            self.separate_erased(store, writer, erased)?;
        }
        let bytes = encoded_bytes(entry.set())?;
        let first_ms = self.first_open_wall_ms();
        let span_ms = first_ms.map(|first| entry.set().wall_time_ms.saturating_sub(first));
        if span_ms > Some(clock::millis(self.limits.page_span()))
            || writer.open_bytes + bytes > page::BODY_BYTES
        {
            self.close_page(store, writer)?;
        }
        writer.count(entry.set(), bytes);
        self.open.write().push(entry.clone());
        self.taken.store(entry.revision(), Ordering::Release);

        // The disk's reserve has room for one batch of smaller revisions.
        if bytes > PULL_BYTES
            && (bytes as u64 > self.limits.bytes
                || !self.make_room(store, writer, bytes as u64, None)?)
        {
            return self.trim_unstored(store, writer, entry.set());
        }
        if bytes > page::BODY_BYTES {
            self.close_page(store, writer)?;
        }
        Ok(())
    }

    /// Trims all pages, and then the open one, whose only set has no room.
    fn trim_unstored(
        &self,
        store: &Store,
        writer: &mut PageWriter,
        set: &ChangeSet,
    ) -> io::Result<()> {
        if writer.front.is_some() {
            tracing::warn!(
                "history starts over: revision {} has {} bytes, which -history-bytes or the disk \
                 has no room for",
                set.revision,
                writer.open_bytes
            );
        }
        let mut room = None;
        self.drop_upto_segment(store, writer, u64::MAX, &mut room)?;
        let sets = || Ok(Some(vec![StoredSet::whole(set)]));
        self.show_to_kept(store, &writer.header, sets, &mut room)?;
        writer.index(&store.index, [set].into_iter())?;
        (writer.first, writer.open_bytes) = (None, 0);
        self.start_over(store, writer, set.revision)?;
        self.open.write().clear();
        Ok(())
    }

    /// Stores the open page, and starts another one.
    pub(super) fn close_page(&self, store: &Store, writer: &mut PageWriter) -> io::Result<()> {
        let Some(first) = writer.first.take() else {
            return Ok(());
        };
        // The open page cannot change meanwhile, because the caller holds the writer lock.
        let entries = self.open.read().clone();
        let (sets, header) = self.encode(store, writer, &entries)?;
        let stored = page::write(store, first, header, &writer.body)?;
        writer.index(&store.index, entries.iter().map(|entry| entry.set()))?;
        store.index_names(&stored, &writer.body, &sets)?;
        // Clear only after storing: readers check the open page first, so they never miss a change.
        self.open.write().clear();
        writer.front.get_or_insert(stored);
        writer.header = empty_page(header.last, header.through());
        writer.body.clear();
        writer.body.shrink_to(page::BODY_BYTES * 2);
        Ok(())
    }

    /// Encodes the open page into the writer's buffer. Returns its sets as they are stored, and its header.
    fn encode(
        &self,
        store: &Store,
        writer: &mut PageWriter,
        entries: &[Arc<RingEntry>],
    ) -> io::Result<(Vec<StoredSet>, PageHeader)> {
        let segment = store.segments.end().segment;
        let measured = writer.reach.filter(|(at, _)| *at == segment);
        let measured = measured.unwrap_or_else(|| (segment, self.present_reach(store)));
        let (mut header, open_bytes) = (writer.header, std::mem::take(&mut writer.open_bytes));
        let mut encoder = PageEncoder {
            reach: ReferenceReach {
                floor: self.query_floor(),
                bytes: writer.reach.insert(measured).1,
                ms: clock::millis(self.limits.page_span()),
            },
            segments: &store.segments,
            targets: &mut writer.targets,
            pins: &mut writer.pins,
            written_bytes: header.before.bytes,
            body: &mut writer.body,
            outside_bytes: 0,
        };
        let is_large = open_bytes > PULL_BYTES;
        let sets = entries.iter().map(|it| encoder.append(it.set(), is_large));
        let sets = sets.collect::<io::Result<_>>()?;
        header.body = encoder.body.len() as u32;
        header.bytes += u64::from(header.body) + encoder.outside_bytes;
        header.bytes -= open_bytes as u64;
        Ok((sets, header))
    }
}
