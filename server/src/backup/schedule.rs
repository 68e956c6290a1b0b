//! Decides when a node makes a backup, and keeps the results for its status.
//!
//! A backup is due when the newest one is an interval old. After a start, that age comes from the
//! backup's name, so restarts neither add backups nor postpone them.

use std::io;
use std::mem;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use conclave_api::multi::Multi;
use conclave_base::runtime::{self, Task, clock};
use conclave_core::node::{Node, ServiceError};
use conclave_shared::ReadLevel;
use conclave_shared::api::backup::BackupStatus;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::archive::BackupArchive;
use super::destination::{BackupDestination, BackupFile};
use super::directory::BackupDirectory;
use super::names::BackupNames;
use super::objects::BackupObjects;
use super::source;
use super::worker::BackupWorker;
use crate::config::{BackupOptions, BackupTarget, Config};

/// Interval for checking whether a backup is due, and whether the destination hangs.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Pauses after a failure, unless the interval is shorter. The long one follows an attempt that
/// encoded the state, which is expensive.
const RETRY_DELAY: Duration = Duration::from_secs(5);
const LONG_RETRY_DELAY: Duration = Duration::from_secs(600);
/// Time after a start in which a missing quorum is not a failure, unless the interval is shorter.
const STARTUP_GRACE_TIME: Duration = Duration::from_secs(30);
/// Time without progress after which the destination is reported as hung.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);
/// A backup is overdue after two intervals and this time.
const OVERDUE_MARGIN: Duration = Duration::from_secs(60);
/// Interval between warnings about a lasting failure.
const WARN_INTERVAL: Duration = Duration::from_secs(600);
/// Longest random delay of a backup while a second writer is recorded.
const MAX_RANDOM_DELAY: Duration = Duration::from_secs(60);
/// Chunks that may wait for the destination.
const MAX_QUEUED_CHUNKS: usize = 2;

/// The settings and the thread, which stay when the node gets a new identity.
#[derive(Debug)]
pub(crate) struct BackupScheduler {
    options: BackupOptions,
    data_dir: Option<PathBuf>,
    worker: BackupWorker,
}

impl BackupScheduler {
    /// Returns `None` without `-backup-dir` or `-backup-url`. Does not touch the destination.
    pub(crate) fn of(config: &Config) -> io::Result<Option<Self>> {
        let Some(options) = config.backups.clone() else {
            return Ok(None);
        };
        Ok(Some(Self {
            options,
            data_dir: config.data_dir.clone(),
            worker: BackupWorker::start()?,
        }))
    }

    /// Backs a node up until the task is dropped.
    pub(crate) fn start(&self, node: Node, multi: Multi) -> Task {
        let status = node.status();
        let names = BackupNames::new(&status.node, &status.cluster_id);
        let progress = self.worker.progress.clone();
        let destination: Box<dyn BackupDestination> = match &self.options.target {
            BackupTarget::Directory(path) => Box::new(BackupDirectory {
                path: path.clone(),
                unfinished_prefix: names.unfinished_prefix(),
                progress,
                data_dir: self.data_dir.clone(),
                disk_reserve: status.disk.map_or(0, |disk| disk.reserve_bytes),
            }),
            BackupTarget::Bucket(prefix) => Box::new(BackupObjects::new(prefix.clone(), progress)),
        };
        let schedule = Arc::new(BackupSchedule {
            options: self.options.clone(),
            archive: Arc::new(BackupArchive::new(destination, names, self.options.keep)),
            worker: self.worker.clone(),
            started: clock::now(),
            results: Mutex::default(),
        });
        let shown = schedule.clone();
        node.attach_backup_status(move || shown.status());
        runtime::spawn(async move {
            tokio::join!(schedule.run(&node, &multi), schedule.log_errors());
        })
    }
}

/// The newest backup, which had the age `age_then` at the time `then`.
struct LastBackup {
    file: BackupFile,
    then: Instant,
    age_then: Duration,
}

impl LastBackup {
    /// Returns `None` for a file that is dated in the future, because its age is unknown.
    fn found(file: BackupFile) -> Option<Self> {
        Some(Self {
            age_then: Duration::from_millis(clock::wall_ms().checked_sub(file.stamp.wall_ms)?),
            then: clock::now(),
            file,
        })
    }

    /// Returns the larger age by both clocks: the wall clock can be set back, and the monotonic
    /// clock stops while the machine is suspended.
    fn age(&self) -> Duration {
        let by_wall = clock::wall_ms().saturating_sub(self.file.stamp.wall_ms);
        Duration::from_millis(by_wall).max(self.age_then + clock::since(self.then))
    }
}

#[derive(Default)]
struct BackupResults {
    last: Option<LastBackup>,
    error: Option<String>,
    failures: u64,
    is_on_data_disk: bool,
    /// The last attempt has read the destination, and then found the node's data not up to date.
    awaits_data: bool,
}

/// Why an attempt failed, and the pause before the next one.
struct BackupFailure {
    reason: String,
    pause: Duration,
}

impl From<String> for BackupFailure {
    fn from(reason: String) -> Self {
        Self {
            reason,
            pause: RETRY_DELAY,
        }
    }
}

/// The backups of one identity of a node.
struct BackupSchedule {
    options: BackupOptions,
    archive: Arc<BackupArchive>,
    worker: BackupWorker,
    started: Instant,
    results: Mutex<BackupResults>,
}

impl BackupSchedule {
    async fn run(&self, node: &Node, multi: &Multi) {
        loop {
            let mut pause = POLL_INTERVAL;
            if self.is_due()
                && let Err(failure) = self.attempt(node, multi).await
            {
                let mut results = self.results.lock();
                results.error = Some(failure.reason);
                results.failures += 1;
                pause = failure.pause.min(self.options.every);
            }
            runtime::sleep(pause).await;
        }
    }

    fn is_due(&self) -> bool {
        let age = self.results.lock().last.as_ref().map(LastBackup::age);
        age.is_none_or(|age| age >= self.options.every)
    }

    /// Runs a job on the destination's thread.
    async fn in_archive<T: Send + 'static>(
        &self,
        job: impl FnOnce(&BackupArchive) -> Result<T, String> + Send + 'static,
    ) -> Result<T, String> {
        let archive = self.archive.clone();
        self.worker.run(move || job(&archive)).await
    }

    /// Looks for the destination's disk, and for a backup that does not count yet: one from before the
    /// node's start, or one that could not be read back at first.
    async fn read_archive(&self) -> Result<(), String> {
        let every = self.options.every;
        let found =
            self.in_archive(move |it| Ok((it.newest(every)?, it.destination.is_on_data_disk())));
        let (newest, is_on_data_disk) = found.await?;
        let mut results = self.results.lock();
        results.is_on_data_disk = is_on_data_disk;
        let last_number = results.last.as_ref().map(|last| last.file.stamp.number);
        let newer = newest.filter(|file| Some(file.stamp.number) > last_number);
        if let Some(found) = newer.and_then(LastBackup::found) {
            results.last = Some(found);
        }
        Ok(())
    }

    async fn attempt(&self, node: &Node, multi: &Multi) -> Result<(), BackupFailure> {
        // Providers bill each listing, and a node may be without a quorum for days.
        let awaits_data = mem::take(&mut self.results.lock().awaits_data);
        if !awaits_data {
            self.read_archive().await?;
        }
        if !self.is_due() {
            self.results.lock().error = None;
            return Ok(());
        }
        // A clone has the same schedule, and two backups of the same second would get one name.
        if self.archive.describe_second_writer().is_some() {
            let longest = (self.options.every / 4).min(MAX_RANDOM_DELAY);
            runtime::sleep(longest.mul_f64(rand::random())).await;
        }
        match self.noting_wait(source::check_current(node).await) {
            Err(_) if clock::since(self.started) < STARTUP_GRACE_TIME.min(self.options.every) => {
                return Ok(());
            }
            checked => checked?,
        }
        let bytes = node.status().bytes;
        self.in_archive(move |it| it.prepare(bytes)).await?;
        let last = self.save(node, multi).await?;
        let name = self.archive.names.format(last.file.stamp);
        tracing::info!(
            "saved the backup `{}`: {} bytes",
            self.archive.destination.locate(&name),
            last.file.bytes
        );
        // The new backup counts only after this step, and the last one is overdue in an interval.
        let patience = self.options.every / 2;
        let pruned = self.in_archive(move |it| it.prune(patience)).await;
        let mut results = self.results.lock();
        results.last = Some(last);
        pruned.map_err(|reason| format!("old backups were not removed: {reason}"))?;
        results.error = None;
        Ok(())
    }

    /// Passes on the result of a wait for up-to-date data.
    fn noting_wait<T>(&self, result: Result<T, String>) -> Result<T, String> {
        self.results.lock().awaits_data = result.is_err();
        result
    }

    async fn save(&self, node: &Node, multi: &Multi) -> Result<LastBackup, BackupFailure> {
        // The age counts from before the reads, so it is an upper bound (invariant 15).
        let (then, wall_ms) = (clock::now(), clock::wall_ms());
        let multi = self.noting_wait(source::current_multi(node, multi).await)?;
        let expensive = |reason| BackupFailure {
            reason,
            pause: LONG_RETRY_DELAY,
        };
        let snapshot = node.backup(ReadLevel::Consistent).await.map_err(|error| {
            let reason = format!("cannot take a snapshot: {error}");
            match error {
                ServiceError::Internal(_) => expensive(reason),
                _ => reason.into(),
            }
        })?;
        let bytes = snapshot.value.bytes() + multi.footprint();
        let (sender, chunks) = mpsc::channel(MAX_QUEUED_CHUNKS);
        let (sent, stored) = tokio::join!(
            source::send(multi, snapshot.value, sender, &self.worker),
            self.in_archive(move |it| it.save(chunks, bytes, wall_ms)),
        );
        sent.map_err(|error| expensive(format!("cannot copy the data: {error}")))?;
        Ok(LastBackup {
            file: stored.map_err(expensive)?,
            then,
            age_then: Duration::ZERO,
        })
    }

    fn error(&self) -> Option<String> {
        if let Some(time) = self
            .worker
            .stalled_for()
            .filter(|time| *time >= STALL_TIMEOUT)
        {
            return Some(self.options.target.describe_hang(time));
        }
        let failure = self.results.lock().error.clone();
        failure.or_else(|| self.archive.describe_second_writer())
    }

    async fn log_errors(&self) {
        let mut warned = None;
        loop {
            runtime::sleep(POLL_INTERVAL).await;
            match self.error() {
                None => warned = None,
                Some(error) if warned.is_none_or(|at| clock::since(at) >= WARN_INTERVAL) => {
                    tracing::warn!("scheduled backups are failing: {error}");
                    warned = Some(clock::now());
                }
                Some(_) => {}
            }
        }
    }

    fn status(&self) -> BackupStatus {
        let error = self.error();
        let results = self.results.lock();
        let last = results.last.as_ref();
        let age = last.map(LastBackup::age);
        let limit = 2 * self.options.every + OVERDUE_MARGIN;
        BackupStatus {
            directory: self.options.target.to_string(),
            every_ms: clock::millis(self.options.every),
            file: last.map(|it| self.archive.names.format(it.file.stamp)),
            age_ms: age.map(clock::millis),
            bytes: last.map(|it| it.file.bytes),
            overdue: match age {
                Some(age) => age > limit,
                None => error.is_some() || clock::since(self.started) > limit,
            },
            error,
            failures: results.failures,
            on_data_disk: results.is_on_data_disk,
        }
    }
}
