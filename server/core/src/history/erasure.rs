//! Erases the changes up to a revision.
//!
//! No segment holds both erased and later changes: the writer begins a new one between them. So
//! trimming to that revision deletes every file with an erased value. No later change refers to an erased one,
//! and the kept changes are all removed. sled has only revisions, times and offsets.
//!
//! Every step can be repeated, and a start repeats them all. So a crash needs no record of its own.

use std::io;
use std::sync::atomic::Ordering;

use super::store::Store;
use super::trim::TrimBacklog;
use super::writer::PageWriter;
use super::{HistoryInner, page};

impl HistoryInner {
    pub(super) fn erased(&self) -> u64 {
        self.erased.load(Ordering::Acquire)
    }

    /// Returns the revision after which a query gets every change. Only open streams read before it.
    pub(super) fn query_floor(&self) -> u64 {
        self.floor().max(self.erased())
    }

    /// Begins a new segment after the revision `erased`, unless that is done. The writer must have
    /// taken that revision.
    pub(super) fn separate_erased(
        &self,
        store: &Store,
        writer: &mut PageWriter,
        erased: u64,
    ) -> io::Result<()> {
        if writer.separated >= erased {
            return Ok(());
        }
        self.close_page(store, writer)?;

        // A later page shows that an earlier process has begun the segment.
        let newest = page::at_or_below(&store.index, u64::MAX)?;
        if newest.is_none_or(|page| page.header.last <= erased) {
            store.segments.begin_next()?;

            // No run with erased names may get into the new segment, neither now nor after a start.
            store.begin_run(self.taken());
            let floor = self.floor().max(erased);
            store.index.insert(page::META_FLOOR, &floor.to_be_bytes())?;
        }
        writer.separated = erased;
        Ok(())
    }

    /// See [`crate::events::Archive::delete_erased`].
    pub(super) fn delete_erased(&self) -> io::Result<()> {
        let (mut writer, erased) = (self.writer.lock(), self.erased());
        self.using(|store| {
            if self.taken() < erased {
                self.start_over(store, &mut writer, erased)?;
            }
            self.separate_erased(store, &mut writer, erased)?;
            store.kept.lock().erase(erased)?;
            self.floor.fetch_max(erased, Ordering::AcqRel);
            while self.drop_pages(store, &mut writer, None)? == TrimBacklog::Some {}
            self.trim(store, &mut writer)
        })?;
        drop(writer);
        self.store()?.segments.sync_deletions()
    }
}
