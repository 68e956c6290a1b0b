//! Decides when a node makes a backup, and keeps the results for its status.
//!
//! A backup is due when the newest one is an interval old. After a start, that age comes from the
//! file's name, so restarts neither add backups nor postpone them.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use conclave_shared::ReadLevel;
use conclave_shared::api::backup::BackupStatus;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::directory::{BackupDirectory, BackupFile, explain};
use super::names::BackupNames;
use super::source;
use super::worker::{BackupProgress, BackupWorker};
use crate::config::{BackupOptions, Config};
use crate::multi::Multi;
use crate::node::{Node, ServiceError};
use crate::runtime::{self, Task, clock};

/// Interval for checking whether a backup is due, and whether the directory hangs.
const POLL: Duration = Duration::from_millis(250);
/// Pauses after a failure, unless the interval is shorter. The long one follows an attempt that
/// encoded the state, which is expensive.
const RETRY: Duration = Duration::from_secs(5);
const RETRY_AFTER_SNAPSHOT: Duration = Duration::from_secs(600);
/// Time after a start in which a missing quorum is not a failure, unless the interval is shorter.
const STARTUP: Duration = Duration::from_secs(30);
/// Time without progress after which the directory is reported as hung.
const STALL: Duration = Duration::from_secs(10);
/// A backup is overdue after two intervals and this time.
const OVERDUE_MARGIN: Duration = Duration::from_secs(60);
/// Interval between warnings about a lasting failure.
const WARN_AGAIN: Duration = Duration::from_secs(600);
/// Chunks that may wait for the directory.
const QUEUED_CHUNKS: usize = 2;

/// The settings and the thread, which stay when the node gets a new identity.
#[derive(Debug)]
pub(crate) struct BackupScheduler {
    options: BackupOptions,
    data_dir: Option<PathBuf>,
    worker: BackupWorker,
}

impl BackupScheduler {
    /// Returns `None` without `-backup-dir`. Does not touch the directory.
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
        let schedule = Arc::new(BackupSchedule {
            options: self.options.clone(),
            directory: Arc::new(BackupDirectory {
                path: self.options.directory.clone(),
                names: BackupNames::new(&status.node, &status.cluster_id),
                data_dir: self.data_dir.clone(),
                disk_reserve: status.disk.map_or(0, |disk| disk.reserve_bytes),
            }),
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
            pause: RETRY,
        }
    }
}

/// The backups of one identity of a node.
struct BackupSchedule {
    options: BackupOptions,
    directory: Arc<BackupDirectory>,
    worker: BackupWorker,
    started: Instant,
    results: Mutex<BackupResults>,
}

impl BackupSchedule {
    async fn run(&self, node: &Node, multi: &Multi) {
        loop {
            let mut pause = POLL;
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

    /// Runs a job on the directory's thread.
    async fn in_directory<T: Send + 'static>(
        &self,
        job: impl FnOnce(&BackupDirectory, &BackupProgress) -> io::Result<T> + Send + 'static,
    ) -> Result<T, String> {
        let directory = self.directory.clone();
        let result = self.worker.run(move |progress| job(&directory, progress));
        result
            .await
            .map_err(|error| explain(&self.directory.path, &error))
    }

    /// Looks for a backup from before the node's start, and for the directory's disk.
    async fn read_directory(&self) -> Result<(), String> {
        let found = self.in_directory(|it, _| Ok((it.newest()?, it.is_on_data_disk())));
        let (newest, is_on_data_disk) = found.await?;
        let mut results = self.results.lock();
        results.is_on_data_disk = is_on_data_disk;
        if results.last.is_none() {
            results.last = newest.and_then(LastBackup::found);
        }
        Ok(())
    }

    async fn attempt(&self, node: &Node, multi: &Multi) -> Result<(), BackupFailure> {
        self.read_directory().await?;
        if !self.is_due() {
            self.results.lock().error = None;
            return Ok(());
        }
        match source::check_current(node).await {
            Err(_) if clock::since(self.started) < STARTUP.min(self.options.every) => return Ok(()),
            checked => checked?,
        }
        let bytes = node.status().bytes;
        self.in_directory(move |it, _| it.prepare(bytes)).await?;
        let last = self.save(node, multi).await?;
        let path = self.directory.path_of(last.file.stamp);
        tracing::info!(
            "saved the backup `{}`: {} bytes",
            path.display(),
            last.file.bytes
        );
        let keep = self.options.keep;
        let pruned = self.in_directory(move |it, progress| it.prune(keep, progress));
        let pruned = pruned.await;
        let mut results = self.results.lock();
        results.last = Some(last);
        pruned.map_err(|reason| format!("old backups were not removed: {reason}"))?;
        results.error = None;
        Ok(())
    }

    async fn save(&self, node: &Node, multi: &Multi) -> Result<LastBackup, BackupFailure> {
        // The age counts from before the reads, so it is an upper bound (invariant 15).
        let (then, wall_ms) = (clock::now(), clock::wall_ms());
        let multi = source::current_multi(node, multi).await?;
        let expensive = |reason| BackupFailure {
            reason,
            pause: RETRY_AFTER_SNAPSHOT,
        };
        let snapshot = node.backup(ReadLevel::Consistent).await.map_err(|error| {
            let reason = format!("cannot take a snapshot: {error}");
            match error {
                ServiceError::Internal(_) => expensive(reason),
                _ => reason.into(),
            }
        })?;
        let bytes = snapshot.value.bytes() + multi.footprint();
        let (sender, chunks) = mpsc::channel(QUEUED_CHUNKS);
        let (sent, stored) = tokio::join!(
            source::send(multi, snapshot.value, sender),
            self.in_directory(move |it, progress| it.store(chunks, bytes, wall_ms, progress)),
        );
        sent.map_err(|error| expensive(format!("cannot copy the data: {error}")))?;
        Ok(LastBackup {
            file: stored.map_err(expensive)?,
            then,
            age_then: Duration::ZERO,
        })
    }

    fn error(&self) -> Option<String> {
        match self.worker.stalled_for().filter(|time| *time >= STALL) {
            Some(time) => Some(format!(
                "`{}` has not responded for {} s; check its volume",
                self.directory.path.display(),
                time.as_secs()
            )),
            None => self.results.lock().error.clone(),
        }
    }

    async fn log_errors(&self) {
        let mut warned = None;
        loop {
            runtime::sleep(POLL).await;
            match self.error() {
                None => warned = None,
                Some(error) if warned.is_none_or(|at| clock::since(at) >= WARN_AGAIN) => {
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
            directory: self.directory.path.display().to_string(),
            every_ms: clock::millis(self.options.every),
            file: last.map(|it| self.directory.names.format(it.file.stamp)),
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
