//! Finds the log files that may hold an entry from before an erasure.
//!
//! Each file begins with the log's bounds at that moment. If the erasure was committed by then, the file
//! and all later ones have only later entries, even among those that were truncated. The files
//! themselves thus show what is left to do, also after a crash.

use std::io;

use conclave_base::runtime;
use tokio::sync::oneshot;

use super::Wal;
use super::files::LogFolder;
use super::queue::stopped;
use super::record::{self, LogRecord};
use super::writer::HEADER_BYTES;
use crate::storage::log_facts::LogBounds;

/// The oldest file that was begun after an erasure.
struct LaterFile {
    /// The index of the last entry before the file.
    after: u64,
    is_oldest: bool,
}

fn has_committed(bounds: LogBounds, index: u64) -> bool {
    bounds.uncommitted().max(bounds.first()) > index
}

fn first_file_after(folder: &LogFolder, floor: u64) -> io::Result<Option<LaterFile>> {
    let mut header = Vec::new();
    for (position, file) in folder.files()?.iter().enumerate() {
        let bytes = file.length()?.min(HEADER_BYTES as u64) as u32;
        file.read(0..bytes, &mut header)?;
        if let Ok((LogRecord::State(summary), _)) = record::parse(&header)
            && has_committed(summary.bounds, floor)
        {
            return Ok(Some(LaterFile {
                after: summary.bounds.next().saturating_sub(1),
                is_oldest: position == 0,
            }));
        }
    }
    Ok(None)
}

impl Wal {
    /// Makes sure that a file begins after the applied entry `floor`. Returns the index up to which the
    /// log must be purged to delete the files before that one; `None` once they are gone.
    pub(in crate::storage) async fn separate_erased(&self, floor: u64) -> io::Result<Option<u64>> {
        let folder = self.0.folder.clone();
        let found = match runtime::blocking(move || first_file_after(&folder, floor)).await? {
            // A purged file was deleted meanwhile.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Some(floor)),
            found => found?,
        };
        match found {
            Some(file) if file.is_oldest => return Ok(None),
            // A truncation may have shortened the log since.
            Some(file) => return Ok(Some(file.after.min(self.bounds().next().saturating_sub(1)))),
            None => {}
        }

        // The log learns of an installed snapshot later than the state does.
        if has_committed(self.bounds(), floor) {
            let (done, begun) = oneshot::channel();
            let waiter = Box::new(|result| drop(done.send(result)));
            self.0.queue.end_file(waiter)?;
            begun.await.map_err(|_dropped| stopped())??;
        }
        Ok(Some(floor))
    }
}
