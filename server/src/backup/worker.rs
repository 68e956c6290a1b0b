//! The one thread that makes all calls on the destination of backups.
//!
//! The thread belongs to no runtime and is never joined. A hung mount or server therefore costs one
//! thread, and delays no other work.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use conclave_base::runtime::clock;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

/// When the running job last made progress; `None` between jobs.
#[derive(Debug, Default)]
pub(super) struct BackupProgress(Mutex<Option<Instant>>);

impl BackupProgress {
    pub(super) fn record(&self) {
        *self.0.lock() = Some(clock::now());
    }
}

type BackupJob = Box<dyn FnOnce() + Send>;

/// Handle to the thread, which ends with the last clone.
#[derive(Debug, Clone)]
pub(super) struct BackupWorker {
    jobs: mpsc::Sender<BackupJob>,
    /// Only jobs may record progress.
    pub(super) progress: Arc<BackupProgress>,
}

impl BackupWorker {
    pub(super) fn start() -> io::Result<Self> {
        let (jobs, mut queue) = mpsc::channel::<BackupJob>(1);
        let progress = Arc::<BackupProgress>::default();
        let shared = progress.clone();
        let work = move || {
            while let Some(job) = queue.blocking_recv() {
                shared.record();
                job();
                *shared.0.lock() = None;
            }
        };
        std::thread::Builder::new()
            .name("backup".to_owned())
            .spawn(work)?;
        Ok(Self { jobs, progress })
    }

    /// Runs a job, and waits for as long as the destination hangs. Dropping the future does not
    /// stop the job.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> Result<T, String> + Send + 'static,
    ) -> Result<T, String> {
        let (reply, result) = oneshot::channel();
        let job: BackupJob = Box::new(move || drop(reply.send(job())));
        // A job that cannot be sent drops `reply`.
        drop(self.jobs.send(job).await);
        result
            .await
            .map_err(|_closed| "the backup thread has stopped".to_owned())?
    }

    /// Returns the time since the running job last made progress.
    pub(super) fn stalled_for(&self) -> Option<Duration> {
        self.progress.0.lock().map(clock::since)
    }
}
