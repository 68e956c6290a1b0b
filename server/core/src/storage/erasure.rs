//! The log files, snapshots and folders that may hold values from before an erasure.

use std::io;

use conclave_base::runtime;

use super::{Snapshots, Wal, layout};

/// The files of one node; clones share them.
#[derive(Debug, Clone)]
pub(crate) struct ErasableFiles {
    /// `None` if the log has no files.
    pub(super) wal: Option<Wal>,
    pub(super) snapshots: Snapshots,
}

impl ErasableFiles {
    /// Lets a new log file begin after the applied entry `floor`. Returns the index up to which the log,
    /// now purged up to `purged`, must still be purged; `None` once nothing older is left.
    pub(crate) async fn separate_log(&self, floor: u64, purged: u64) -> io::Result<Option<u64>> {
        match &self.wal {
            Some(wal) => wal.separate_erased(floor).await,
            None => Ok((purged < floor).then_some(floor)),
        }
    }

    /// Deletes all snapshots but the current one. Returns the folders that a repair has set aside, which
    /// only an operator may delete.
    pub(crate) async fn delete_older_snapshots(&self) -> io::Result<Vec<String>> {
        let snapshots = self.snapshots.clone();
        let delete = move || {
            snapshots.keep_only_current()?;
            let directory = snapshots.data_directory();
            directory.map_or(Ok(Vec::new()), layout::set_aside_folders)
        };
        runtime::blocking(delete).await?
    }
}
