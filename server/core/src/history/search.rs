//! Forward reads by key and range: the changes for a watch, and the records of a past revision.

use std::io;
use std::sync::Arc;

use conclave_state::Record;

use super::HistoryInner;
use super::names::{self, Posting, PostingQuery};
use super::page::{self, damaged};
use super::store::Store;
use super::stored::StoredSet;
use crate::events::{
    ChangeLocation, ChangeSearch, MissingChanges, PastRecord, ReplacedRecords, RingEntry,
};

/// Runs and pages that one search looks at before other readers get their turn.
const MAX_SEARCH_STEPS: usize = 128;

fn missing(after: u64) -> io::Error {
    damaged(format!("revisions after {after} are missing"))
}

impl HistoryInner {
    /// Runs a read that needs every change after a revision. Missing data is damage, unless it was
    /// trimmed meanwhile.
    fn reading_after<T>(
        &self,
        revision: u64,
        read: impl FnOnce(&Store) -> Result<T, MissingChanges>,
    ) -> Result<T, MissingChanges> {
        self.using(|store| match (read(store), self.floor()) {
            (_, floor) if floor > revision => Ok(Err(MissingChanges::Gone { oldest: floor + 1 })),
            (Err(MissingChanges::Failed(error)), _) => Err(error),
            (result, _) => Ok(result),
        })?
    }

    /// Returns the open page's sets after a revision. Call this before looking for a stored page,
    /// so that a page that is stored meanwhile is not missed.
    fn open_after(&self, revision: u64) -> Vec<Arc<RingEntry>> {
        let open = self.open.read();
        open[open.partition_point(|entry| entry.revision() <= revision)..].to_vec()
    }

    /// See [`crate::events::Archive::search`].
    pub(super) fn search(&self, search: &mut ChangeSearch) -> Result<(), MissingChanges> {
        let (upto, filter) = (search.upto.min(self.taken()), search.filter.clone());
        self.reading_after(search.after, |store| {
            for _ in 0..MAX_SEARCH_STEPS {
                let after = search.after;
                if after >= upto {
                    break;
                }
                let query = PostingQuery {
                    ranges: filter.ranges(),
                    kinds: filter.kinds(),
                    after,
                    upto,
                    is_for_past: false,
                };
                let mut postings = Vec::new();
                let run = store.visit_postings(after + 1, &query, &mut |name, posting| {
                    postings.extend((name.is_empty() || filter.has_name(name)).then_some(*posting));
                    true
                })?;
                // Only a scan sees whether a restore has skipped the resume point.
                let goes_on = match run.filter(|run| run.restored_at <= after) {
                    Some(run) => examine_postings(store, postings, run.last.min(upto), search)?,
                    None => self.examine_page(store, search)?,
                };
                if !goes_on {
                    break;
                }
            }
            Ok(())
        })
    }

    /// Examines the rest of the page at the search's position. Returns false if the search has ended.
    fn examine_page(
        &self,
        store: &Store,
        search: &mut ChangeSearch,
    ) -> Result<bool, MissingChanges> {
        let after = search.after;
        let (open, filter) = (self.open_after(after), search.filter.clone());
        let load = |set: StoredSet| {
            let set = set.load(&store.segments, |it| filter.selects(it.kind(), it.name()))?;
            io::Result::Ok(Arc::new(RingEntry::new(set.ok_or_else(|| missing(after))?)))
        };
        let (mut sets, open) = match page::following(&store.index, after)? {
            Some(record) => (
                record.read(store)?.map_or(Vec::new(), |it| it.sets),
                Vec::new(),
            ),
            None => (Vec::new(), open),
        };
        sets.retain(|set| set.head.revision > after);
        if sets.is_empty() && open.is_empty() {
            return Err(missing(after).into());
        }
        let mut bytes = 0;
        for entry in sets.into_iter().map(load).chain(open.into_iter().map(Ok)) {
            let entry = entry?;
            if !search.examine(&entry)? {
                return Ok(false);
            }
            bytes += entry.bytes();
        }
        // A next page that does not fit into the batch would be decoded twice.
        Ok(search.has_room(bytes))
    }

    /// See [`crate::events::Archive::find_replaced`].
    pub(super) fn find_replaced(
        &self,
        replaced: &mut ReplacedRecords,
        upto: u64,
    ) -> Result<(), MissingChanges> {
        let after = replaced.revision;
        self.reading_after(after, |store| {
            let open = self.open_after(after);
            replaced.add_entries(&open, upto);
            // The open page may be stored meanwhile, and must not count twice.
            let upto = open
                .first()
                .map_or(upto, |first| upto.min(first.revision() - 1));
            let mut position = after;
            while position < upto {
                let range = replaced.range.clone();
                let ranges = std::slice::from_ref(&range);
                let query = PostingQuery {
                    ranges,
                    kinds: u8::MAX,
                    after,
                    upto,
                    is_for_past: true,
                };
                let add = |replaced: &mut ReplacedRecords, key: &[u8], posting: &Posting| {
                    posting.revision <= position
                        || replaced.add(key, PastRecord::ReplacedBy(posting.location))
                };
                let counted = replaced.count;
                let run = store
                    .visit_postings(position + 1, &query, &mut |key, it| add(replaced, key, it))?;
                let last = if let Some(run) = run {
                    run.last
                } else {
                    replaced.count = counted;
                    store.scan_postings(position, &query, &mut |key, it| add(replaced, key, it))?
                };
                if last == position {
                    // Only the open page may remain.
                    let stored = page::following(&store.index, position)?;
                    let is_next = |first: &Arc<RingEntry>| {
                        stored.is_none_or(|page| page.header.last >= first.revision())
                    };
                    return open
                        .first()
                        .filter(|it| is_next(it))
                        .map(drop)
                        .ok_or_else(|| missing(position).into());
                }
                position = last;
            }
            Ok(())
        })
    }

    /// Returns the record at `revision` of a key that has changed since.
    pub(super) fn replaced_value(
        &self,
        key: &[u8],
        revision: u64,
    ) -> Result<Option<Arc<Record>>, MissingChanges> {
        let mut replaced = ReplacedRecords::of_key(key, revision);
        self.find_replaced(&mut replaced, self.taken())?;
        let record = replaced.into_record().map(|record| match record {
            PastRecord::Loaded(record) => Ok(record.into_owned()),
            PastRecord::ReplacedBy(change) => self.replaced_record(change, revision),
        });
        record.transpose()
    }

    /// See [`crate::events::Archive::replaced_record`].
    pub(super) fn replaced_record(
        &self,
        change: ChangeLocation,
        revision: u64,
    ) -> Result<Arc<Record>, MissingChanges> {
        self.reading_after(revision, |store| {
            let set = names::read_changes(&store.segments, &[change])?;
            let record = set.and_then(|set| set.changes.first()?.of_key()?.previous.cloned());
            record.ok_or_else(|| missing(revision).into())
        })
    }
}

/// Examines all matches up to revision `last`. Returns false if the search has ended.
fn examine_postings(
    store: &Store,
    mut postings: Vec<Posting>,
    last: u64,
    search: &mut ChangeSearch,
) -> Result<bool, MissingChanges> {
    postings.sort_unstable_by_key(|it| (it.revision, it.location.offset));
    for revision in postings.chunk_by(|one, other| one.revision == other.revision) {
        let locations: Vec<_> = revision.iter().map(|posting| posting.location).collect();
        if !search.has_room(locations.iter().map(|it| it.bytes as usize).sum()) {
            return Ok(false);
        }
        let set = names::read_changes(&store.segments, &locations)?;
        if !search.examine(&Arc::new(RingEntry::new(
            set.ok_or_else(|| missing(search.after))?,
        )))? {
            return Ok(false);
        }
    }
    search.after = last;
    Ok(true)
}
