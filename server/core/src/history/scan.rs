//! A backward scan over the changes of all keys, locks and members.

use std::collections::BTreeSet;
use std::io;
use std::ops::{ControlFlow, RangeInclusive};

use conclave_state::{Change, ChangeSet};
use serde::{Deserialize, Serialize};

use super::names::PostingQuery;
use super::page;
use super::store::Store;
use super::stored::{StoredChange, StoredSet};
use super::{History, HistoryError};
use crate::events::Filter;

/// Maximum number of changes that one scan compares.
const MAX_SCANNED_CHANGES: usize = 50_000;
/// Size of the pages and replaced records after which a scan ends, in bytes.
const SCANNED_BYTES: u64 = 32 << 20;

/// A position between two changes. The changes before it are those of earlier revisions, and the
/// first `changes` changes of `revision`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ChangeCursor {
    pub revision: u64,
    pub changes: usize,
}

impl ChangeCursor {
    /// The position before all changes of a revision.
    #[must_use]
    pub const fn before(revision: u64) -> Self {
        let changes = 0;
        Self { revision, changes }
    }

    /// Returns the newest revision that may have changes before this position.
    fn newest_before(self) -> u64 {
        self.revision.saturating_sub(u64::from(self.changes == 0))
    }
}

/// The changes that a scan selects.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ChangeQuery {
    pub before: ChangeCursor,
    /// Wall clock times, in milliseconds since 1970.
    pub times: RangeInclusive<u64>,
    pub filter: Filter,
    /// Text that the client's label, or the lock's owner, must contain.
    pub client: Option<String>,
    /// Maximum number of changes.
    pub limit: usize,
}

/// Where a scan ended, and how far back the history goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScanEnd {
    /// Where the next scan continues; `None` if no older change can match.
    pub next: Option<ChangeCursor>,
    /// First revision that is kept.
    pub oldest: u64,
    pub oldest_wall_ms: Option<u64>,
}

impl History {
    /// Passes the selected changes to `found`, newest first, each with its set's other fields and its
    /// position in that set. Blocks.
    ///
    /// # Errors
    ///
    /// `TooFar`, or `Failed`.
    pub fn scan(
        &self,
        query: &ChangeQuery,
        found: impl FnMut(&ChangeSet, &Change, usize),
    ) -> Result<ScanEnd, HistoryError> {
        let mut position = query.before;
        if *query.times.end() < u64::MAX {
            let newest = match self.revision_at(*query.times.end()) {
                Err(HistoryError::Gone { .. }) => 0,
                revision => revision?,
            };
            position = position.min(ChangeCursor::before(newest + 1));
        }
        let floor = self.0.query_floor();
        // Read the open page first, so that a page stored concurrently cannot be missed.
        let open = self.0.open.read().clone();
        let mut scan = ChangeScan {
            query,
            floor,
            position,
            found,
            room: query.limit,
            budget: MAX_SCANNED_CHANGES,
            bytes: 0,
        };
        Ok(self.0.using(|store| {
            let newest = open.iter().map(|it| StoredSet::whole(it.set())).collect();
            let is_cut = scan.sets(store, newest)?.is_break() || scan.pages(store)?.is_break();
            // Trimming may have removed pages before the scan reached them.
            let floor = floor.max(self.0.query_floor().min(scan.position.newest_before()));
            let first_open = open.first().map(|entry| entry.set().wall_time_ms);
            Ok(ScanEnd {
                next: is_cut.then_some(scan.position),
                oldest: floor + 1,
                oldest_wall_ms: oldest_time(store, floor)?.or(first_open),
            })
        })?)
    }
}

/// Returns the time of the first stored change after revision `floor`.
fn oldest_time(store: &Store, floor: u64) -> io::Result<Option<u64>> {
    let stored = match page::at_or_below(&store.index, floor)? {
        Some(stored) if stored.header.last > floor => Some(stored),
        _ => page::next(&store.index, floor)?,
    };
    let Some(page) = stored.map_or(Ok(None), |stored| stored.read(store))? else {
        return Ok(None);
    };
    let mut kept = page.sets.iter().map(|set| &set.head);
    let first = kept.find(|set| set.revision > floor && set.wall_time_ms > 0);
    Ok(first.map(|set| set.wall_time_ms))
}

/// The revisions that may match, in the run of the name index that a scan has reached.
struct ScanCandidates {
    /// The run begins after this revision.
    after: u64,
    revisions: BTreeSet<u64>,
}

impl ScanCandidates {
    /// Returns a revision after which nothing matches, up to `upto`.
    fn at_or_below(&mut self, store: &Store, filter: &Filter, upto: u64) -> io::Result<u64> {
        if upto <= self.after {
            self.revisions.clear();
            let query = PostingQuery {
                ranges: filter.ranges(),
                kinds: filter.kinds(),
                after: 0,
                upto,
                is_for_past: false,
            };
            let run = store.visit_postings(upto, &query, &mut |_, posting| {
                self.revisions.insert(posting.revision);
                true
            })?;
            let Some(run) = run else { return Ok(upto) };
            self.after = run.after;
        }
        Ok(*self
            .revisions
            .range(..=upto)
            .next_back()
            .unwrap_or(&self.after))
    }
}

/// A scan in progress. Its steps break when a limit is reached.
struct ChangeScan<'a, F> {
    query: &'a ChangeQuery,
    floor: u64,
    position: ChangeCursor,
    found: F,
    /// Numbers of the changes that may still be selected, and compared.
    room: usize,
    budget: usize,
    /// What was read so far.
    bytes: u64,
}

impl<F: FnMut(&ChangeSet, &Change, usize)> ChangeScan<'_, F> {
    fn pages(&mut self, store: &Store) -> io::Result<ControlFlow<()>> {
        let mut newest = self.position.newest_before();
        let mut candidates = ScanCandidates {
            after: u64::MAX,
            revisions: BTreeSet::new(),
        };
        while let Some(stored) = page::at_or_below(&store.index, newest)? {
            newest = newest.min(stored.header.last);
            let header = stored.header;
            if header.last <= self.floor || header.wall_ms < *self.query.times.start() {
                break;
            }
            newest = candidates.at_or_below(store, &self.query.filter, newest)?;
            if newest < stored.first {
                continue;
            }
            if self.bytes >= SCANNED_BYTES {
                return Ok(ControlFlow::Break(()));
            }
            let Some(page) = stored.read(store)? else {
                break;
            };
            if self.sets(store, page.sets)?.is_break() {
                return Ok(ControlFlow::Break(()));
            }
            self.bytes += u64::from(header.body);
            match stored.first.checked_sub(1) {
                Some(older) => newest = older,
                None => break,
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    fn sets(&mut self, store: &Store, sets: Vec<StoredSet>) -> io::Result<ControlFlow<()>> {
        for StoredSet { head, changes } in sets.into_iter().rev() {
            let revision = head.revision;
            if revision > self.position.revision || revision <= self.floor {
                continue;
            }
            let count = match revision == self.position.revision {
                true => self.position.changes,
                false => usize::MAX,
            };
            for (index, change) in changes.into_iter().enumerate().take(count).rev() {
                let is_selected = self.selects(&head, &change);
                let is_full = self.room == 0 || self.bytes >= SCANNED_BYTES;
                if self.budget == 0 || (is_selected && is_full) {
                    return Ok(ControlFlow::Break(()));
                }
                self.budget -= 1;
                if is_selected {
                    if let StoredChange::Referring(_) = change {
                        self.bytes += change.replaces().map_or(0, |(_, bytes)| bytes as u64);
                    }
                    // The next scan finds the change trimmed.
                    let Some(change) = change.load(&store.segments)? else {
                        return Ok(ControlFlow::Break(()));
                    };
                    self.room -= 1;
                    (self.found)(&head, &change, index);
                }
                self.position = ChangeCursor {
                    revision,
                    changes: index,
                };
            }
            self.position = ChangeCursor::before(revision);
        }
        Ok(ControlFlow::Continue(()))
    }

    fn selects(&self, set: &ChangeSet, change: &StoredChange) -> bool {
        let query = self.query;
        let labels = match change {
            StoredChange::Whole(Change::Lock(change)) => {
                [Some(&*change.owner), set.breaker_of(change)]
            }
            _ => [set.client.as_deref(), None],
        };
        let is_by = |text: &str| {
            let has_text = |label: &&str| {
                let mut parts = label.as_bytes().windows(text.len());
                parts.any(|part| part.eq_ignore_ascii_case(text.as_bytes()))
            };
            let mut labels = labels.iter().flatten();
            labels.any(|label| text.is_empty() || has_text(label))
        };
        query.filter.selects(change.kind(), change.name())
            && query.times.contains(&set.wall_time_ms)
            && query.client.as_deref().is_none_or(is_by)
    }
}
