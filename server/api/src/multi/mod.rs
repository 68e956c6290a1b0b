//! Multi-master keys: every node reads and writes them locally, without a leader or a quorum.
//!
//! [`state`] has the merge rules, [`exchange`] the replication protocol, and `files` the storage.
//! One thread syncs queued writes as a group, then publishes the new state and responds, so a write
//! is durable before it is visible. A file error makes the multi-master keys unavailable, but never
//! stops the node.

mod context;
pub mod exchange;
mod files;
mod recent;
mod record;
mod reports;
pub mod state;
pub mod state_file;
#[cfg(test)]
mod tests;
mod writer;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, Sender};
use std::sync::{Arc, Weak};
use std::time::Duration;

use arc_swap::ArcSwap;
use conclave_base::runtime::{self, clock};
use conclave_core::metrics::Metrics;
use conclave_core::raft::timeouts::STOP_MULTI_WAIT;
use conclave_core::storage::{DiskSpace, Reservation, WriterRole as DiskWriter};
use conclave_shared::api::cluster::DiskState;
use conclave_shared::api::multi::MultiSummary;
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, oneshot};
use tokio_util::sync::CancellationToken;

pub(crate) use context::{context, parse};
pub use files::{FOLDER, copy_folder, restore_folder};
pub(crate) use recent::MultiView;
pub(crate) use reports::{PeerContact, SyncStatus};
pub use state::MultiState;
pub(crate) use state::{ChangeId, Content, MAX_VALUES, MultiWrite, Sibling, distinct};

use reports::Reports;
use state::{MultiChange, StateCopy, WriteRefusal};
use writer::{ChangesJob, Job, MultiWriter, WriteJob};

/// Limit of queued writes, KiB; further writes are refused.
const MAX_QUEUED_KIB: usize = 64 << 10;
/// Limit of queued changes from members, KiB; above it, their connections are not read.
const MAX_RECEIVED_KIB: usize = 1 << 10;
/// Maximum concurrent backups. Each one keeps an old state in memory.
const MAX_BACKUPS: usize = 4;
/// Most by which concurrent backups may differ. Together they then pin about one old state.
const BACKUP_DIFFERENCE_BYTES: u64 = 16 << 20;
/// Longest time that a request waits for the multi-master keys to become ready after a start.
const READY_WAIT: Duration = Duration::from_secs(3);
/// Interval between free-space checks while the disk is full.
const SPACE_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Interval for checking whether this node has caught up with the other members.
const CATCH_UP_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Why a request failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("the multi-master keys are not ready yet: this node has just started")]
    Starting,
    /// The files are damaged or cannot be written. The text names the file and what to do.
    #[error("{0}")]
    Closed(Arc<str>),
    /// The disk failed while persisting the write. Its outcome is unknown until the next start.
    #[error("the outcome of the write is unknown: {0}")]
    Unknown(Arc<str>),
    #[error("not enough free disk space for the write")]
    DiskFull,
    #[error("too many requests for multi-master keys are waiting on this node")]
    Overloaded,
    #[error("there is nothing to delete")]
    NotFound,
    #[error("the key would have {0} conflicting values, above the limit of {limit}", limit = MAX_VALUES)]
    TooManyValues(usize),
}

impl From<WriteRefusal> for Error {
    fn from(refused: WriteRefusal) -> Self {
        match refused {
            WriteRefusal::NotFound => Self::NotFound,
            WriteRefusal::TooManyValues(values) => Self::TooManyValues(values),
        }
    }
}

/// The result of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MultiOutcome {
    /// The id of the new change.
    pub name: ChangeId,
    /// Whether the key existed on this node before the write.
    pub(crate) had_value: bool,
    /// Number of distinct values that the key now has.
    pub values: usize,
}

/// The life cycle of the key space.
#[derive(Debug, Clone)]
enum FilePhase {
    Starting,
    Open(MultiView),
    /// Holds the error for clients, and its cause alone.
    Closed(Arc<str>, Arc<str>),
}

/// Handle to a node's multi-master keys; clones share them.
#[derive(Debug, Clone)]
pub struct Multi(Arc<MultiInner>);

#[derive(Debug)]
struct MultiInner {
    shown: Arc<MultiShared>,
    jobs: Sender<Job>,
    waiting: Arc<Semaphore>,
    received: Arc<Semaphore>,
    /// Allows only one incoming full copy at a time.
    copying: Arc<Semaphore>,
    backups: Mutex<Vec<Weak<MultiState>>>,
    reports: Mutex<Reports>,
    sync_status: ArcSwap<SyncStatus>,
}

/// State shared by the writer thread and readers.
#[derive(Debug)]
struct MultiShared {
    phase: ArcSwap<FilePhase>,
    /// Notified when the phase or view changes, and when this node starts serving clients.
    changed: Notify,
    disk: DiskSpace,
    metrics: Metrics,
    footprint: Arc<AtomicU64>,
}

impl MultiShared {
    fn show(&self, view: MultiView) {
        self.metrics
            .multi_keys(view.state.keys() as u64, view.state.conflicts());
        self.footprint
            .store(view.state.footprint(), Ordering::Relaxed);
        self.enter(FilePhase::Open(view));
    }

    fn close(&self, why: &std::io::Error) -> Arc<str> {
        let text: Arc<str> = format!(
            "{why}. Other keys still work. To use this node's multi-master keys again, stop it, move the folder `multi` \
             out of its data directory, and start it"
        )
        .into();
        tracing::error!("the multi-master keys are unavailable: {text}");
        self.enter(FilePhase::Closed(text.clone(), why.to_string().into()));
        text
    }

    fn enter(&self, phase: FilePhase) {
        self.phase.store(Arc::new(phase));
        self.changed.notify_waiters();
    }

    fn view(&self) -> Result<MultiView, Error> {
        match &**self.phase.load() {
            FilePhase::Starting => Err(Error::Starting),
            FilePhase::Open(view) => Ok(view.clone()),
            FilePhase::Closed(why, _) => Err(Error::Closed(why.clone())),
        }
    }
}

/// For clients.
impl Multi {
    /// Starts loading a directory, which need not exist. With `None`, the keys are kept in memory
    /// only.
    #[must_use]
    pub fn open(directory: Option<PathBuf>, disk: DiskSpace, metrics: Metrics) -> Self {
        let shown = Arc::new(MultiShared {
            phase: ArcSwap::from_pointee(FilePhase::Starting),
            changed: Notify::new(),
            disk,
            metrics,
            footprint: Arc::default(),
        });
        let (jobs, waiting) = mpsc::channel();
        MultiWriter::start(directory, shown.clone(), waiting);
        Self(Arc::new(MultiInner {
            shown,
            jobs,
            waiting: Arc::new(Semaphore::new(MAX_QUEUED_KIB)),
            received: Arc::new(Semaphore::new(MAX_RECEIVED_KIB)),
            copying: Arc::new(Semaphore::new(1)),
            backups: Mutex::default(),
            reports: Mutex::default(),
            sync_status: ArcSwap::default(),
        }))
    }

    /// Returns the current state of all keys. Just after a start, waits until the node is ready.
    ///
    /// # Errors
    ///
    /// `Starting` if the wait times out, or `Closed`.
    pub async fn state(&self) -> Result<MultiState, Error> {
        let opened = async {
            loop {
                let changed = self.0.shown.changed.notified();
                match self.state_now() {
                    Err(Error::Starting) => changed.await,
                    known => return known,
                }
            }
        };
        runtime::timeout(READY_WAIT, opened)
            .await
            .unwrap_or(Err(Error::Starting))
    }

    /// As [`Self::state`], without waiting.
    ///
    /// # Errors
    ///
    /// `Starting` and `Closed`.
    pub fn state_now(&self) -> Result<MultiState, Error> {
        let view = self.0.shown.view()?;
        match self.0.reports.lock().is_open {
            true => Ok(view.state),
            false => Err(Error::Starting),
        }
    }

    /// Writes or deletes a key. The change is durable when this returns.
    ///
    /// # Errors
    ///
    /// See [`Error`]. After `Unknown` the write may have been applied; after any other error it was
    /// not.
    pub async fn write(&self, write: MultiWrite) -> Result<MultiOutcome, Error> {
        self.state().await?;
        let bytes = write.key.len() + write.content.as_ref().map_or(0, |it| it.bytes.len());
        let permit = self.0.waiting.clone().try_acquire_many_owned(kib(bytes));
        let permit = permit.map_err(|_full| Error::Overloaded)?;
        let admitted = self.0.shown.disk.admit(1, bytes, DiskWriter::Leader);
        let Some(admitted) = admitted else {
            // Refresh the free space here, because no group commit will follow to do so.
            self.0.shown.disk.look();
            return Err(Error::DiskFull);
        };
        let (reply, replied) = oneshot::channel();
        let job = WriteJob {
            write,
            reply,
            held: (permit, admitted),
        };
        let stopped = || Error::Unknown("the node is stopping".into());
        let sent = self.0.jobs.send(Job::Write(job));
        sent.map_err(|_stopped| self.0.shown.view().err().unwrap_or_else(stopped))?;
        replied.await.map_err(|_stopped| stopped())?
    }

    /// Returns the state for a backup. The backup counts as running until the result is dropped.
    ///
    /// # Errors
    ///
    /// As [`Self::state`], and `Overloaded` while four backups are running, or one of a much older state.
    pub async fn backup(&self) -> Result<Arc<MultiState>, Error> {
        let state = Arc::new(self.state().await?);
        let mut running = self.0.backups.lock();
        running.retain(|it| it.strong_count() > 0);
        let is_far = |old: Arc<MultiState>| old.differs_by_over(&state, BACKUP_DIFFERENCE_BYTES);
        if running.len() >= MAX_BACKUPS || running.iter().filter_map(Weak::upgrade).any(is_far) {
            return Err(Error::Overloaded);
        }
        running.push(Arc::downgrade(&state));
        Ok(state)
    }

    /// Waits for recent reports of at least `members` other members, and returns the first state
    /// that has all reported changes. The caller limits the wait. Cancel safe.
    ///
    /// # Errors
    ///
    /// `Closed`.
    pub async fn caught_up(&self, members: usize) -> Result<MultiState, Error> {
        let recent = || self.0.reports.lock().recent(clock::now());
        let mut reports = recent();
        loop {
            match self.state_now() {
                Err(error @ Error::Closed(_)) => return Err(error),
                _ if reports.len() < members => reports = recent(),
                Ok(state) if reports.iter().all(|seen| state.covers(seen)) => return Ok(state),
                _ => {}
            }
            runtime::sleep(CATCH_UP_POLL_INTERVAL).await;
        }
    }

    /// Returns a counter that always holds the keys' estimated memory, in bytes.
    #[must_use]
    pub fn footprint(&self) -> Arc<AtomicU64> {
        self.0.shown.footprint.clone()
    }

    /// Estimates the memory of the changes that members have and this node lacks, in bytes.
    #[must_use]
    pub(crate) fn missing_bytes(&self) -> u64 {
        let missing = self.sync_status().missing;
        let state = (missing > 0)
            .then(|| self.view().ok())
            .flatten()
            .map(|view| view.state);
        let average = state.and_then(|it| it.footprint().checked_div(it.keys() as u64));
        missing.saturating_mul(average.unwrap_or(0))
    }

    /// Returns this node's replication status.
    #[must_use]
    pub(crate) fn sync_status(&self) -> SyncStatus {
        **self.0.sync_status.load()
    }

    /// Returns the figures that the node's status shows.
    #[must_use]
    pub(crate) fn summary(&self) -> MultiSummary {
        let (found, sync_status) = (self.state_now(), self.sync_status());
        let state = match &found {
            Ok(_) => "open",
            Err(Error::Starting) => "starting",
            Err(_) => "closed",
        };
        let reason = match &**self.0.shown.phase.load() {
            FilePhase::Closed(_, cause) => Some(cause.to_string()),
            FilePhase::Starting | FilePhase::Open(_) => None,
        };
        let known = found.unwrap_or_default();
        MultiSummary {
            state: state.to_owned(),
            reason,
            keys: known.keys() as u64,
            conflicts: known.conflicts(),
            hash: format!("{:016x}", known.hash()),
            missing: sync_status.missing,
            unsent: sync_status.unsent,
            unsent_ms: clock::millis(sync_status.unsent_for),
        }
    }

    /// Returns a function that reads the [summary](Self::summary).
    pub fn summariser(&self) -> impl Fn() -> MultiSummary + Send + Sync + use<> {
        let multi = self.clone();
        move || multi.summary()
    }

    /// Returns the last contact with each other member.
    #[must_use]
    pub(crate) fn contacts(&self) -> Vec<PeerContact> {
        self.0.reports.lock().contacts(clock::now())
    }
}

/// For replication between members.
impl Multi {
    /// Returns the current view, even before this node serves clients.
    ///
    /// # Errors
    ///
    /// The files are still loading, or a file error has made the keys unavailable.
    pub fn view(&self) -> Result<MultiView, Error> {
        self.0.shown.view()
    }

    /// Waits until the keys or their availability change. Cancel safe.
    pub fn changed(&self) -> tokio::sync::futures::Notified<'_> {
        self.0.shown.changed.notified()
    }

    /// Queues a member's changes, waiting while the queue or the disk is full. Cancels `failed` if
    /// a change cannot be applied.
    pub async fn take(&self, changes: Vec<Arc<MultiChange>>, failed: &CancellationToken) {
        let bytes = changes.iter().map(|change| change.bytes()).sum();
        let kib = kib(bytes).min(MAX_RECEIVED_KIB as u32);
        let Ok(permit) = self.0.received.clone().acquire_many_owned(kib).await else {
            return;
        };
        let admitted = self.admit(changes.len(), bytes).await;
        let job = ChangesJob {
            changes,
            failed: failed.clone(),
            held: (permit, admitted),
        };
        if self.0.jobs.send(Job::Changes(job)).is_err() {
            failed.cancel();
        }
    }

    /// Waits until there is room on the disk.
    async fn admit(&self, entries: usize, bytes: usize) -> Reservation {
        loop {
            let disk = &self.0.shown.disk;
            // On a full disk, `admit` still accepts in-flight entries, but that space is
            // preallocated for the Raft log only.
            if disk.state() != DiskState::Full
                && let Some(admitted) = disk.admit(entries, bytes, DiskWriter::Follower)
            {
                return admitted;
            }
            runtime::sleep(SPACE_CHECK_INTERVAL).await;
        }
    }

    /// Returns the permit to receive a full copy, unless another copy is in progress.
    #[must_use]
    pub fn begin_copy(&self) -> Option<OwnedSemaphorePermit> {
        self.0.copying.clone().try_acquire_owned().ok()
    }

    /// Merges a fully received copy. Returns once the result is durable.
    pub async fn merge(&self, copy: StateCopy) {
        let (done, is_done) = oneshot::channel();
        if self.0.jobs.send(Job::Merge(copy, done)).is_ok() {
            // An error means that the writer thread has stopped, and has already logged why.
            let (Ok(()) | Err(_)) = is_done.await;
        }
    }

    /// Sets the other members, by id and name.
    pub fn set_members(
        &self,
        members: BTreeMap<u64, String>,
        is_read_replica: impl Fn(u64) -> bool,
    ) {
        if let Ok(view) = self.view() {
            let mut reports = self.0.reports.lock();
            reports.set(members, &view.state, clock::now());
            reports.mark_read_replicas(is_read_replica);
        }
    }

    /// Records a member's report. The first report on a connection is complete; later ones are
    /// updates.
    pub fn record_report(&self, member: u64, seen: &[(u64, u64)], is_first: bool) {
        let now = clock::now();
        self.0
            .reports
            .lock()
            .record_report(member, seen, is_first, now);
    }

    /// Records that the connection to a member has ended.
    pub fn lost(&self, member: u64) {
        self.0.reports.lock().ended(member);
    }

    /// Updates the replication status from the members' reports. Call it often.
    pub fn look(&self) {
        let Ok(view) = self.view() else { return };
        let (sync_status, is_new) = {
            let mut reports = self.0.reports.lock();
            let was_open = reports.is_open;
            let sync_status = reports.look(&view.state, clock::now());
            (sync_status, reports.is_open && !was_open)
        };
        let metrics = &self.0.shown.metrics;
        metrics.multi_exchange(sync_status.missing, sync_status.unsent);
        self.0.sync_status.store(Arc::new(sync_status));
        if is_new {
            self.0.shown.changed.notify_waiters();
        }
    }

    /// Before shutdown, waits briefly until every change has reached another member. Returns at
    /// once if no member is reachable.
    pub async fn hand_on(&self) {
        let handed_on = async {
            loop {
                self.look();
                let has_recent_contact = self.0.reports.lock().has_recent_contact(clock::now());
                if self.sync_status().unsent == 0 || !has_recent_contact {
                    return;
                }
                runtime::sleep(Duration::from_millis(20)).await;
            }
        };
        if runtime::timeout(STOP_MULTI_WAIT, handed_on).await.is_err() {
            let unsent = self.sync_status().unsent;
            tracing::warn!(
                "{unsent} multi-master changes are on this node only, not yet replicated"
            );
        }
    }
}

fn kib(bytes: usize) -> u32 {
    u32::try_from((bytes >> 10) + 1).unwrap_or(u32::MAX)
}
