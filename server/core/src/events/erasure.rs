//! Erased changes. New readers, snapshots and backups lose them at once. Streams that are already open
//! can read them until they are dropped.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};

use super::Events;

/// The last revision that each kind of reader has lost; 0 if nothing was erased.
#[derive(Debug, Default)]
pub(super) struct ErasedRevisions {
    hidden: AtomicU64,
    dropped: AtomicU64,
}

impl Events {
    /// Hides the changes up to a revision. Must precede the publishing of any later change, so that the
    /// archive keeps the two apart.
    pub(crate) fn hide_erased(&self, revision: u64) {
        if let Some(archive) = self.0.archive.get() {
            archive.hide_erased(revision);
        }
        self.0.erased.hidden.fetch_max(revision, Ordering::AcqRel);
    }

    /// Returns the last erased revision, or 0. The state at that revision can still be read.
    #[must_use]
    pub(crate) fn erased(&self) -> u64 {
        self.0.erased.hidden.load(Ordering::Acquire)
    }

    /// Takes the changes up to an erased revision from the open streams too.
    pub(crate) fn drop_erased(&self, revision: u64) {
        let mut ring = self.0.ring.write();
        self.0.erased.dropped.fetch_max(revision, Ordering::AcqRel);
        ring.drop_upto(revision);
        self.0.selections.lock().clear();
        self.0.past_counts.lock().clear();
    }

    /// Returns the last revision that not even an open stream can read.
    pub(super) fn dropped(&self) -> u64 {
        self.0.erased.dropped.load(Ordering::Acquire)
    }

    /// Deletes the archive's files with erased changes. Blocks.
    ///
    /// # Errors
    ///
    /// Some of them remain. The call can be repeated.
    pub(crate) fn delete_erased(&self) -> io::Result<()> {
        let archive = self.0.archive.get();
        archive.map_or(Ok(()), |archive| archive.delete_erased())
    }
}
