//! The name index: finds the stored changes of a key or a range.
//!
//! The index is a list of runs (`run`), each of which records the revisions that it covers. Pages
//! that no run covers are scanned, until the writer has indexed them. Such pages come from a version
//! without this index, from the run that was open at a restart, or from a damaged run.
//!
//! A run is stored after its pages, in the same segments. So a crash that loses a page also loses
//! its run, and trimming deletes no run before its pages. Versions without the index ignore runs.

mod posting;
mod run;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::RwLock;

use super::HistoryInner;
use super::page::{self, PageRecord};
use super::store::Store;
use super::stored::StoredSet;
pub(super) use posting::{Posting, PostingQuery, read_changes};
pub(super) use run::RunCoverage;
use run::{OpenRun, PostingVisitor, StoredRun};

/// Usual size of a stored posting without its name.
pub(super) const POSTING_BYTES: usize = 24;

#[derive(Debug, Default)]
pub(super) struct NameIndex {
    /// The stored runs by their last revision. Their revisions are disjoint.
    runs: RwLock<BTreeMap<u64, Arc<StoredRun>>>,
    /// The run of the newest pages. It is replaced only after `runs` has it.
    open: RwLock<OpenRun>,
    may_have_gaps: AtomicBool,
}

fn run_name(last: u64) -> Vec<u8> {
    [b"n".as_slice(), &last.to_be_bytes()].concat()
}

/// For the writer, which holds its lock.
impl Store {
    /// Loads the runs between two revisions, and removes all other records of runs.
    pub(super) fn load_runs(&self, floor: u64, taken: u64) -> io::Result<()> {
        let (mut from, mut covered) = (run_name(0), 0);
        while let Some((name, record)) = self.index.first(&from, &run_name(u64::MAX))? {
            let is_usable = |run: &StoredRun| {
                let RunCoverage { after, last, .. } = run.coverage;
                covered <= after && floor < last && last <= taken
            };
            if let Some(run) = StoredRun::load(&self.segments, &record).filter(is_usable) {
                covered = run.coverage.last;
                self.names.runs.write().insert(covered, Arc::new(run));
            } else {
                self.index.remove(&name)?;
            }
            from = [&name[..], &[0]].concat();
        }
        self.begin_run(taken);
        self.names.may_have_gaps.store(true, Ordering::Release);
        Ok(())
    }

    pub(super) fn begin_run(&self, after: u64) {
        *self.names.open.write() = OpenRun::after(after);
    }

    /// Adds the page that was just stored.
    pub(super) fn index_names(
        &self,
        page: &PageRecord,
        body: &[u8],
        sets: &[StoredSet],
    ) -> io::Result<()> {
        self.names.open.write().add(page, body, sets)?;
        let open = self.names.open.read();
        if open.is_full() {
            self.store_run(&open)?;
            drop(open);
            self.begin_run(page.header.last);
        }
        Ok(())
    }

    fn store_run(&self, run: &OpenRun) -> io::Result<()> {
        let (last, run) = (run.coverage.last, run.store(&self.segments)?);
        let record = postcard::to_stdvec(&run.record).map_err(io::Error::other)?;
        self.index.insert(&run_name(last), &record)?;
        self.names.runs.write().insert(last, Arc::new(run));
        Ok(())
    }

    pub(super) fn trim_runs(&self, floor: u64) -> io::Result<()> {
        let trimmed: Vec<u64> = self
            .names
            .runs
            .read()
            .range(..=floor)
            .map(|(last, _)| *last)
            .collect();
        trimmed
            .into_iter()
            .try_for_each(|last| self.remove_run(last))
    }

    fn remove_run(&self, last: u64) -> io::Result<()> {
        self.names.runs.write().remove(&last);
        self.index.remove(&run_name(last))
    }

    /// Returns the revision before the newest pages that no run covers.
    fn newest_gap(&self, floor: u64) -> Option<u64> {
        let mut end = self.names.open.read().coverage.after;
        for run in self.names.runs.read().values().rev() {
            if run.coverage.last < end {
                return (floor < end).then_some(floor.max(run.coverage.last));
            }
            end = run.coverage.after;
        }
        (floor < end).then_some(floor)
    }
}

/// For readers.
impl Store {
    /// Visits the selected postings of the run that covers `revision`. Returns `None` if the pages
    /// must be scanned, or if that is faster. Some postings may have been visited even then.
    pub(super) fn visit_postings(
        &self,
        revision: u64,
        query: &PostingQuery<'_>,
        visit: PostingVisitor<'_>,
    ) -> io::Result<Option<RunCoverage>> {
        {
            let open = self.names.open.read();
            if open.coverage.after < revision && revision <= open.coverage.last {
                open.visit(query, visit);
                return Ok(Some(open.coverage));
            }
        }
        let is_useful = |run: &Arc<StoredRun>| query.is_for_past || !run.is_dense(query);
        let Some(run) = self.run_of(revision).filter(is_useful) else {
            return Ok(None);
        };
        if run.visit(&self.segments, query, visit).is_some() {
            return Ok(Some(run.coverage));
        }
        self.remove_run(run.coverage.last)?;
        self.names.may_have_gaps.store(true, Ordering::Release);
        Ok(None)
    }

    /// Visits the selected postings of the pages after a revision, by scanning them. Returns the
    /// last revision that was scanned.
    pub(super) fn scan_postings(
        &self,
        after: u64,
        query: &PostingQuery<'_>,
        visit: PostingVisitor<'_>,
    ) -> io::Result<u64> {
        let run = self.scan_run(after)?;
        run.visit(query, visit);
        Ok(run.coverage.last)
    }

    fn run_of(&self, revision: u64) -> Option<Arc<StoredRun>> {
        let runs = self.names.runs.read();
        let (_, run) = runs.range(revision..).next()?;
        (run.coverage.after < revision).then(|| run.clone())
    }

    /// Builds a run of the pages after a revision, up to the next run.
    fn scan_run(&self, after: u64) -> io::Result<OpenRun> {
        let mut run = OpenRun::after(after);
        while let Some(record) = page::following(&self.index, run.coverage.last)?
            && let Some(page) = record.read(self)?
        {
            run.add(&record, &page.body, &page.sets)?;
            let last = run.coverage.last;
            if run.is_full()
                || self.run_of(last + 1).is_some()
                || last >= self.names.open.read().coverage.after
            {
                break;
            }
        }
        Ok(run)
    }
}

impl HistoryInner {
    /// Stores one run of pages that have none. Returns true if there may be more such pages.
    pub(super) fn index_older_pages(&self) -> bool {
        let _writer = self.writer.lock();
        let indexed = self.using(|store| {
            let has_gaps = store.names.may_have_gaps.swap(false, Ordering::AcqRel);
            let Some(after) = has_gaps
                .then(|| store.newest_gap(self.query_floor()))
                .flatten()
            else {
                return Ok(false);
            };
            match store.scan_run(after) {
                Ok(run) if run.coverage.last > after => store.store_run(&run)?,
                Ok(_) => return Ok(false),
                // A damaged page disables history only when a client needs it.
                Err(error) => {
                    tracing::warn!("history after revision {after} cannot be indexed: {error}");
                    return Ok(false);
                }
            }
            store.names.may_have_gaps.store(true, Ordering::Release);
            Ok(true)
        });
        indexed.unwrap_or(false)
    }
}
