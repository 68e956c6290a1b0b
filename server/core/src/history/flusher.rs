//! Flushes sled, in place of sled's own flusher thread.
//!
//! sled 0.34.7 frees its log buffers through crossbeam's epochs. Reads and writes pin an epoch, but
//! `flush` and the flusher thread do not. So they can use a buffer that another thread has freed
//! (`IoBufs::current_iobuf`), which corrupts the heap.

use std::fs::File;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError, SyncSender};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use super::index::guarded;

const FLUSH_INTERVAL: Duration = Duration::from_millis(500);

/// Writes sled's buffer to its file, and returns the number of bytes.
#[expect(clippy::disallowed_methods, reason = "the epoch is pinned")]
pub(super) fn flush(db: &sled::Db) -> sled::Result<usize> {
    let _epoch = sled::pin();
    db.flush()
}

/// A thread that flushes and syncs at intervals. Dropping this ends the thread, and waits for it.
#[derive(Debug)]
pub(super) struct IndexFlusher(Option<(SyncSender<()>, JoinHandle<()>)>);

impl IndexFlusher {
    /// Starts the thread. `file` is sled's log.
    pub(super) fn start(db: Arc<sled::Db>, file: File) -> io::Result<Self> {
        let (stop, stopped) = mpsc::sync_channel(0);
        let run = move || {
            while stopped.recv_timeout(FLUSH_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                // sled keeps a write error, and returns it from the next write or sync.
                drop(guarded(|| match flush(&db)? {
                    0 => Ok(()),
                    _ => file.sync_all(),
                }));
            }
        };
        let thread = thread::Builder::new()
            .name("history flusher".to_owned())
            .spawn(run)?;
        Ok(Self(Some((stop, thread))))
    }
}

impl Drop for IndexFlusher {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.0.take() {
            drop(stop);
            drop(thread.join());
        }
    }
}
