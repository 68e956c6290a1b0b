//! The durable log: entries, vote and commit index. `docs/internals/log.md` has the file format and
//! the rules of recovery.
//!
//! Nothing is acknowledged before it is synced (invariant 3). Only a vote in a new term makes Raft wait
//! for the disk, and no read waits for a write.

mod deletion;
mod erasure;
mod files;
#[cfg(any(test, feature = "fuzzing"))]
pub(super) mod fuzzing;
mod index;
mod queue;
mod record;
mod recovery;
mod salvage;
mod summary;
mod tail;
#[cfg(test)]
pub(super) mod tests;
mod torn_end;
mod writer;

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::{io, thread};

use conclave_base::runtime;
use openraft::storage::IOFlushed;
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};

use super::SyncMonitor;
use super::log_facts::{LogBounds, encoded_size, must_sync_vote};
use crate::metrics::Metrics;
use crate::raft::{Entry, LogId, TypeConfig, Vote};
use files::LogFolder;
use index::EntryIndex;
use queue::{LogQueue, SyncWaiter, stopped};
use record::LogRecord;
use recovery::LogCheck;
pub(super) use salvage::cut_at_damage;
use writer::{FileLimits, LogWriter};

/// Handle to the durable log; clones share it. Dropping the last clone closes the log in the background.
#[derive(Clone)]
pub struct Wal(Arc<WalInner>);

struct WalInner {
    folder: LogFolder,
    queue: Arc<LogQueue>,
    index: Arc<Mutex<EntryIndex>>,
    monitor: SyncMonitor,
    /// Every entry before this index is known to be durable and durably marked as committed.
    durably_committed: AtomicU64,
    /// Closes when the log's threads have ended.
    running: watch::Sender<()>,
}

impl Drop for WalInner {
    fn drop(&mut self) {
        self.queue.close();
    }
}

impl std::fmt::Debug for Wal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Wal").finish_non_exhaustive()
    }
}

impl Wal {
    /// Opens or creates the log; syncs are counted in `metrics`. Blocks while it verifies every file.
    ///
    /// # Errors
    ///
    /// `InvalidData` if files are damaged or missing, and `WouldBlock` if the log is open. Other kinds
    /// come from the file system.
    pub fn open(directory: &Path, metrics: Metrics) -> io::Result<Self> {
        Self::open_checked(directory, metrics, &|_, _| Ok(()))
    }

    /// As [`Self::open`], but `check` may refuse the verified log before any log file is changed.
    pub(super) fn open_checked(
        directory: &Path,
        metrics: Metrics,
        check: LogCheck<'_>,
    ) -> io::Result<Self> {
        let folder = LogFolder(directory.to_owned());
        let lock = folder.lock()?;
        let writer = LogWriter::open(folder.clone(), FileLimits::USUAL, check)?;
        let (queue, (running, has_threads)) = (Arc::<LogQueue>::default(), watch::channel(()));
        queue.state.lock().summary = writer.summary;
        let wal = Self(Arc::new(WalInner {
            folder: folder.clone(),
            queue: queue.clone(),
            index: writer.index.clone(),
            monitor: writer.monitor.clone(),
            durably_committed: writer.summary.bounds.uncommitted().into(),
            running,
        }));
        let (purged, to_delete) = mpsc::channel();
        let named = |name: &str| thread::Builder::new().name(name.to_owned());
        named("log-delete").spawn(move || {
            // This ends after the writer, which holds the sender.
            deletion::run(&folder, &to_delete);
            drop((lock, has_threads));
        })?;
        named("log-sync").spawn(move || queue.run(writer, &purged, &metrics))?;
        Ok(wal)
    }

    /// Syncs the queued records, and closes all files. The folder may then be moved.
    pub(super) async fn close(&self) {
        self.0.queue.close();
        self.0.running.closed().await;
        self.0.index.lock().clear();
    }

    pub(super) fn monitor(&self) -> &SyncMonitor {
        &self.0.monitor
    }

    pub(super) fn bounds(&self) -> LogBounds {
        self.0.queue.state.lock().summary.bounds
    }

    pub(super) fn vote(&self) -> Option<Vote> {
        self.0.queue.state.lock().summary.vote
    }

    /// Returns the vote and the bounds as of the last completed sync, also after [`Self::close`].
    pub(super) fn synced(&self) -> (Option<Vote>, LogBounds) {
        let summary = self.0.index.lock().summary;
        (summary.vote, summary.bounds)
    }

    /// Returns the size of the synced entries in the files.
    pub(super) fn stored_bytes(&self) -> u64 {
        self.0.index.lock().stored_bytes()
    }

    /// Returns the index before the newest files that together reach `bytes` or `files`, or else before
    /// the whole log.
    pub(super) fn before_newest(&self, bytes: u64, files: u64) -> u64 {
        self.0.index.lock().before_newest(bytes, files)
    }

    /// Reads `[start, end)`, stopping after the entry that reaches `max_bytes`.
    pub(super) async fn read(
        &self,
        start: u64,
        end: u64,
        mut max_bytes: usize,
    ) -> io::Result<Vec<Entry>> {
        let (stored, newest) = {
            let state = self.0.queue.state.lock();
            let bounds = state.summary.bounds;
            let tail_start = state.tail.first_index().unwrap_or(bounds.next());
            let older = start.max(bounds.first())..end.min(tail_start);
            if older.is_empty() {
                return Ok(state.tail.read(start..end, max_bytes));
            }
            let stored = self.0.index.lock().locate(&older, &mut max_bytes);
            (stored, state.tail.read(start..end, max_bytes))
        };
        if self.0.running.is_closed() {
            return Err(stopped());
        }
        let mut entries = runtime::blocking(move || index::read(stored)).await??;
        entries.extend(newest);
        Ok(entries)
    }

    /// Queues a record, which the next sync covers.
    fn submit(&self, record: LogRecord) -> io::Result<()> {
        self.0.queue.submit([(record, 0)], None)
    }

    /// Waits until everything written so far is durable.
    pub(super) async fn sync(&self) -> io::Result<()> {
        let (uncommitted, (done, synced)) = (self.bounds().uncommitted(), oneshot::channel());
        self.0
            .queue
            .submit([], Some(Box::new(|result| drop(done.send(result)))))?;
        synced.await.map_err(|_dropped| stopped())??;
        self.0
            .durably_committed
            .fetch_max(uncommitted, Ordering::AcqRel);
        Ok(())
    }

    /// Waits until a committed entry and a commit index that covers it are durable.
    pub(super) async fn sync_commit(&self, index: u64) -> io::Result<()> {
        match index < self.0.durably_committed.load(Ordering::Acquire) {
            true => Ok(()),
            false => self.sync().await,
        }
    }

    pub(super) async fn save_vote(&self, vote: Vote) -> io::Result<()> {
        let must_sync = must_sync_vote(self.vote(), &vote);
        self.submit(LogRecord::Vote(vote))?;
        if !must_sync {
            return Ok(());
        }
        let _no_room = self.monitor().syncing_vote(vote.leader_id.term);
        // A vote that a crash erases could be given again, to another candidate (invariant 3).
        self.sync().await
    }

    /// Queues the commit index, unless it is that of a snapshot beyond the log's end.
    pub(super) fn save_committed(&self, id: LogId) -> io::Result<()> {
        let bounds = self.bounds();
        match bounds.committed < Some(id) && Some(id) <= bounds.last && id.index() < bounds.next() {
            true => self.submit(LogRecord::Commit(id)),
            false => Ok(()),
        }
    }

    pub(super) fn append(
        &self,
        entries: Vec<Entry>,
        done: IOFlushed<TypeConfig>,
    ) -> io::Result<()> {
        let sizes: Vec<usize> = entries
            .iter()
            .map(|entry| encoded_size(&entry.payload))
            .collect();
        let unsynced = self.monitor().hold(sizes.iter().sum());
        let waiter: SyncWaiter = Box::new(move |result| {
            drop(unsynced);
            done.io_completed(result);
        });
        let records = entries
            .into_iter()
            .map(|it| LogRecord::Entry(it.log_id, it.payload));
        self.0.queue.submit(records.zip(sizes), Some(waiter))
    }

    /// Removes the entries after `last`. The sync of the next append or snapshot covers this.
    pub(super) fn truncate_after(&self, last: Option<LogId>) -> io::Result<()> {
        let bounds = self.bounds();
        match last.map_or(0, |id| id.index() + 1) < bounds.next() {
            true => self.submit(LogRecord::TruncateAfter(last.max(bounds.purged))),
            false => Ok(()),
        }
    }

    /// Drops entries up to `upto` and starts a sync, after which their files are deleted. On a full
    /// disk no other write would start that sync.
    pub(super) fn purge(&self, upto: LogId) -> io::Result<()> {
        let bounds = self.bounds();
        let record = (upto.index() >= bounds.first()).then_some((LogRecord::Purge(upto), 0));
        self.0.queue.submit(record, Some(Box::new(drop)))
    }
}
