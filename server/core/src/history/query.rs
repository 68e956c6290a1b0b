//! History queries: the versions of a key, and the revision at a given time.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use conclave_state::{Change, ChangeSet, Record};
use serde::{Deserialize, Serialize};

use super::names::PostingQuery;
use super::page::{self, HistoryPage, damaged};
use super::store::Store;
use super::{History, HistoryInner};
use crate::events::{ChangeKind, MissingChanges, NameRange, RingEntry};

/// Maximum total size of the values in one response. A single version may exceed it.
const ANSWER_BYTES: usize = 8 << 20;
/// Maximum pages read by one query. With the default retention limits, history has fewer pages.
pub(super) const MAX_QUERY_PAGES: u32 = 512 << 10;
/// A value that is more pages back in its key's chain is looked up in the name index.
const MAX_CHAIN_PAGES: u32 = 4;

/// Why a history query failed.
#[derive(Debug, thiserror::Error)]
pub enum HistoryError {
    /// The requested revision is no longer kept.
    #[error("history starts at revision {oldest}")]
    Gone { oldest: u64 },
    /// The current record is not archived yet: see [`History::reached`].
    #[error("history has only reached revision {taken}")]
    Behind { taken: u64 },
    /// The query reached its page limit.
    #[error("the query would read more than {pages} pages of history")]
    TooFar { pages: u32 },
    /// History was already disabled, or this error has disabled it.
    #[error("history cannot be read: {0}")]
    Failed(#[from] io::Error),
}

/// One change of a key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    pub revision: u64,
    pub log_time_ms: u64,
    pub wall_time_ms: u64,
    /// Name of the node that received the write from the client.
    pub origin: Arc<str>,
    /// The name that the client gave for itself, if any.
    pub client: Option<Arc<str>>,
    /// Put, delete or expire.
    pub kind: ChangeKind,
    /// The record after the change; `None` after a deletion or expiry.
    pub record: Option<Arc<Record>>,
}

/// Changes of a key, newest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Versions {
    pub versions: Vec<Version>,
    /// Older versions remain: query again with the last revision as `before`.
    pub more: bool,
    /// The first revision that is kept. If it is above 1, older versions may have been trimmed.
    pub oldest: u64,
}

impl Versions {
    /// Appends the versions that follow, as far as one response has room for their values.
    pub fn append(&mut self, older: Self) {
        let size = |version: &Version| version.record.as_ref().map_or(0, |it| it.value.len());
        let mut bytes: usize = self.versions.iter().map(size).sum();
        (self.more, self.oldest) = (older.more, older.oldest.min(self.oldest));
        for version in older.versions {
            bytes += size(&version);
            if bytes > ANSWER_BYTES {
                self.more = true;
                break;
            }
            self.versions.push(version);
        }
    }
}

/// Queries for client requests.
impl History {
    /// Returns a key's changes, newest first, limited to `most` versions, 8 MiB of values and the
    /// page limit. `current` is the key's record at an archived revision. `before` selects only
    /// older changes. Blocks.
    ///
    /// # Errors
    ///
    /// `Behind`, `TooFar` if the page limit is reached before any version is found, or `Failed`.
    pub fn versions(
        &self,
        key: &[u8],
        current: Option<&Record>,
        before: Option<u64>,
        most: usize,
    ) -> Result<Versions, HistoryError> {
        let ask = |walk: &mut Walk<'_>| walk.versions(current, before, most);
        self.0.walk((key, MAX_QUERY_PAGES), ask)
    }

    /// Returns a key's record as of `revision`. `current` is its record at that or a later archived
    /// revision. Blocks.
    ///
    /// # Errors
    ///
    /// `Gone`, `Behind`, or `Failed`.
    pub(crate) fn value_at(
        &self,
        key: &[u8],
        current: Option<&Arc<Record>>,
        revision: u64,
    ) -> Result<Option<Arc<Record>>, HistoryError> {
        let ask = |walk: &mut Walk<'_>| walk.value_at(current, revision);
        match self.0.walk((key, MAX_CHAIN_PAGES), ask) {
            Err(HistoryError::TooFar { .. }) => {
                self.0
                    .replaced_value(key, revision)
                    .map_err(|missing| match missing {
                        MissingChanges::Gone { oldest } => HistoryError::Gone { oldest },
                        MissingChanges::Failed(error) => error.into(),
                    })
            }
            value => value,
        }
    }

    /// Returns the newest revision written at or before `wall_ms`, or 0 if there is none. Leaders'
    /// clocks can go backwards, so earlier revisions may have later times. Blocks.
    ///
    /// # Errors
    ///
    /// `Gone`, `TooFar`, or `Failed`.
    pub(crate) fn revision_at(&self, wall_ms: u64) -> Result<u64, HistoryError> {
        self.0
            .walk((&[], MAX_QUERY_PAGES), |walk| walk.revision_at(wall_ms))
    }
}

impl HistoryInner {
    fn gone(&self) -> HistoryError {
        let oldest = self.query_floor() + 1;
        HistoryError::Gone { oldest }
    }

    pub(super) fn taken(&self) -> u64 {
        self.taken.load(Ordering::Acquire)
    }

    /// Runs a backward query over a key's changes, reading at most `pages` pages.
    pub(super) fn walk<T>(
        &self,
        (key, pages): (&[u8], u32),
        ask: impl FnOnce(&mut Walk<'_>) -> Result<T, HistoryError>,
    ) -> Result<T, HistoryError> {
        let open = self.open.read().clone();
        let mut refused = None;
        let answer = self.using(|store| {
            let mut walk = Walk {
                inner: self,
                store,
                key,
                open,
                page: None,
                pages,
                read: 0,
            };
            match ask(&mut walk) {
                Ok(answer) => Ok(Some(answer)),
                Err(HistoryError::Failed(error)) => Err(error),
                Err(other) => {
                    refused = Some(other);
                    Ok(None)
                }
            }
        })?;
        answer.ok_or_else(|| refused.unwrap_or_else(|| self.gone()))
    }
}

/// One backward query over a key's changes.
pub(super) struct Walk<'a> {
    inner: &'a HistoryInner,
    store: &'a Store,
    key: &'a [u8],
    /// The open page as of the start of the query.
    open: Vec<Arc<RingEntry>>,
    /// The page that was read last: a key's next older change is often in it.
    page: Option<HistoryPage>,
    /// The query's page limit; `read` counts the pages read so far.
    pages: u32,
    read: u32,
}

/// Where a key's next older change is.
#[derive(Debug, Clone, Copy)]
enum VersionCursor {
    /// At this revision.
    At(u64),
    /// The newest deletion or expiry before this revision, if any.
    EndBefore(u64),
}

/// A change, with the key's previous record.
struct VersionStep {
    version: Version,
    previous: Option<Arc<Record>>,
}

impl VersionStep {
    /// Returns a cursor to the key's previous change.
    fn older(&self) -> VersionCursor {
        match &self.previous {
            Some(previous) => VersionCursor::At(previous.mod_revision),
            None => VersionCursor::EndBefore(self.version.revision),
        }
    }
}

impl Walk<'_> {
    pub(super) fn versions(
        &mut self,
        current: Option<&Record>,
        before: Option<u64>,
        most: usize,
    ) -> Result<Versions, HistoryError> {
        let before = before.unwrap_or(u64::MAX);
        let mut position = match self.step_at(before)? {
            // `before` is itself a change of this key, so the newer versions need not be read.
            Some(step) => step.older(),
            None => newest(current),
        };
        let mut found = Versions::default();
        let mut bytes = 0;
        loop {
            let step = match self.step(position, 0) {
                // The client can continue from the last version found.
                Err(HistoryError::TooFar { .. }) if !found.versions.is_empty() => {
                    found.more = true;
                    found.oldest = self.inner.query_floor() + 1;
                    return Ok(found);
                }
                step => step?,
            };
            let Some(step) = step else {
                // Versions before the floor may have been trimmed.
                found.oldest = self.inner.query_floor() + 1;
                return Ok(found);
            };
            position = step.older();
            if step.version.revision >= before {
                if self.read > MAX_CHAIN_PAGES {
                    position = self.seek_before(before)?;
                }
                continue;
            }
            bytes += step.version.record.as_ref().map_or(0, |it| it.value.len());
            if found.versions.len() >= most || (bytes > ANSWER_BYTES && !found.versions.is_empty())
            {
                found.more = true;
                found.oldest = self.inner.query_floor() + 1;
                return Ok(found);
            }
            found.versions.push(step.version);
        }
    }

    /// Returns a cursor to the newest change before a revision. The key must have changed since.
    fn seek_before(&self, before: u64) -> io::Result<VersionCursor> {
        match self
            .inner
            .replaced_value(self.key, before.saturating_sub(1))
        {
            Ok(Some(record)) => Ok(VersionCursor::At(record.mod_revision)),
            Ok(None) | Err(MissingChanges::Gone { .. }) => Ok(VersionCursor::EndBefore(before)),
            Err(MissingChanges::Failed(error)) => Err(error),
        }
    }

    pub(super) fn value_at(
        &mut self,
        current: Option<&Arc<Record>>,
        revision: u64,
    ) -> Result<Option<Arc<Record>>, HistoryError> {
        let mut record = current.cloned();
        let mut position = newest(current.map(|record| &**record));
        loop {
            if record.is_some() && matches!(position, VersionCursor::At(at) if at <= revision) {
                break; // this record was already current at `revision`
            }
            if self.inner.query_floor() > revision {
                return Err(self.inner.gone());
            }
            let Some(step) = self.step(position, revision)? else {
                record = None; // the key did not exist at `revision`
                break;
            };
            position = step.older();
            record = step.previous;
        }
        match self.inner.query_floor() > revision {
            true => Err(self.inner.gone()),
            false => Ok(record),
        }
    }

    pub(super) fn revision_at(&mut self, wall_ms: u64) -> Result<u64, HistoryError> {
        let is_by_then = |set: &ChangeSet| (1..=wall_ms).contains(&set.wall_time_ms);
        let newest = self.open.iter().rev().find(|entry| is_by_then(entry.set()));
        if let Some(entry) = newest {
            return Ok(entry.revision());
        }
        let second = wall_ms / 1000;
        let earlier = match second.checked_sub(1) {
            Some(before) => self
                .store
                .index
                .last(&page::time_name(0), &page::time_name(before))?
                .map_or(Ok(0), |(_, revision)| page::number(&revision, 0))?,
            None => 0,
        };
        let mut found = earlier;
        let is_last = self
            .store
            .index
            .first(&page::time_name(second + 1), &page::time_name(u64::MAX))?
            .is_none();
        let mut at = match self.store.index.get(&page::time_name(second))? {
            // For the newest second, the time index does not have the last revision yet.
            _ if is_last => self.inner.taken(),
            Some(revision) => page::number(&revision, 0)?,
            None => 0,
        };
        // All changes between `earlier` and `at` were made in this second or a later one.
        while at > earlier && at > self.inner.query_floor() {
            let Some(page) = self.page_of(at)? else {
                break;
            };
            let sets = page.sets.iter().rev();
            let mut sets = sets.filter(|set| set.revision <= at && set.revision > earlier);
            if let Some(set) = sets.find(|set| is_by_then(set)) {
                found = set.revision;
                break;
            }
            at = page.first - 1;
        }
        match found < self.inner.query_floor() {
            true => Err(self.inner.gone()),
            false => Ok(found),
        }
    }

    /// Returns the change that `position` refers to; `None` if there is none or it was trimmed.
    /// Deletions and expiries up to revision `after` are not searched for.
    fn step(
        &mut self,
        position: VersionCursor,
        after: u64,
    ) -> Result<Option<VersionStep>, HistoryError> {
        let at = match position {
            VersionCursor::At(at) => at,
            VersionCursor::EndBefore(bound) => match self.end_between(after, bound)? {
                Some(at) => at,
                None => return Ok(None),
            },
        };
        let taken = self.inner.taken();
        if at > taken {
            return Err(HistoryError::Behind { taken });
        }
        if let Some(step) = self.step_at(at)? {
            return Ok(Some(step));
        }
        match at <= self.inner.query_floor() {
            true => Ok(None),
            false => Err(damaged(format!("revision {at} is missing")).into()),
        }
    }

    /// Returns the key's change at a revision; `None` if the revision was trimmed or did not change
    /// the key.
    fn step_at(&mut self, revision: u64) -> Result<Option<VersionStep>, HistoryError> {
        if revision <= self.inner.query_floor() || revision > self.inner.taken() {
            return Ok(None);
        }
        let at = self.open.partition_point(|it| it.revision() < revision);
        if let Some(entry) = self.open.get(at).filter(|it| it.revision() == revision) {
            return Ok(step_of(entry.set(), self.key));
        }
        let (key, sets) = (self.key, self.sets_around(revision)?);
        let set = sets.binary_search_by_key(&revision, |set| set.revision);
        Ok(set.ok().and_then(|at| step_of(&sets[at], key)))
    }

    /// Returns the sets of the page that would contain a revision, and keeps that page.
    fn sets_around(&mut self, revision: u64) -> Result<&[ChangeSet], HistoryError> {
        let is_in = |page: &&HistoryPage| (page.first..=page.header.last).contains(&revision);
        if self.page.as_ref().filter(is_in).is_none() {
            self.page = self.page_of(revision)?;
        }
        Ok(self.page.as_ref().map_or(&[], |page| &page.sets))
    }

    /// Reads the page that would contain a revision; `None` if that page is not retained.
    fn page_of(&mut self, revision: u64) -> Result<Option<HistoryPage>, HistoryError> {
        if self.read == self.pages {
            return Err(HistoryError::TooFar { pages: self.pages });
        }
        self.read += 1;
        let Some(stored) = page::at_or_below(&self.store.index, revision)? else {
            return Ok(None);
        };
        match stored.read(self.store)? {
            None if revision > self.inner.query_floor() => {
                Err(damaged(format!("page {} is missing", stored.first)).into())
            }
            page => Ok(page),
        }
    }

    /// Returns the newest retained revision between `after` and `bound`, both exclusive, at which the
    /// key was deleted or expired.
    fn end_between(&mut self, after: u64, bound: u64) -> Result<Option<u64>, HistoryError> {
        let key = self.key;
        let is_end = |set: &ChangeSet| {
            after < set.revision && set.revision < bound && page::ends(set).any(|it| it == key)
        };
        if let Some(entry) = self.open.iter().rev().find(|it| is_end(it.set())) {
            return Ok(Some(entry.revision()));
        }

        let ranges = [NameRange::only(key)];
        let mut upto = bound.saturating_sub(1);
        while let Some(stored) = page::at_or_below(&self.store.index, upto)? {
            let after = after.max(self.inner.query_floor());
            upto = upto.min(stored.header.last);
            if upto <= after {
                break;
            }
            let query = PostingQuery {
                ranges: &ranges,
                kinds: ChangeKind::Delete.bit() | ChangeKind::Expire.bit(),
                after,
                upto,
                is_for_past: false,
            };
            let mut newest = None;
            let run = self.store.visit_postings(upto, &query, &mut |_, posting| {
                newest = newest.max(Some(posting.revision));
                true
            })?;
            if run.is_none() && stored.header.ends > 0 {
                // No run covers this page, or the key has so many changes that reading is faster.
                let mut sets = self.sets_around(upto)?.iter().rev();
                newest = sets.find(|set| is_end(set)).map(|set| set.revision);
            }
            if newest.is_some() {
                return Ok(newest);
            }
            upto = run.map_or(stored.header.after, |run| run.after);
        }
        Ok(None)
    }
}

fn newest(current: Option<&Record>) -> VersionCursor {
    match current {
        Some(record) => VersionCursor::At(record.mod_revision),
        None => VersionCursor::EndBefore(u64::MAX),
    }
}

fn step_of(set: &ChangeSet, wanted: &[u8]) -> Option<VersionStep> {
    let (change, record, previous) = set.changes.iter().find_map(|change| match change {
        Change::Put {
            key,
            record,
            previous,
        } if &**key == wanted => Some((change, Some(record.clone()), previous.clone())),
        Change::Delete { key, previous } | Change::Expire { key, previous } if &**key == wanted => {
            Some((change, None, Some(previous.clone())))
        }
        _ => None,
    })?;
    Some(VersionStep {
        version: Version {
            revision: set.revision,
            log_time_ms: set.log_time_ms,
            wall_time_ms: set.wall_time_ms,
            origin: set.origin.clone(),
            client: set.client.clone(),
            kind: ChangeKind::of(change),
            record,
        },
        previous,
    })
}
