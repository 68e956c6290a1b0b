//! Follows the chain of a key's versions backwards, and finds the revision at a time.

use std::io;
use std::sync::Arc;

use conclave_state::{ChangeSet, Record};

use super::HistoryInner;
use super::kept::KeptChange;
use super::names::PostingQuery;
use super::page::{self, HistoryPage, damaged};
use super::query::{ANSWER_BYTES, HistoryError, MAX_CHAIN_PAGES, Version, Versions};
use super::store::Store;
use super::stored::{StoredChange, StoredSet};
use crate::events::{ChangeKind, MissingChanges, NameRange, RingEntry};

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
#[derive(Debug, Clone)]
enum VersionCursor {
    /// The change that wrote this record.
    At(Arc<Record>),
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
            Some(previous) => VersionCursor::At(previous.clone()),
            None => VersionCursor::EndBefore(self.version.revision),
        }
    }
}

impl<'a> Walk<'a> {
    pub(super) const fn new(
        inner: &'a HistoryInner,
        store: &'a Store,
        (key, pages): (&'a [u8], u32),
        open: Vec<Arc<RingEntry>>,
    ) -> Self {
        Self {
            inner,
            store,
            key,
            open,
            page: None,
            pages,
            read: 0,
        }
    }

    pub(super) fn versions(
        &mut self,
        current: Option<&Arc<Record>>,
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
            let step = match self.step(&position, 0) {
                // The client can continue from the last version found.
                Err(HistoryError::TooFar { .. }) if !found.versions.is_empty() => {
                    found.more = true;
                    found.oldest = self.inner.query_floor() + 1;
                    return Ok(found);
                }
                Ok(None) => self.kept_step(position)?,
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

    /// Returns the key's last change at or below the floor, if it was kept.
    fn kept(&self) -> io::Result<Option<KeptChange>> {
        let kept = self.store.kept.lock();
        let change = kept.get(self.key, self.inner.floor())?;
        Ok(change.filter(|it| it.version.revision > self.inner.erased()))
    }

    /// Returns the kept change, if it is the trimmed change that `position` refers to.
    fn kept_step(&self, position: VersionCursor) -> io::Result<Option<VersionStep>> {
        let Some(KeptChange {
            mut version,
            previous,
            ..
        }) = self.kept()?
        else {
            return Ok(None);
        };
        match (position, version.kind) {
            (VersionCursor::At(record), ChangeKind::Put)
                if record.mod_revision == version.revision =>
            {
                version.record = Some(record);
            }
            (VersionCursor::EndBefore(bound), ChangeKind::Delete) if version.revision < bound => {}
            _ => return Ok(None),
        }
        let previous = Some(previous);
        Ok(Some(VersionStep { version, previous }))
    }

    /// Returns the record at a revision below the floor: that of the kept change, or the one before.
    /// Any later one may have been skipped by a restore, which only the trimmed pages could tell.
    /// `unchanged` is the present record, if that is not newer than the revision.
    fn kept_value(
        &self,
        revision: u64,
        unchanged: Option<Arc<Record>>,
    ) -> Result<Option<Arc<Record>>, HistoryError> {
        let Some(KeptChange {
            version, previous, ..
        }) = self.kept()?
        else {
            return Err(self.inner.gone());
        };
        if revision == version.revision - 1 {
            return Ok(Some(previous));
        }
        match version.kind {
            _ if revision != version.revision => Err(self.inner.gone()),
            ChangeKind::Delete => Ok(None),
            _ => (unchanged.filter(|it| it.mod_revision == revision).map(Some))
                .ok_or_else(|| self.inner.gone()),
        }
    }

    /// Returns a cursor to the newest change before a revision. The key must have changed since.
    fn seek_before(&self, before: u64) -> io::Result<VersionCursor> {
        match self
            .inner
            .replaced_value(self.key, before.saturating_sub(1))
        {
            Ok(Some(record)) => Ok(VersionCursor::At(record)),
            Ok(None) | Err(MissingChanges::Gone { .. }) => Ok(VersionCursor::EndBefore(before)),
            Err(MissingChanges::Failed(error)) => Err(error),
        }
    }

    pub(super) fn value_at(
        &mut self,
        current: Option<&Arc<Record>>,
        revision: u64,
    ) -> Result<Option<Arc<Record>>, HistoryError> {
        let mut position = newest(current);
        let record = loop {
            match position {
                // This record was already current at `revision`.
                VersionCursor::At(record) if record.mod_revision <= revision => break Some(record),
                _ if self.inner.query_floor() > revision => break None,
                _ => match self.step(&position, revision)? {
                    Some(step) => position = step.older(),
                    // The key did not exist at `revision`.
                    None => break None,
                },
            }
        };
        match self.inner.query_floor() > revision {
            true => self.kept_value(revision, record),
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
            let sets = page.sets.iter().rev().map(|set| &set.head);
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
        position: &VersionCursor,
        after: u64,
    ) -> Result<Option<VersionStep>, HistoryError> {
        let at = match position {
            VersionCursor::At(record) => record.mod_revision,
            VersionCursor::EndBefore(bound) => match self.end_between(after, *bound)? {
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
            let set = StoredSet::whole(entry.set());
            return Ok(step_of(&set, self.key, self.store)?);
        }
        let (key, store, sets) = (self.key, self.store, self.sets_around(revision)?);
        match sets.binary_search_by_key(&revision, |set| set.head.revision) {
            Ok(at) => Ok(step_of(&sets[at], key, store)?),
            Err(_) => Ok(None),
        }
    }

    /// Returns the sets of the page that would contain a revision, and keeps that page.
    fn sets_around(&mut self, revision: u64) -> Result<&[StoredSet], HistoryError> {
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
        let is_between = |set: &ChangeSet| after < set.revision && set.revision < bound;
        let is_end = |set: &ChangeSet| is_between(set) && page::ends(set).any(|it| it == key);
        let ends_key = |it: &StoredChange| it.kind() != ChangeKind::Put && is_of(it, key);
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
                let end = sets.find(|it| is_between(&it.head) && it.changes.iter().any(ends_key));
                newest = end.map(|set| set.head.revision);
            }
            if newest.is_some() {
                return Ok(newest);
            }
            upto = run.map_or(stored.header.after, |run| run.after);
        }
        Ok(None)
    }
}

fn newest(current: Option<&Arc<Record>>) -> VersionCursor {
    match current {
        Some(record) => VersionCursor::At(record.clone()),
        None => VersionCursor::EndBefore(u64::MAX),
    }
}

fn is_of(change: &StoredChange, key: &[u8]) -> bool {
    change.key().is_some_and(|it| **it == *key)
}

/// Returns `None` if the set does not change the key, or has been trimmed meanwhile.
fn step_of(set: &StoredSet, key: &[u8], store: &Store) -> io::Result<Option<VersionStep>> {
    let Some(stored) = set.changes.iter().find(|it| is_of(it, key)) else {
        return Ok(None);
    };
    let change = stored.clone().load(&store.segments)?;
    let change = change.as_ref().and_then(|it| it.of_key());
    Ok(change.map(|change| VersionStep {
        version: Version::of(&set.head, stored.kind(), change.record.cloned()),
        previous: change.previous.cloned(),
    }))
}
