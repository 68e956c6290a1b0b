//! The keys of a span as they were at a past revision.
//!
//! A record that was current at revision R is either still in the state, or exactly one later change
//! has replaced it: the one whose previous record was written at or before R. Replaced records are
//! looked up in windows of key order, and their values are read only on demand. A node that lacks the
//! changes can get the windows from another member.

use std::borrow::Cow;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use conclave_state::{Key, KeySource, Record, Span, State};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::{Archive, ChangeSearch, Events, MissingChanges, NameRange, RangeEnd, RingEntry};

/// Number of records in the first window, which is enough for a page, and in the later ones.
const WINDOW_KEYS: [usize; 2] = if cfg!(test) {
    [16, 64]
} else {
    [1_024, 16_384]
};

/// A window for another member has its values. It ends once they take this much for each key that was
/// asked for: 128 KiB in the first window, which a short page may not use up, and 2 MiB in later ones.
const WINDOW_BYTES_PER_KEY: usize = 128;

/// Listings whose last count is kept.
const MAX_CACHED_COUNTS: usize = 16;

/// The number of keys that a range had at a past revision. etcd's API counts the rest of the range for
/// each page, and the next page can subtract from that instead of counting again.
#[derive(Debug)]
pub(super) struct PastCount {
    revision: u64,
    range: NameRange,
    keys: u64,
}

/// Where the archive stores one change.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct ChangeLocation {
    pub segment: u64,
    /// The offset of the change set in the segment, and the size of its fields before the changes.
    pub(crate) set_offset: u64,
    pub(crate) head_bytes: u32,
    /// The offset of the change in its set, and its size.
    pub offset: u32,
    pub bytes: u32,
    /// Covers the set's fields and the change.
    pub checksum: u32,
}

/// A record that may not have been read yet.
#[derive(Debug, Clone)]
pub enum PastRecord<'a> {
    Loaded(Cow<'a, Arc<Record>>),
    ReplacedBy(ChangeLocation),
}

/// Collects the records of revision `revision` that changes have replaced. When there are too many,
/// the end of the range is lowered.
#[derive(Debug)]
pub struct ReplacedRecords {
    pub revision: u64,
    pub range: NameRange,
    records: Vec<(Key, PastRecord<'static>)>,
    /// With 0, the records are only counted.
    max_keys: usize,
    pub count: u64,
}

impl ReplacedRecords {
    #[must_use]
    pub fn of_key(key: &[u8], revision: u64) -> Self {
        Self::new(NameRange::only(key), revision, 1)
    }

    const fn new(range: NameRange, revision: u64, max_keys: usize) -> Self {
        Self {
            revision,
            range,
            records: Vec::new(),
            max_keys,
            count: 0,
        }
    }

    /// Returns the result of [`Self::of_key`].
    #[must_use]
    pub(crate) fn into_record(mut self) -> Option<PastRecord<'static>> {
        self.records.pop().map(|(_, record)| record)
    }

    /// Adds a record. Returns false if its key is above the range.
    pub fn add(&mut self, key: &[u8], record: PastRecord<'static>) -> bool {
        if self.max_keys == 0 {
            self.count += 1;
            return true;
        }
        if !self.range.end.is_above(key) {
            return false;
        }
        self.records.push((Key::bound(key), record));
        if self.records.len() >= 2 * self.max_keys {
            self.sort_and_trim();
        }
        true
    }

    fn sort_and_trim(&mut self) {
        self.records.sort_by(|(one, _), (other, _)| one.cmp(other));
        // The archive may report a change twice when it finds its index damaged.
        self.records.dedup_by(|(one, _), (other, _)| one == other);
        if let Some((excluded, _)) = self.records.get(self.max_keys) {
            self.range.end = RangeEnd::Before(Bytes::copy_from_slice(excluded.as_bytes()));
            self.records.truncate(self.max_keys);
        }
    }

    /// Adds the records that changes in memory have replaced.
    pub(crate) fn add_entries(&mut self, entries: &[Arc<RingEntry>], upto: u64) {
        let range = self.range.clone();
        for entry in entries.iter().filter(|entry| entry.revision() <= upto) {
            for change in entry.in_range(&range).filter_map(|(_, it)| it.of_key()) {
                if let Some(previous) = change.previous
                    && previous.mod_revision <= self.revision
                {
                    self.add(change.key, PastRecord::Loaded(Cow::Owned(previous.clone())));
                }
            }
        }
    }
}

/// Selects the records of `revision` in a range that the changes up to `upto` have replaced.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ReplacedQuery {
    pub revision: u64,
    pub upto: u64,
    range: NameRange,
    /// With 0, the records are only counted.
    max_keys: usize,
}

/// The result of a [`ReplacedQuery`]: its count, or all its records before `end`, in key order.
#[derive(Debug, Serialize, Deserialize)]
pub struct ReplacedWindow {
    end: RangeEnd,
    records: Vec<(Key, Arc<Record>)>,
    count: u64,
}

/// Runs a query on another member. Blocks.
pub(crate) type FetchReplaced = dyn Fn(ReplacedQuery) -> Option<ReplacedWindow>;

/// All replaced records of a range, in key order.
struct PastWindow {
    range: NameRange,
    records: Vec<(Key, PastRecord<'static>)>,
}

/// The keys of a span at a past revision. After a failure, its iterators end early.
pub struct PastKeys<'a> {
    state: &'a State,
    range: NameRange,
    revision: u64,
    /// The archive with the last revision to read from it, and the ring's entries after that.
    archive: Option<(&'a Arc<dyn Archive>, u64)>,
    recent: Vec<Arc<RingEntry>>,
    /// Takes the place of both if this node lacks the changes.
    fetch: Option<&'a FetchReplaced>,
    window: RefCell<Option<Rc<PastWindow>>>,
    failure: RefCell<Option<MissingChanges>>,
    counts: &'a Mutex<VecDeque<PastCount>>,
}

impl std::fmt::Debug for PastKeys<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?} at revision {}", self.range, self.revision)
    }
}

impl Events {
    /// Passes the keys of a span at `revision` to `read`. The changes up to the revision of `state`
    /// must have been published. `fetch` is used if this node lacks them. Blocks.
    ///
    /// # Errors
    ///
    /// A change after `revision` is missing. The result of `read` is dropped then.
    pub fn read_past<T>(
        &self,
        fetch: Option<&FetchReplaced>,
        state: &State,
        span: &Span,
        revision: u64,
        read: impl FnOnce(&PastKeys<'_>) -> T,
    ) -> Result<T, MissingChanges> {
        let mut keys = self.past_keys(state, span.into(), revision);
        if revision < state.revision()
            && let Err(missing) = self.find_later_changes(&mut keys, state.revision())
        {
            keys.fetch = Some(fetch.ok_or(missing)?);
        }
        let result = read(&keys);
        keys.failure.into_inner().map_or(Ok(result), Err)
    }

    /// Runs another member's query, whose changes must have been published. Blocks.
    ///
    /// # Errors
    ///
    /// As [`Self::read_past`].
    pub(crate) fn replaced_window(
        &self,
        state: &State,
        query: &ReplacedQuery,
    ) -> Result<ReplacedWindow, MissingChanges> {
        let mut keys = self.past_keys(state, query.range.clone(), query.revision);
        self.find_later_changes(&mut keys, query.upto)?;
        let window = keys.loaded_window(query.max_keys.min(WINDOW_KEYS[1]));
        window.ok_or_else(|| keys.failure.take().unwrap_or_else(|| self.gone()))
    }

    fn past_keys<'a>(&'a self, state: &'a State, range: NameRange, revision: u64) -> PastKeys<'a> {
        PastKeys {
            state,
            range,
            revision,
            archive: None,
            recent: Vec::new(),
            fetch: None,
            window: RefCell::default(),
            failure: RefCell::default(),
            counts: &self.0.past_counts,
        }
    }

    fn find_later_changes<'a>(
        &'a self,
        keys: &mut PastKeys<'a>,
        upto: u64,
    ) -> Result<(), MissingChanges> {
        let revision = keys.revision;
        self.check_not_trimmed(revision)?;
        let ring = self.0.ring.read();
        if revision < ring.floor() || self.is_archive_faster(&ring, revision, upto) {
            keys.archive = self
                .archive_after(revision)
                .map(|(archive, taken)| (archive, taken.min(upto)));
        }
        let archived = keys.archive.map_or(revision, |(_, archived)| archived);
        let is_complete = archived >= ring.floor().min(upto);
        keys.recent = ring
            .since(archived)
            .take_while(|it| it.revision() <= upto)
            .cloned()
            .collect();
        drop(ring);
        let mut probe = ChangeSearch::probe(revision);
        match (keys.archive, keys.recent.first()) {
            _ if !is_complete => Err(self.gone()),
            (Some((archive, _)), _) => archive.search(&mut probe),
            (None, Some(first)) => probe.examine(first).map(drop),
            (None, None) => Ok(()),
        }
    }
}

impl PastKeys<'_> {
    fn unless_failed<T>(&self, result: Result<T, MissingChanges>) -> Option<T> {
        result
            .map_err(|failure| self.failure.replace(Some(failure)))
            .ok()
    }

    fn replaced(&self, range: NameRange, max_keys: usize) -> Option<ReplacedRecords> {
        let mut replaced = ReplacedRecords::new(range, self.revision, max_keys);
        if let Some(fetch) = self.fetch {
            let window = fetch(ReplacedQuery {
                revision: self.revision,
                upto: self.state.revision(),
                range: replaced.range.clone(),
                max_keys,
            });
            let failed = || io::Error::other("no member has answered").into();
            let window = self.unless_failed(window.ok_or_else(failed))?;
            let loaded = |(key, record)| (key, PastRecord::Loaded(Cow::Owned(record)));
            replaced.records = window.records.into_iter().map(loaded).collect();
            (replaced.range.end, replaced.count) = (window.end, window.count);
            return Some(replaced);
        }
        if let Some((archive, upto)) = self.archive {
            self.unless_failed(archive.find_replaced(&mut replaced, upto))?;
        }
        replaced.add_entries(&self.recent, u64::MAX);
        Some(replaced)
    }

    fn loaded_window(&self, max_keys: usize) -> Option<ReplacedWindow> {
        let mut replaced = self.replaced(self.range.clone(), max_keys)?;
        replaced.sort_and_trim();
        let (mut end, mut records, mut bytes) = (replaced.range.end, Vec::new(), 0);
        for (key, handle) in replaced.records {
            if bytes >= max_keys * WINDOW_BYTES_PER_KEY {
                end = RangeEnd::Before(Bytes::copy_from_slice(key.as_bytes()));
                break;
            }
            let record = self.record(handle)?;
            bytes += key.len() + record.value.len() + record.content_type().len();
            records.push((key, record));
        }
        Some(ReplacedWindow {
            end,
            records,
            count: replaced.count,
        })
    }

    fn count_range(&self, range: NameRange) -> u64 {
        let present = self.state.span(&range.rest(&[]));
        let unchanged = present
            .filter(|(_, it)| it.mod_revision <= self.revision)
            .count() as u64;
        unchanged
            + match &*self.window.borrow() {
                Some(window) if window.range == range => window.records.len() as u64,
                _ => self.replaced(range, 0).map_or(0, |replaced| replaced.count),
            }
    }

    /// Takes the count of the nearest range that differs only by an earlier start.
    fn take_earlier_count(&self, range: &NameRange) -> Option<PastCount> {
        if self.revision > self.state.revision()
            || RangeEnd::Before(range.start.clone()) >= range.end
        {
            return None;
        }
        let mut counts = self.counts.lock();
        let earlier = counts.iter().enumerate().filter(|(_, it)| {
            it.revision == self.revision
                && it.range.end == range.end
                && it.range.start < range.start
        });
        let (position, _) = earlier.max_by_key(|(_, it)| &it.range.start)?;
        counts.remove(position)
    }

    /// Returns a window that contains `start`.
    fn window_at(&self, start: &Bytes) -> Option<Rc<PastWindow>> {
        let mut cached = self.window.borrow_mut();
        if let Some(window) = &*cached
            && window.range.start <= start
            && RangeEnd::Before(start.clone()) < window.range.end
        {
            return Some(window.clone());
        }
        let is_later = cached.take().is_some();
        let range = NameRange {
            start: start.clone(),
            end: self.range.end.clone(),
        };
        let mut replaced = self.replaced(range, WINDOW_KEYS[usize::from(is_later)])?;
        replaced.sort_and_trim();
        let window = PastWindow {
            range: replaced.range,
            records: replaced.records,
        };
        Some(cached.insert(Rc::new(window)).clone())
    }

    /// Merges a window from `start` on with the state's records that have not changed since.
    fn merged<'a>(
        &'a self,
        window: Rc<PastWindow>,
        start: &[u8],
    ) -> impl Iterator<Item = (Cow<'a, Key>, PastRecord<'a>)> + use<'a> {
        let revision = self.revision;
        let mut position = window
            .records
            .partition_point(|(key, _)| key.as_bytes() < start);
        let mut present = self.state.span(&window.range.rest(start)).peekable();
        std::iter::from_fn(move || {
            let replaced = window.records.get(position);
            while let Some((key, record)) =
                present.next_if(|(key, _)| replaced.is_none_or(|(other, _)| *key < other))
            {
                if record.mod_revision <= revision {
                    return Some((
                        Cow::Borrowed(key),
                        PastRecord::Loaded(Cow::Borrowed(record)),
                    ));
                }
            }
            position += 1;
            replaced.map(|(key, record)| (Cow::Owned(key.clone()), record.clone()))
        })
    }
}

impl KeySource for PastKeys<'_> {
    type Handle<'a>
        = PastRecord<'a>
    where
        Self: 'a;

    fn keys_from<'a>(
        &'a self,
        start: &'a [u8],
    ) -> impl Iterator<Item = (Cow<'a, Key>, PastRecord<'a>)> {
        let start = Bytes::copy_from_slice(start.max(&self.range.start));
        let mut next = RangeEnd::Before(start);
        let windows = std::iter::from_fn(move || {
            let start = next.bound().filter(|_| next < self.range.end)?.clone();
            let window = self.window_at(&start)?;
            next = window.range.end.clone();
            Some(self.merged(window, &start))
        });
        windows.flatten()
    }

    fn count(&self, prefix: &str) -> u64 {
        let NameRange { start, end } = NameRange::of_prefix(prefix);
        let range = NameRange {
            start: start.max(self.range.start.clone()),
            end: end.min(self.range.end.clone()),
        };
        let keys = match self.take_earlier_count(&range) {
            Some(earlier) => earlier.keys.saturating_sub(self.count_range(NameRange {
                start: earlier.range.start,
                end: RangeEnd::Before(range.start.clone()),
            })),
            None => self.count_range(range.clone()),
        };
        let revision = self.revision;
        let is_final = revision < self.state.revision() && self.failure.borrow().is_none();
        if is_final && keys > WINDOW_KEYS[0] as u64 {
            let mut counts = self.counts.lock();
            counts.truncate(MAX_CACHED_COUNTS - 1);
            counts.push_front(PastCount {
                revision,
                range,
                keys,
            });
        }
        keys
    }

    fn record(&self, handle: PastRecord<'_>) -> Option<Arc<Record>> {
        match handle {
            PastRecord::Loaded(record) => Some(record.into_owned()),
            PastRecord::ReplacedBy(change) => {
                self.unless_failed(self.archive?.0.replaced_record(change, self.revision))
            }
        }
    }
}
