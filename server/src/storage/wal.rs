//! The durable log: entries, vote and committed index on the `raft-log` crate.
//!
//! Nothing is acknowledged before it is synced (invariant 3). Writes share syncs: see
//! [`super::group_commit`].

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc;
use std::time::Duration;

use conclave_shared::api::access::REVOCATION_KEYS;
use futures::FutureExt;
use openraft::entry::RaftEntry;
use openraft::storage::IOFlushed;
use parking_lot::RwLock;
use raft_log::api::raft_log_writer::RaftLogWriter;
use raft_log::{Config, RaftLog, Types};
use tokio::sync::{Semaphore, oneshot};

use super::codec::WalField;
use super::disk_space::UNDER_WAY_BYTES;
use super::group_commit::{CommitGroup, Notify, SyncWaiter, Syncs, flusher, stopped};
use super::log_store::{LogBounds, approximate_size};
use super::torn_tail;
use crate::metrics::Metrics;
use crate::mutants::{self, Mutant};
use crate::platform;
use crate::raft::{Entry, LogId, Payload, TypeConfig, Vote};

/// Size at which a new log file starts; a file's last record may exceed it. Starting a file costs
/// the appending task a file creation and a directory sync.
const CHUNK_BYTES: usize = 4 << 20;
/// Records per file. This bounds the cache's per-record overhead.
const CHUNK_RECORDS: usize = 8_192;
/// Largest record: requests are at most 8 MiB.
const RECORD_BYTES: usize = 8 << 20;
/// Size of the payload cache. Entries of the open file are readable only from the cache. raft-log
/// may evict them when log ids of an older term return after a truncation; room for two files and
/// one record prevents that.
const CACHE_BYTES: usize = 2 * CHUNK_BYTES + RECORD_BYTES;
const CACHE_ITEMS: usize = 2 * CHUNK_RECORDS;
/// Limit on bytes that are buffered but not yet synced; `append` waits above it.
const UNSYNCED_BYTES: usize = 64 << 20;
/// This many of the newest entries are assumed to be cached, and are read on the calling task.
/// Older entries may need the disk, and are read on a blocking thread.
const HOT_ENTRIES: u64 = 512;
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
        approximate_size(&payload.0) as u64
    }
}

/// Handle to the durable log; clones share it. The directory is unlocked once the last clone is
/// dropped and the flusher thread has ended.
#[derive(Clone)]
pub struct Wal {
    directory: Arc<PathBuf>,
    // Dropped before `syncs`, so that the flusher thread closes and syncs the log.
    log: Arc<RwLock<RaftLog<WalTypes>>>,
    syncs: Arc<Syncs>,
    unsynced: Arc<Semaphore>,
    /// Counts truncations and purges, so that a sliced read can detect one between two slices.
    rewrites: Arc<AtomicU64>,
    /// Index of the newest entry that may revoke a token, or 0. See [`Self::save_committed`].
    last_revocation: Arc<AtomicU64>,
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
        let last_revocation = last_uncommitted_revocation(&log)?;
        let log = Arc::new(RwLock::new(log));
        let (more, queue) = mpsc::channel();
        let shared = log.clone();
        std::thread::Builder::new()
            .name("log-sync".to_owned())
            .spawn(move || flusher(&shared, &queue))?;
        let syncs = Syncs::new(more, metrics);
        // Sync now: Raft treats every record found at startup as durable, but a killed process may
        // have left unsynced records in the page cache.
        let (done, synced) = mpsc::channel();
        syncs.wait(&mut log.write(), SyncWaiter(Some(Notify::Opening(done))))?;
        synced.recv().map_err(|mpsc::RecvError| stopped())??;
        Ok(Self {
            directory: Arc::new(directory.to_owned()),
            log,
            syncs,
            unsynced: Arc::new(Semaphore::new(UNSYNCED_BYTES)),
            rewrites: Arc::default(),
            last_revocation: Arc::new(last_revocation.into()),
        })
    }

    /// Changes the log. Any error is fatal, like a failed sync: raft-log may start a new file here,
    /// or report the failure of an earlier write.
    fn change(
        &self,
        change: impl FnOnce(&mut RaftLog<WalTypes>) -> io::Result<()>,
    ) -> io::Result<()> {
        let changed = change(&mut self.log.write());
        changed.inspect_err(|error| self.syncs.fail(error))
    }

    /// Buffers records with `write`, and signals `notify` when they are durable.
    fn submit(
        &self,
        notify: Notify,
        write: impl FnOnce(&mut RaftLog<WalTypes>) -> io::Result<()>,
    ) -> io::Result<()> {
        let waiter = SyncWaiter(Some(notify));
        self.change(|log| {
            write(log)?;
            self.syncs.wait(log, waiter)
        })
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
        let log = self.log.read();
        let state = log.log_state();
        LogBounds {
            purged: state.purged().map(|id| id.0),
            last: state.last().map(|id| id.0),
            committed: state.committed().map(|id| id.0),
        }
    }

    pub(super) fn vote(&self) -> Option<Vote> {
        self.log.read().log_state().vote().map(|vote| vote.0)
    }

    /// Reads `[start, end)`, stopping after the entry that reaches `max_bytes`.
    pub(super) async fn read(
        &self,
        start: u64,
        end: u64,
        max_bytes: usize,
    ) -> io::Result<Vec<Entry>> {
        let (low, high, next) = {
            let bounds = self.bounds();
            let (first, next) = (bounds.first(), bounds.next());
            (start.max(first), end.min(next), next)
        };
        if low >= high {
            return Ok(Vec::new());
        }
        if low + HOT_ENTRIES >= next {
            return self.read_sliced(low, high, max_bytes);
        }
        let this = self.clone();
        tokio::task::spawn_blocking(move || this.read_sliced(low, high, max_bytes)).await?
    }

    fn read_sliced(&self, low: u64, high: u64, max_bytes: usize) -> io::Result<Vec<Entry>> {
        'again: loop {
            let seen = self.rewrites.load(Ordering::Acquire);
            let (mut entries, mut bytes, mut at) = (Vec::new(), 0, low);
            while at < high && bytes < max_bytes {
                let log = self.log.read();
                if self.rewrites.load(Ordering::Acquire) != seen {
                    continue 'again; // the log was truncated or purged between two slices
                }
                for item in log.read(at, high.min(at + READ_SLICE)) {
                    let (WalField(id), WalField(payload)) = item?;
                    bytes += approximate_size(&payload);
                    entries.push(Entry::new(id, payload));
                    if bytes >= max_bytes {
                        break;
                    }
                }
                at += READ_SLICE;
            }
            return Ok(entries);
        }
    }

    pub(super) async fn save_vote(&self, vote: Vote) -> io::Result<()> {
        let saved = self.durably(|log| log.save_vote(WalField(vote)).map(drop));
        match mutants::is(Mutant::VoteUnsynced) {
            true => saved.now_or_never().unwrap_or(Ok(())),
            false => saved.await,
        }
    }

    /// Buffers records with `write` and waits until they are durable.
    async fn durably(
        &self,
        write: impl FnOnce(&mut RaftLog<WalTypes>) -> io::Result<()>,
    ) -> io::Result<()> {
        let (done, synced) = oneshot::channel();
        self.submit(Notify::State(done), write)?;
        match synced.await {
            Ok(result) => result,
            Err(oneshot::error::RecvError { .. }) => Err(stopped()),
        }
    }

    /// Buffers the commit index, which is normally synced with the next group.
    ///
    /// A node that restarts without a quorum replays its log only up to the saved commit index. The
    /// index is therefore synced before a revocation is applied, or the token would work again.
    pub(super) async fn save_committed(&self, committed: LogId) -> io::Result<()> {
        let id = WalField(committed);
        let mut must_sync = false;
        self.change(|log| {
            let state = log.log_state();
            // raft-log refuses a commit index that decreases or lies beyond the end of the log.
            if state.committed() < Some(&id) && Some(&id) <= state.last() {
                must_sync = commit_index(log) < self.last_revocation.load(Ordering::Acquire);
                log.commit(id)?;
            }
            Ok(())
        })?;
        if must_sync {
            self.durably(|_| Ok(())).await?;
        }
        Ok(())
    }

    pub(super) async fn append(
        &self,
        entries: Vec<Entry>,
        done: IOFlushed<TypeConfig>,
    ) -> io::Result<()> {
        let bytes: usize = entries
            .iter()
            .map(|entry| approximate_size(&entry.payload))
            .sum();
        if let Some(entry) = entries.iter().rfind(|entry| may_revoke(&entry.payload)) {
            self.last_revocation
                .store(entry.log_id.index(), Ordering::Release);
        }
        let records: Vec<_> = entries
            .into_iter()
            .map(|e| (WalField(e.log_id), WalField(e.payload)))
            .collect();
        let permits = u32::try_from(bytes.min(UNSYNCED_BYTES)).map_err(io::Error::other)?;
        let permit = self
            .unsynced
            .clone()
            .acquire_many_owned(permits)
            .await
            .map_err(io::Error::other)?;
        if mutants::is(Mutant::AckBeforeSync) {
            let (nobody, _) = oneshot::channel();
            self.submit(Notify::State(nobody), |log| log.append(records).map(drop))?;
            done.io_completed(Ok(()));
            return Ok(());
        }
        let notify = Notify::Append {
            done,
            _bytes: permit,
        };
        self.submit(notify, |log| log.append(records).map(drop))
    }

    /// Removes the entries after `last`, and waits for the sync. A snapshot that replaces them may
    /// become durable before the next append. Without the sync, a crash could leave that snapshot
    /// followed by entries of an older term.
    pub(super) async fn truncate_after(&self, last: Option<LogId>) -> io::Result<()> {
        let keep = last.map_or(0, |id| id.index() + 1);
        if keep >= self.bounds().next() {
            return Ok(());
        }
        let cut = |log: &mut RaftLog<WalTypes>| {
            self.rewrites.fetch_add(1, Ordering::Release);
            log.truncate(keep).map(drop)
        };
        self.durably(cut).await
    }

    /// Drops entries up to `upto` and starts a sync, after which their files are deleted. On a full
    /// disk no other write would start that sync.
    pub(super) fn purge(&self, upto: LogId) -> io::Result<()> {
        let (nobody, _) = oneshot::channel();
        self.submit(Notify::State(nobody), |log| {
            self.rewrites.fetch_add(1, Ordering::Release);
            log.purge(WalField(upto)).map(drop)
        })
    }
}

fn commit_index(log: &RaftLog<WalTypes>) -> u64 {
    log.log_state().committed().map_or(0, WalTypes::log_index)
}

fn may_revoke(payload: &Payload) -> bool {
    matches!(payload, Payload::Normal(command) if command.op.may_put_below(REVOCATION_KEYS))
}

/// Returns the index of the newest entry after the commit index that may revoke a token, or 0.
fn last_uncommitted_revocation(log: &RaftLog<WalTypes>) -> io::Result<u64> {
    log.read(commit_index(log).saturating_add(1), u64::MAX)
        .try_fold(0, |last, item| {
            let (WalField(id), WalField(payload)) = item?;
            Ok(if may_revoke(&payload) {
                id.index()
            } else {
                last
            })
        })
}
