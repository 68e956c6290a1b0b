//! Finds the next changes that match a filter: by a short scan of the ring, or in the archive,
//! which has an index.

use std::io;
use std::sync::Arc;
use std::time::Instant;

use conclave_base::runtime;
use conclave_state::Span;

use super::ring::Ring;
use super::{Archive, Events, Filter, RingEntry, Selection};

/// Scanning more entries of the ring costs more than a look-up in the archive.
const MAX_SCANNED_ENTRIES: usize = 1_024;
/// A reader that is further behind stays in the ring while it finds a match among this many entries.
const MAX_PROBED_ENTRIES: usize = 64;

/// Why changes cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum MissingChanges {
    /// They were trimmed, or a restore has skipped the resume point.
    #[error("history starts at revision {oldest}")]
    Gone { oldest: u64 },
    #[error("history cannot be read: {0}")]
    Failed(#[from] io::Error),
}

/// A search for one batch of changes, and its result so far. A search may stop anywhere before `upto`.
#[derive(Debug, Clone)]
pub struct ChangeSearch {
    pub filter: Filter,
    /// Every change up to this revision was examined.
    pub after: u64,
    /// The last revision to examine. It must have been published.
    pub upto: u64,
    /// The matching changes of each revision that has any, oldest first.
    pub found: Vec<Arc<RingEntry>>,
    max_entries: usize,
    free_bytes: usize,
}

impl ChangeSearch {
    /// The first matching revision is found whatever its size.
    #[must_use]
    pub fn new(
        filter: &Filter,
        (after, upto): (u64, u64),
        max_entries: usize,
        max_bytes: usize,
    ) -> Self {
        Self {
            filter: filter.clone(),
            after,
            upto: upto.max(after),
            found: Vec::new(),
            max_entries,
            free_bytes: max_bytes,
        }
    }

    /// Returns a search that finds nothing, and fails unless reading can resume after `revision`.
    pub(super) fn probe(revision: u64) -> Self {
        Self::new(
            &Filter::span([], Span::EMPTY),
            (revision, revision + 1),
            0,
            0,
        )
    }

    /// Returns true if another revision of this size fits.
    #[must_use]
    pub(crate) const fn has_room(&self, bytes: usize) -> bool {
        self.found.is_empty() || (self.found.len() < self.max_entries && bytes <= self.free_bytes)
    }

    /// Examines the next revision that may match. Returns false if the search has ended.
    ///
    /// # Errors
    ///
    /// The revision is a restore that skipped the resume point.
    pub(crate) fn examine(&mut self, entry: &Arc<RingEntry>) -> Result<bool, MissingChanges> {
        let revision = entry.revision();
        if entry.set().skips(self.after) {
            return Err(MissingChanges::Gone { oldest: revision });
        }
        if revision <= self.upto
            && let Some(matching) = entry.narrowed(&self.filter)
        {
            if !self.has_room(matching.bytes()) {
                return Ok(false);
            }
            self.free_bytes = self.free_bytes.saturating_sub(matching.bytes());
            self.found.push(matching);
        }
        self.after = revision.min(self.upto);
        Ok(self.after < self.upto && self.has_room(1))
    }
}

impl Events {
    /// Searches in memory. Returns false if [`Self::search_archive`] must continue the search.
    ///
    /// # Errors
    ///
    /// A restore has skipped the resume point.
    pub(crate) fn search_recent(&self, search: &mut ChangeSearch) -> Result<bool, MissingChanges> {
        self.search_ring(&self.0.ring.read(), search)
    }

    fn search_ring(&self, ring: &Ring, search: &mut ChangeSearch) -> Result<bool, MissingChanges> {
        if search.after >= search.upto || search.after < ring.floor() {
            return Ok(search.after >= search.upto);
        }
        let is_far = self.is_archive_faster(ring, search.after, search.upto);
        let mut entries = ring.since(search.after);
        for (examined, entry) in (1..=MAX_SCANNED_ENTRIES).zip(entries.by_ref()) {
            if !search.examine(entry)? {
                return Ok(true);
            }
            if is_far && examined >= MAX_PROBED_ENTRIES * (search.found.len() + 1) {
                break;
            }
        }
        if entries.len() == 0 {
            search.after = search.upto;
        }
        Ok(!is_far || !search.found.is_empty())
    }

    /// Returns true if the archive has many of the ring's entries between two revisions.
    pub(super) fn is_archive_faster(&self, ring: &Ring, after: u64, upto: u64) -> bool {
        upto.saturating_sub(after) > MAX_SCANNED_ENTRIES as u64
            && self.archive_after(after).is_some_and(|(_, taken)| {
                ring.since(after).len() > ring.since(upto.min(taken)).len() + MAX_SCANNED_ENTRIES
            })
    }

    /// Returns the archive and its last revision, if it has the changes directly after `revision`.
    pub(super) fn archive_after(&self, revision: u64) -> Option<(&Arc<dyn Archive>, u64)> {
        let archive = self.0.archive.get()?;
        let taken = archive.taken()?;
        (archive.floor().max(self.dropped())..taken)
            .contains(&revision)
            .then_some((archive, taken))
    }

    /// Searches on disk. Cancel safe.
    ///
    /// # Errors
    ///
    /// Neither the archive nor the ring has the changes.
    pub(crate) async fn search_archive(
        &self,
        mut search: ChangeSearch,
    ) -> Result<ChangeSearch, MissingChanges> {
        let mut failure = self.gone();
        if let Some((archive, _)) = self.archive_after(search.after) {
            let turn = self.0.reads.0.clone().acquire_owned().await;
            let (archive, mut attempt) = (archive.clone(), search.clone());
            let read = move || {
                let _turn = turn;
                archive.search(&mut attempt).map(|()| attempt)
            };
            failure = match runtime::blocking(read).await? {
                Ok(search) => return Ok(search),
                Err(failure) => failure,
            };
        }
        // The ring may have what a small or failed archive lacks.
        if self.search_recent(&mut search)? {
            Ok(search)
        } else {
            Err(failure)
        }
    }

    /// Searches the changes that were published before `before`, or all. Readers with the same
    /// resume point and filter share the result.
    ///
    /// # Errors
    ///
    /// As [`Self::search_archive`].
    pub(crate) async fn select(
        &self,
        mut search: ChangeSearch,
        before: Option<Instant>,
    ) -> Result<Arc<Selection>, MissingChanges> {
        let after = search.after;
        {
            let ring = self.0.ring.read();
            search.upto = search.upto.min(ring.newest(before)).max(after);
            if let Some(shared) = self.0.selections.lock().find(&search) {
                return Ok(shared);
            }
            if self.search_ring(&ring, &mut search)? {
                return Ok(self.0.selections.lock().keep(Selection::new(after, search)));
            }
        }
        let search = Box::pin(self.search_archive(search)).await?;
        Ok(Arc::new(Selection::new(after, search)))
    }

    /// If a restore skipped `revision`, returns the revision of that restore. An unreadable
    /// archive is left for the next read to report.
    pub(crate) async fn after_restore(&self, revision: u64) -> Option<u64> {
        if !(self.oldest()..self.applied()).contains(&revision) {
            return None;
        }
        match self.select(ChangeSearch::probe(revision), None).await {
            Err(MissingChanges::Gone { oldest }) if revision >= self.oldest() => Some(oldest),
            Ok(_) | Err(_) => None,
        }
    }

    pub(super) fn gone(&self) -> MissingChanges {
        MissingChanges::Gone {
            oldest: self.oldest(),
        }
    }
}
