//! The change history of a node, for watchers that are far behind and for earlier versions of keys.
//! Change sets are stored as pages in flat files, with an index in sled.
//!
//! ```text
//! events ring ─► task ─► writer ─► open page (memory) ─► pages (segments), index (sled) ─► trimmed
//!                                      └──── query ───────────┘
//! ```
//!
//! History is derived data, off the write path: applied changes are packed into pages (`page`) in
//! the background. A crash loses the changes after the last sync (`syncing`). Log replay restores
//! them, because a sync precedes every purge of the log. If the log no longer has them, history
//! restarts after the gap. At startup, an unreadable store is renamed and replaced by an empty one
//! (`recovery`). At run time, it is disabled. The node keeps serving in both cases.
//!
//! A replaced record is stored once: its change refers to the page that wrote it (`references`). When a
//! page is trimmed, the changes that are the last of their keys are kept for undo (`kept`).
//!
//! A key's versions form a backward chain: each record has the revision that wrote it, and that
//! revision's change holds the previous record. The name index (`names`) finds the deletions and
//! expiries between two such chains, called *ends*, and serves reads by range. No key has an entry
//! in sled.

mod erasure;
mod flusher;
mod index;
mod kept;
mod names;
mod page;
mod query;
mod recovery;
mod references;
mod room;
mod scan;
mod search;
mod segments;
mod store;
mod stored;
mod syncing;
#[cfg(test)]
mod tests;
mod trim;
mod walk;
mod writer;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, mpsc};
use std::time::Duration;

use conclave_base::runtime;
use conclave_state::Record;
use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;

use crate::events::{
    Archive, ChangeLocation, ChangeSearch, Events, MissingChanges, ReplacedRecords, RingEntry,
};

pub(crate) use query::HistoryError;
pub use query::Versions;
pub use scan::{ChangeCursor, ChangeQuery, ScanEnd};

use index::guarded;
use store::Store;
use trim::TrimBacklog;
use writer::PageWriter;

/// Bytes read from the ring at once.
const PULL_BYTES: usize = 1 << 20;
/// Pause between reads of the ring, so that a busy node packs changes in batches. There is no
/// pause after a large batch.
const BATCH_DELAY: Duration = Duration::from_millis(20);
/// The pause after a batch below `QUIET_BYTES`. Waking a thread costs more than packing so little.
/// A reader of the history ends this pause.
const QUIET_BATCH_DELAY: Duration = Duration::from_millis(100);
const QUIET_BYTES: usize = 16 << 10;
/// Longest time without a change until pages are trimmed by their age.
const IDLE_TRIM_INTERVAL: Duration = Duration::from_secs(5);
/// Interval between free-space checks while older revisions depend on them.
const DISK_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Interval between free-space checks while the disk is full. Changes wait in the ring meanwhile.
const SPACE_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Timeout for syncing or closing sled.
const SYNC_TIMEOUT: Duration = Duration::from_secs(30);
/// Size limit of an in-memory history, bytes.
const MEMORY_BYTES: u64 = 64 << 20;
/// Usual segment size, bytes. It shrinks for a small history, and grows for a large one to bound
/// the open files.
const SEGMENT_BYTES: u64 = 16 << 20;
const MIN_SEGMENT_BYTES: u64 = 64 << 10;
const MAX_SEGMENTS: u64 = 64;
const PAGES_PER_AGE: u32 = 64;

/// Retention limits. The oldest pages are trimmed while any limit is exceeded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Number of revisions to retain.
    pub revisions: u64,
    /// Maximum total size of the change sets, their postings and the kept changes, in bytes. Disk usage
    /// adds sled and up to one segment (16 MiB, or 1/64 of this limit).
    pub bytes: u64,
    /// Maximum age, as [`crate::events::AgeClock`] counts it.
    pub age: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            revisions: 100_000,
            bytes: 1 << 30,
            age: Duration::from_secs(90 * 24 * 3600),
        }
    }
}

impl Limits {
    /// Returns the time that a page may span. A page is trimmed by its newest change.
    fn page_span(&self) -> Duration {
        self.age / PAGES_PER_AGE
    }

    fn segment_bytes(&self) -> u64 {
        let usual = (self.bytes / 8).clamp(MIN_SEGMENT_BYTES, SEGMENT_BYTES);
        usual.max(self.bytes / MAX_SEGMENTS)
    }
}

/// The range and size of the history.
#[cfg(test)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Stats {
    /// The oldest retained revision, or the next revision if the history is empty.
    pub oldest: u64,
    /// Number of retained change sets.
    pub revisions: u64,
    /// Size on disk, or in memory with `-inmem`.
    pub bytes: u64,
}

/// Handle to a node's history; clones share it.
#[derive(Clone)]
pub struct History(Arc<HistoryInner>);

struct HistoryInner {
    /// The store's directory; `None` for an in-memory history.
    path: Option<PathBuf>,
    limits: Limits,
    disk_limit: OnceLock<room::DiskLimit>,
    space_for_writes: OnceLock<room::SpaceForWrites>,
    present: OnceLock<room::PresentRevisions>,
    /// `None` after the history is closed.
    store: RwLock<Option<Arc<Store>>>,
    /// Held while changing the store.
    writer: Mutex<PageWriter>,
    /// The change sets of the open page, which is still being filled and is not stored yet.
    open: RwLock<Vec<Arc<RingEntry>>>,
    /// History has every change after revision `floor`, up to and including revision `taken`.
    floor: AtomicU64,
    taken: AtomicU64,
    /// The last erased revision. It is above `floor` until the erased pages are deleted.
    erased: AtomicU64,
    /// Wall clock time of the oldest change; 0 if there is none.
    oldest_wall_ms: AtomicU64,
    /// The revision of the last sync in this process. Held during a sync.
    synced: Mutex<u64>,
    given_up: AtomicBool,
    /// Wakes tasks that wait for a revision to be archived.
    progress: Notify,
    /// Wakes the archiving task when such a wait begins.
    awaited: Notify,
}

impl std::fmt::Debug for History {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("History")
            .field("floor", &self.0.floor())
            .field("taken", &self.taken())
            .finish_non_exhaustive()
    }
}

/// Life cycle.
impl History {
    /// Opens the history of cluster `owner` below `path`. A store that is unreadable or from
    /// another cluster is renamed and replaced by an empty one. If that fails too, history is
    /// disabled. Revisions after `log_end` are removed. Blocks.
    #[must_use]
    pub fn open(path: &Path, owner: &str, limits: Limits, log_end: u64) -> Self {
        recovery::open(path, owner, limits, log_end)
    }

    /// Returns an in-memory history, which is lost when the process exits.
    #[must_use]
    pub fn in_memory(limits: Limits) -> Self {
        let bytes = limits.bytes.min(MEMORY_BYTES);
        let limits = Limits { bytes, ..limits };
        let store = Some(Arc::new(Store::in_memory(limits)));
        Self::at(None, limits, store, recovery::RecoveredHistory::default())
    }

    fn at(
        path: Option<PathBuf>,
        limits: Limits,
        store: Option<Arc<Store>>,
        recovered: recovery::RecoveredHistory,
    ) -> Self {
        Self(Arc::new(HistoryInner {
            path,
            limits,
            disk_limit: OnceLock::new(),
            space_for_writes: OnceLock::new(),
            present: OnceLock::new(),
            oldest_wall_ms: AtomicU64::new(0),
            given_up: AtomicBool::new(store.is_none()),
            store: RwLock::new(store),
            writer: Mutex::new(recovered.writer),
            open: RwLock::default(),
            floor: AtomicU64::new(recovered.floor),
            taken: AtomicU64::new(recovered.taken),
            erased: AtomicU64::new(0),
            synced: Mutex::default(),
            progress: Notify::new(),
            awaited: Notify::new(),
        }))
    }

    /// Attaches history to `events`, and archives changes while `has_room` returns true. Call this
    /// before Raft starts, because log replay waits for the archive.
    #[must_use]
    pub fn start(
        &self,
        events: Events,
        has_room: impl Fn() -> bool + Send + Sync + 'static,
    ) -> runtime::Task {
        events.attach(Arc::new(self.clone()));
        events.limit_age(self.0.limits.age);
        let idle = self
            .0
            .limits
            .page_span()
            .clamp(DISK_CHECK_INTERVAL, IDLE_TRIM_INTERVAL);
        let history = self.clone();
        runtime::spawn(async move {
            let mut left = TrimBacklog::Some;
            while let Some(taken) = history.taken() {
                if !has_room() {
                    let inner = history.0.clone();
                    drop(runtime::blocking(move || inner.free_space()).await);
                    events.make_room();
                    left = TrimBacklog::Some;
                    runtime::sleep(SPACE_CHECK_INTERVAL).await;
                    continue;
                }
                let patience = match left {
                    TrimBacklog::Nothing => idle,
                    TrimBacklog::WhenDiskFills => DISK_CHECK_INTERVAL,
                    TrimBacklog::Some => BATCH_DELAY,
                };
                let changes = events.wait_after(taken, PULL_BYTES);
                let pulled = runtime::timeout(patience, changes).await;
                let bytes: usize = pulled
                    .as_ref()
                    .map_or(0, |(_, entries)| entries.iter().map(|it| it.bytes()).sum());
                let is_behind = bytes > PULL_BYTES / 2;
                let inner = history.0.clone();
                let work = move || {
                    let left = match pulled {
                        Ok((floor, entries)) => inner.take(floor, &entries),
                        Err(runtime::Elapsed) if left == TrimBacklog::Nothing => inner.save(),
                        Err(runtime::Elapsed) => inner.trim_more(),
                    };
                    if is_behind || inner.index_older_pages() {
                        TrimBacklog::Some
                    } else {
                        left
                    }
                };
                match runtime::blocking(work).await {
                    Ok(more) => left = more,
                    Err(error) => history.give_up(&error.to_string()),
                }
                events.make_room();
                history.0.progress.notify_waiters();
                // A batch is also small when the next revision is too large to join it.
                let has_all = history.taken() >= Some(events.last_change());
                if bytes < QUIET_BYTES && has_all && left != TrimBacklog::Some {
                    let (Ok(()) | Err(runtime::Elapsed)) =
                        runtime::timeout(QUIET_BATCH_DELAY, history.0.awaited.notified()).await;
                } else if !is_behind {
                    runtime::sleep(BATCH_DELAY).await;
                }
            }
            history.close().await;
        })
    }

    /// Syncs and closes the store; later calls fail. Raft and the task from [`Self::start`] must
    /// have stopped.
    pub async fn close(&self) {
        let inner = self.0.clone();
        let close = move || within(SYNC_TIMEOUT, move || inner.close());
        match runtime::blocking(close).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) | Err(error) => tracing::warn!("cannot close history: {error}"),
        }
    }

    /// Returns the range and size of the history. Blocks.
    ///
    /// # Errors
    ///
    /// History was disabled, or the disk fails.
    #[cfg(test)]
    pub(crate) fn stats(&self) -> io::Result<Stats> {
        self.0.stats()
    }

    /// Returns the first revision that is kept, unless history is disabled.
    #[must_use]
    pub fn oldest(&self) -> Option<u64> {
        self.taken().map(|_| self.0.query_floor() + 1)
    }

    /// Returns the wall clock time of the oldest change, unless history is empty or disabled.
    #[must_use]
    pub(crate) fn oldest_wall_ms(&self) -> Option<u64> {
        let wall_ms = self.0.oldest_wall_ms.load(Ordering::Relaxed);
        self.taken().and((wall_ms > 0).then_some(wall_ms))
    }

    /// Waits until a revision is archived, or history is disabled. Cancel safe.
    pub async fn reached(&self, revision: u64) {
        loop {
            let progress = self.0.progress.notified();
            if self.taken().is_none_or(|taken| taken >= revision) {
                return;
            }
            self.0.awaited.notify_one();
            progress.await;
        }
    }
}

impl Archive for History {
    fn floor(&self) -> u64 {
        self.0.floor()
    }

    fn taken(&self) -> Option<u64> {
        let taken = self.0.taken.load(Ordering::Acquire);
        (!self.0.given_up.load(Ordering::Acquire)).then_some(taken)
    }

    fn search(&self, search: &mut ChangeSearch) -> Result<(), MissingChanges> {
        self.0.search(search)
    }

    fn find_replaced(
        &self,
        replaced: &mut ReplacedRecords,
        upto: u64,
    ) -> Result<(), MissingChanges> {
        self.0.find_replaced(replaced, upto)
    }

    fn replaced_record(
        &self,
        change: ChangeLocation,
        revision: u64,
    ) -> Result<Arc<Record>, MissingChanges> {
        self.0.replaced_record(change, revision)
    }

    fn sync(&self) -> io::Result<()> {
        if self.taken().is_none() {
            return Ok(());
        }
        let inner = self.0.clone();
        within(SYNC_TIMEOUT, move || inner.sync())
    }

    fn hide_erased(&self, revision: u64) {
        self.0.erased.fetch_max(revision, Ordering::AcqRel);
    }

    fn delete_erased(&self) -> io::Result<()> {
        // A sled that hangs still has the writer's lock.
        if self.taken().is_none() {
            return Err(io::Error::other("history is disabled; restart the node"));
        }
        let inner = self.0.clone();
        within(SYNC_TIMEOUT, move || inner.delete_erased()).inspect_err(|error| {
            if error.kind() == io::ErrorKind::TimedOut {
                self.give_up(&error.to_string());
            }
        })
    }

    fn give_up(&self, reason: &str) {
        self.0.give_up(reason);
    }
}

impl HistoryInner {
    fn floor(&self) -> u64 {
        self.floor.load(Ordering::Acquire)
    }

    fn store(&self) -> io::Result<Arc<Store>> {
        let store = self.store.read().clone();
        let usable = store.filter(|_| !self.given_up.load(Ordering::Acquire));
        usable.ok_or_else(|| io::Error::new(io::ErrorKind::NotConnected, "history is disabled"))
    }

    /// Runs `function` on the store. Any error disables history.
    fn using<T>(&self, function: impl FnOnce(&Store) -> io::Result<T>) -> io::Result<T> {
        let store = self.store()?;
        guarded(|| function(&store)).inspect_err(|error| {
            if error.kind() == io::ErrorKind::InvalidData {
                self.mark_damaged();
            }
            self.give_up(&error.to_string());
        })
    }

    fn give_up(&self, reason: &str) {
        if !self.given_up.swap(true, Ordering::AcqRel) {
            tracing::warn!("history is disabled until this node restarts: {reason}");
        }
        self.progress.notify_waiters();
    }

    /// Marks the store as damaged, so that the next start replaces it.
    fn mark_damaged(&self) {
        if let Some(path) = &self.path {
            // If this fails, the damage is detected again later.
            drop(std::fs::write(path.join(recovery::DAMAGED_MARKER), []));
        }
    }

    fn close(&self) -> io::Result<()> {
        let stored = self.sync();
        let given_up = self.given_up.swap(true, Ordering::AcqRel);
        drop(self.store.write().take());
        // If history was already disabled, the cause was logged then.
        if given_up { Ok(()) } else { stored }
    }
}

/// Runs `function` on its own thread with a timeout, because sled may hang.
fn within<T: Send + 'static>(
    limit: Duration,
    function: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let (done, result) = mpsc::channel();
    let run = move || drop(done.send(guarded(function)));
    std::thread::Builder::new()
        .name("history".to_owned())
        .spawn(run)?;
    result.recv_timeout(limit).unwrap_or_else(|_late| {
        let text = format!("the history index (sled) timed out after {limit:?}");
        Err(io::Error::new(io::ErrorKind::TimedOut, text))
    })
}
