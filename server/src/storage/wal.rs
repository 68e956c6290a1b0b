//! The durable log: entries, vote and committed index on the `raft-log` crate.
//!
//! Nothing is acknowledged before it is synced (invariant 3). Writes share syncs: see
//! [`super::group_commit`]. Only a vote in a new term makes Raft wait for the disk: see
//! [`super::log_queue`].

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc;
use std::time::Duration;

use futures::FutureExt;
use openraft::entry::RaftEntry;
use openraft::storage::IOFlushed;
use raft_log::{Config, RaftLog, Types};
use tokio::sync::oneshot;

use super::codec::WalField;
use super::disk_space::UNDER_WAY_BYTES;
use super::group_commit::{CommitGroup, Notify, SyncWaiter, Syncs, stopped};
use super::log_facts::{LogBounds, encoded_size, must_sync_vote};
use super::log_queue::{LogQueue, LogWrite};
use super::sync_monitor::SyncMonitor;
use super::torn_tail;
use crate::metrics::Metrics;
use crate::mutants::{self, Mutant};
use crate::platform;
use crate::raft::{Entry, LogId, Payload, TypeConfig, Vote};

/// Size at which a new log file starts; a file's last record may exceed it.
pub(super) const CHUNK_BYTES: usize = 4 << 20;
/// Records per file. This bounds the cache's per-record overhead.
pub(super) const CHUNK_RECORDS: usize = 8_192;
/// Largest record: requests are at most 8 MiB.
const RECORD_BYTES: usize = 8 << 20;
/// Size of the payload cache. Entries of the open file are readable only from the cache. raft-log
/// may evict them when log ids of an older term return after a truncation; room for two files and
/// one record prevents that.
const CACHE_BYTES: usize = 2 * CHUNK_BYTES + RECORD_BYTES;
const CACHE_ITEMS: usize = 2 * CHUNK_RECORDS;
/// Space that [`Wal::secure`] preallocates after the newest file's end. It covers in-flight entries
/// and elections if another process suddenly fills the disk.
const SECURED_BYTES: u64 = 2 * UNDER_WAY_BYTES;
/// Maximum entries read per lock acquisition.
const READ_SLICE: u64 = 256;

/// The record types of raft-log.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(super) struct WalTypes;

impl Types for WalTypes {
    type LogId = WalField<LogId>;
    type LogPayload = WalField<Payload>;
    type Vote = WalField<Vote>;
    type UserData = ();
    type Callback = CommitGroup;

    fn log_index(id: &WalField<LogId>) -> u64 {
        id.0.index()
    }

    fn payload_size(payload: &WalField<Payload>) -> u64 {
        encoded_size(&payload.0) as u64
    }
}

/// Handle to the durable log; clones share it. The directory is unlocked once the last clone is
/// dropped and the log's thread has ended.
#[derive(Clone)]
pub struct Wal {
    directory: Arc<PathBuf>,
    // Dropped before `syncs`, so that the log's thread closes and syncs the log.
    queue: Arc<LogQueue>,
    syncs: Arc<Syncs>,
    /// Every entry before this index is known to be durable and durably marked as committed.
    durably_committed: Arc<AtomicU64>,
}

impl std::fmt::Debug for Wal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Wal").finish_non_exhaustive()
    }
}

impl Wal {
    /// Opens or creates the log; syncs are counted in `metrics`. Blocks while it replays every
    /// file.
    ///
    /// # Errors
    ///
    /// The log is damaged, the directory is locked by another process, or the disk fails. An
    /// incomplete last record is not an error.
    pub fn open(directory: &Path, metrics: Metrics) -> io::Result<Self> {
        std::fs::create_dir_all(directory)?;
        if let Some(parent) = directory.parent() {
            // Sync the parent, so that the new directory survives a power cut.
            File::open(parent)?.sync_all()?;
        }
        let path = directory
            .to_str()
            .ok_or_else(|| io::Error::other("the log directory's path is not UTF-8"))?;
        let mut config = Config::new(path);
        config.wal.chunk_max_size = Some(CHUNK_BYTES);
        config.wal.chunk_max_records = Some(CHUNK_RECORDS);
        config.wal.read_buffer_size = Some(1 << 20);
        config.wal.flush_batch_wait = Some(Duration::ZERO);
        config.log_cache_max_items = Some(CACHE_ITEMS);
        config.log_cache_capacity = Some(CACHE_BYTES);

        let config = Arc::new(config);
        let open = || RaftLog::<WalTypes>::open(config.clone());
        let hole = torn_tail::find(directory)?;
        let opened = match (open(), hole) {
            (Err(error), Some(hole)) if error.kind() == io::ErrorKind::InvalidData => {
                hole.cut_off()?;
                open()
            }
            (opened, _) => opened,
        };
        let log = opened.map_err(|error| torn_tail::name_file(directory, &error))?;
        let queue = Arc::new(LogQueue::new(log));
        let (jobs, received) = mpsc::channel();
        let shared = queue.clone();
        std::thread::Builder::new()
            .name("log-sync".to_owned())
            .spawn(move || shared.run(&received))?;
        let wal = Self {
            directory: Arc::new(directory.to_owned()),
            durably_committed: Arc::new(queue.summary().bounds.uncommitted().into()),
            queue,
            syncs: Syncs::new(jobs, metrics),
        };
        // Sync now: Raft treats every record found at startup as durable, but a killed process may
        // have left unsynced records in the page cache.
        let (done, synced) = mpsc::channel();
        wal.submit(LogWrite::Nothing, Some(Notify::Opening(done)))?;
        synced.recv().map_err(|mpsc::RecvError| stopped())??;
        Ok(wal)
    }

    /// Makes a write without waiting for the disk. With `notify`, a sync follows and signals it.
    fn submit(&self, write: LogWrite, notify: Option<Notify>) -> io::Result<()> {
        let waiter = notify.map(|notify| SyncWaiter(Some(notify)));
        self.queue.submit(write, waiter, &self.syncs)
    }

    /// Makes a write, and waits until it and all earlier writes are durable.
    async fn durably(&self, write: LogWrite) -> io::Result<()> {
        let (done, synced) = oneshot::channel();
        self.submit(write, Some(Notify::State(done)))?;
        match synced.await {
            Ok(result) => result,
            Err(oneshot::error::RecvError { .. }) => Err(stopped()),
        }
    }

    pub(super) fn monitor(&self) -> &SyncMonitor {
        self.syncs.monitor()
    }

    /// Preallocates [`SECURED_BYTES`] after the newest file's end whenever less than half of that
    /// is left. Blocks.
    ///
    /// # Errors
    ///
    /// The disk is full or fails.
    pub(super) fn secure(&self) -> io::Result<()> {
        let Some(path) = torn_tail::last_file(&self.directory)? else {
            return Ok(());
        };
        let file = File::options().write(true).open(path)?;
        let metadata = file.metadata()?;
        let end = metadata.len();
        // In units of 512 bytes, regardless of the file system's block size (stat(2)).
        if metadata.blocks() * 512 >= end + SECURED_BYTES / 2 {
            return Ok(());
        }
        platform::preallocate(&file, end..end + SECURED_BYTES)
    }

    pub(super) fn bounds(&self) -> LogBounds {
        self.queue.summary().bounds
    }

    pub(super) fn vote(&self) -> Option<Vote> {
        self.queue.summary().vote
    }

    /// Reads `[start, end)`, stopping after the entry that reaches `max_bytes`.
    pub(super) async fn read(
        &self,
        start: u64,
        end: u64,
        max_bytes: usize,
    ) -> io::Result<Vec<Entry>> {
        loop {
            let (before, tail_from, tail) = self.queue.tail(start, end);
            let stored = start.max(before.bounds.first())..end.min(tail_from);
            let mut read = ReadEntries {
                entries: Vec::new(),
                bytes_left: max_bytes,
            };
            if !stored.is_empty() {
                let this = self.clone();
                let slowly = move || this.read_sliced(&stored, &mut read).map(|()| read);
                read = tokio::task::spawn_blocking(slowly).await??;
            }
            read.extend(tail.into_iter().map(Ok))?;
            if self.queue.summary().rewrites == before.rewrites {
                return Ok(read.entries);
            }
        }
    }

    /// Reads entries that may need the disk. Blocks.
    fn read_sliced(&self, range: &Range<u64>, read: &mut ReadEntries) -> io::Result<()> {
        let mut at = range.start;
        while at < range.end && read.bytes_left > 0 {
            let slice = at..range.end.min(at + READ_SLICE);
            read.extend_from(&self.queue.log.read(), &slice)?;
            at = slice.end;
        }
        Ok(())
    }

    pub(super) async fn save_vote(&self, vote: Vote) -> io::Result<()> {
        if !must_sync_vote(self.vote(), &vote) {
            return self.submit(LogWrite::Vote(vote), None);
        }
        let _no_room = self.monitor().syncing_vote(vote.leader_id.term);
        let saved = self.durably(LogWrite::Vote(vote));
        match mutants::is(Mutant::VoteUnsynced) {
            true => saved.now_or_never().unwrap_or(Ok(())),
            false => saved.await,
        }
    }

    /// Buffers the commit index, which is synced with the next group.
    pub(super) fn save_committed(&self, id: LogId) -> io::Result<()> {
        let bounds = self.bounds();
        // raft-log refuses a commit index that decreases or lies beyond the end of the log.
        match bounds.committed < Some(id) && Some(id) <= bounds.last {
            true => self.submit(LogWrite::Commit(id), None),
            false => Ok(()),
        }
    }

    /// Waits until everything written so far is durable.
    pub(super) async fn sync(&self) -> io::Result<()> {
        let uncommitted = self.bounds().uncommitted();
        self.durably(LogWrite::Nothing).await?;
        self.durably_committed
            .fetch_max(uncommitted, Ordering::AcqRel);
        Ok(())
    }

    /// Waits until a committed entry and a commit index that covers it are durable.
    pub(super) async fn sync_commit(&self, index: u64) -> io::Result<()> {
        match index < self.durably_committed.load(Ordering::Acquire) {
            true => Ok(()),
            false => self.sync().await,
        }
    }

    /// Raises the data format in `node.json` ahead of all later writes, without waiting for the disk.
    pub(super) fn raise_format(&self, format: u8) -> io::Result<()> {
        let data = self.directory.with_file_name("");
        self.submit(LogWrite::RaiseFormat(data, format), None)
    }

    pub(super) fn append(
        &self,
        entries: Vec<Entry>,
        done: IOFlushed<TypeConfig>,
    ) -> io::Result<()> {
        let sizes = entries.iter().map(|entry| encoded_size(&entry.payload));
        let bytes = self.monitor().hold(sizes.sum());
        let write = LogWrite::Append(entries);
        if mutants::is(Mutant::AckBeforeSync) {
            self.submit(write, Some(nobody()))?;
            done.io_completed(Ok(()));
            return Ok(());
        }
        let notify = Notify::Append {
            done,
            _bytes: bytes,
        };
        self.submit(write, Some(notify))
    }

    /// Removes the entries after `last`. The sync of the next append or snapshot covers this.
    pub(super) fn truncate_after(&self, last: Option<LogId>) -> io::Result<()> {
        match last.map_or(0, |id| id.index() + 1) < self.bounds().next() {
            true => self.submit(LogWrite::TruncateAfter(last), None),
            false => Ok(()),
        }
    }

    /// Drops entries up to `upto` and starts a sync, after which their files are deleted. On a full
    /// disk no other write would start that sync.
    pub(super) fn purge(&self, upto: LogId) -> io::Result<()> {
        self.submit(LogWrite::Purge(upto), Some(nobody()))
    }
}

/// Asks for a sync that nobody waits for.
fn nobody() -> Notify {
    Notify::State(oneshot::channel().0)
}

/// The result of a read, which ends after the entry that uses up its size limit.
struct ReadEntries {
    entries: Vec<Entry>,
    bytes_left: usize,
}

impl ReadEntries {
    fn extend(&mut self, mut entries: impl Iterator<Item = io::Result<Entry>>) -> io::Result<()> {
        while self.bytes_left > 0
            && let Some(entry) = entries.next().transpose()?
        {
            let size = encoded_size(&entry.payload);
            self.bytes_left = self.bytes_left.saturating_sub(size);
            self.entries.push(entry);
        }
        Ok(())
    }

    fn extend_from(&mut self, log: &RaftLog<WalTypes>, range: &Range<u64>) -> io::Result<()> {
        let records = log.read(range.start, range.end);
        self.extend(records.map(|record| record.map(|(id, payload)| Entry::new(id.0, payload.0))))
    }
}

#[cfg(test)]
impl Wal {
    /// Holds the log's lock on another thread until the result is dropped.
    pub(super) fn occupy(&self) -> mpsc::Sender<()> {
        let (queue, (release, released)) = (self.queue.clone(), mpsc::channel());
        let (locked, is_locked) = mpsc::channel();
        std::thread::spawn(move || {
            let _log = queue.log.write();
            locked.send(()).unwrap();
            released.recv()
        });
        is_locked.recv().unwrap();
        release
    }
}
