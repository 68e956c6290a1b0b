//! The writer thread: syncs a group of changes, publishes the new state, then responds. Replicated
//! changes take the same path.

use std::collections::VecDeque;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use conclave_base::runtime::{self, clock};
use conclave_core::storage::Reservation;
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tokio_util::sync::CancellationToken;

use super::files::{Files, StateFile, is_disk_full};
use super::recent::ViewWriter;
use super::state::{MultiChange, MultiWrite, StateCopy, distinct};
use super::{Error, Multi, MultiOutcome, MultiShared};

/// Maximum number of jobs in one group.
const MAX_GROUP_JOBS: usize = 4_096;
/// Polling interval while a state file is being written.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Delay before retrying a failed state file.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Work queued for the writer thread.
#[derive(Debug)]
pub(super) enum Job {
    Write(WriteJob),
    Changes(ChangesJob),
    /// A member's state, and the channel to signal once it is durable.
    Merge(StateCopy, oneshot::Sender<()>),
    /// See [`Multi::compact`]. The channel is dropped after a failure.
    Compact(oneshot::Sender<()>),
}

impl Multi {
    /// Rewrites the files, so that none has a value that was deleted or replaced before this call.
    /// Returns false if the disk has no room or fails, or another state file is being written.
    pub async fn compact(&self) -> bool {
        let (done, is_done) = oneshot::channel();
        self.0.jobs.send(Job::Compact(done)).is_ok() && is_done.await.is_ok()
    }
}

/// A write of a client.
pub(super) struct WriteJob {
    pub(super) write: MultiWrite,
    pub(super) reply: oneshot::Sender<Result<MultiOutcome, Error>>,
    /// Queue capacity and disk space, reserved until the response is sent.
    pub(super) held: (OwnedSemaphorePermit, Reservation),
}

/// Changes that a member has sent.
pub(super) struct ChangesJob {
    pub(super) changes: Vec<Arc<MultiChange>>,
    /// Cancelled if one of the changes cannot be applied.
    pub(super) failed: CancellationToken,
    pub(super) held: (OwnedSemaphorePermit, Reservation),
}

impl std::fmt::Debug for WriteJob {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("WriteJob")
            .field("write", &self.write)
            .finish_non_exhaustive()
    }
}

impl std::fmt::Debug for ChangesJob {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ChangesJob")
            .field("changes", &self.changes.len())
            .finish_non_exhaustive()
    }
}

/// A client's write, and the response to send once its group is synced.
type JobResult = (WriteJob, Result<MultiOutcome, Error>);

pub(super) struct MultiWriter {
    /// `None` if the keys are kept in memory only.
    directory: Option<PathBuf>,
    /// `None` until the first change.
    files: Option<Files>,
    keeper: ViewWriter,
    shown: Arc<MultiShared>,
    saving: Option<JoinHandle<io::Result<u64>>>,
    /// Set until a merged copy is durable in a state file. Members' changes may depend on the copy,
    /// so they wait.
    merging: Option<oneshot::Sender<()>>,
    waiting: VecDeque<Job>,
    /// The time of the last failure to write a state file.
    failed: Option<Instant>,
}

impl MultiWriter {
    /// Starts the thread. It ends when all senders of `jobs` are dropped.
    pub(super) fn start(directory: Option<PathBuf>, shown: Arc<MultiShared>, jobs: Receiver<Job>) {
        let shared = shown.clone();
        let run = move || {
            let mut keeper = ViewWriter::default();
            let loaded = match &directory {
                None => Ok(None),
                Some(directory) => Files::load(directory, &mut keeper),
            };
            match loaded {
                Ok(files) => {
                    shown.show(keeper.view.clone());
                    let writer = Self {
                        directory,
                        files,
                        keeper,
                        shown,
                        saving: None,
                        merging: None,
                        waiting: VecDeque::new(),
                        failed: None,
                    };
                    writer.run(&jobs);
                }
                Err(error) => drop(shown.close(&error)),
            }
        };
        let started = thread::Builder::new()
            .name("multi-master".to_owned())
            .spawn(run);
        if let Err(error) = started {
            shared.close(&error);
        }
    }

    fn run(mut self, jobs: &Receiver<Job>) {
        loop {
            let group = match self.next_group(jobs) {
                Ok(group) => group,
                Err(RecvTimeoutError::Timeout) => Vec::new(),
                Err(RecvTimeoutError::Disconnected) => return,
            };
            if let Err(error) = self.commit(group) {
                self.shown.close(&error);
                return;
            }
        }
    }

    /// Returns the next group, waiting for its first job.
    fn next_group(&mut self, jobs: &Receiver<Job>) -> Result<Vec<Job>, RecvTimeoutError> {
        let first = match self.waiting.pop_front_if(|_| self.merging.is_none()) {
            Some(job) => job,
            None if self.saving.is_some() || self.merging.is_some() => {
                jobs.recv_timeout(POLL_INTERVAL)?
            }
            None => jobs
                .recv()
                .map_err(|_ended| RecvTimeoutError::Disconnected)?,
        };
        let mut group = vec![first];
        while group.len() < MAX_GROUP_JOBS {
            let next = self.waiting.pop_front_if(|_| self.merging.is_none());
            match next.or_else(|| jobs.try_recv().ok()) {
                Some(job) => group.push(job),
                None => break,
            }
        }
        Ok(group)
    }

    /// Syncs a group, publishes the new state, and responds.
    fn commit(&mut self, group: Vec<Job>) -> io::Result<()> {
        self.note_saved()?;
        if group.is_empty() {
            return Ok(());
        }
        self.shown.disk.look();
        let (mut changes, mut answers, mut copy) = (Vec::new(), Vec::new(), None);
        let before = self.keeper.view.clone();
        // Queue capacity and disk space stay reserved until after the sync.
        let mut held = Vec::new();
        let mut compaction = None;
        for job in group {
            match job {
                Job::Write(job) => {
                    let answer = self.change(&job.write).map(|(change, written)| {
                        changes.push(change);
                        written
                    });
                    answers.push((job, answer));
                }
                Job::Compact(done) => compaction = Some(done),
                // A member's changes may depend on a full copy, so they wait until it is durable.
                job if self.merging.is_some() || copy.is_some() => self.waiting.push_back(job),
                Job::Changes(job) => {
                    self.take(job.changes, &job.failed, &mut changes);
                    held.push((job.held, job.failed));
                }
                Job::Merge(received, done) => copy = Some((received, done)),
            }
        }
        match self.append(&changes) {
            Ok(()) if changes.is_empty() => {}
            Ok(()) => self.shown.show(self.keeper.view.clone()),
            // Another process has filled the disk since the group was admitted.
            Err(error) if is_disk_full(&error) => {
                self.keeper.roll_back(before);
                answers
                    .iter_mut()
                    .for_each(|(_, result)| *result = Err(Error::DiskFull));
                // The members send their changes again over new connections.
                held.iter().for_each(|(_, connection)| connection.cancel());
            }
            Err(error) => {
                let why: Arc<str> = error.to_string().into();
                for (_, result) in answers.iter_mut().filter(|(_, result)| result.is_ok()) {
                    *result = Err(Error::Unknown(why.clone()));
                }
                answer(answers);
                return Err(error);
            }
        }
        answer(answers);
        drop(held);
        match copy {
            Some((copy, done)) => self.merge(copy, done)?,
            None => self.save_long_log()?,
        }
        compaction.map_or(Ok(()), |done| self.compact(done))
    }

    /// Converts a client's write into a change.
    fn change(&mut self, write: &MultiWrite) -> Result<(Arc<MultiChange>, MultiOutcome), Error> {
        let view = &mut self.keeper.view;
        let name = view.next_change_id(runtime::random);
        let had_value = !view.state.values(&write.key).is_empty();
        let change = view.state.change(name, write.clone(), clock::wall_ms())?;
        let change = Arc::new(change);
        if let Err(gap) = self.keeper.take(&change) {
            debug_assert!(
                false,
                "{gap}, although its id was the next in this node's run"
            );
        }
        let values = self.keeper.view.state.values(&write.key);
        let written = MultiOutcome {
            name,
            had_value,
            values: distinct(values).count(),
        };
        Ok((change, written))
    }

    /// Applies a member's changes, stopping at the first gap.
    fn take(
        &mut self,
        theirs: Vec<Arc<MultiChange>>,
        failed: &CancellationToken,
        taken: &mut Vec<Arc<MultiChange>>,
    ) {
        for change in theirs {
            match self.keeper.take(&change) {
                Ok(true) => taken.push(change),
                Ok(false) => {}
                Err(gap) => {
                    tracing::warn!("refused multi-master changes from a member: {gap}");
                    failed.cancel();
                    return;
                }
            }
        }
    }

    fn append(&mut self, changes: &[Arc<MultiChange>]) -> io::Result<()> {
        if changes.is_empty() {
            return Ok(());
        }
        self.files()?.map_or(Ok(()), |files| files.append(changes))
    }

    /// Returns the files, which are created on first use; `None` with `-inmem`.
    fn files(&mut self) -> io::Result<Option<&mut Files>> {
        if let (None, Some(directory)) = (&self.files, &self.directory) {
            self.files = Some(Files::create(directory)?);
        }
        Ok(self.files.as_mut())
    }

    /// Merges a copy and starts a state file, because copies are not written to the log.
    fn merge(&mut self, copy: StateCopy, done: oneshot::Sender<()>) -> io::Result<()> {
        if let Some(saving) = self.saving.take() {
            self.saved(saving.join());
        }
        self.keeper.view.state.merge(copy);
        self.shown.show(self.keeper.view.clone());
        self.shown.metrics.multi_copied();
        match self.directory {
            Some(_) => self.merging = Some(done),
            None => drop(done.send(())),
        }
        self.save(None)
    }

    fn compact(&mut self, done: oneshot::Sender<()>) -> io::Result<()> {
        // A state file that is being written has an earlier state. The caller tries again.
        if self.saving.is_some() || self.merging.is_some() {
            return Ok(());
        }
        if self.files.as_ref().is_none_or(Files::is_compact) {
            let (Ok(()) | Err(())) = done.send(());
            return Ok(());
        }
        self.save(Some(done))
    }

    fn save_long_log(&mut self) -> io::Result<()> {
        let is_long = self.files.as_ref().is_some_and(Files::is_long);
        match is_long && self.saving.is_none() {
            true => self.save(None),
            false => Ok(()),
        }
    }

    /// Starts a thread that writes a state file. On a full disk the attempt is repeated later.
    /// `done` is signalled once the older files are gone.
    fn save(&mut self, done: Option<oneshot::Sender<()>>) -> io::Result<()> {
        let state = self.keeper.view.state.clone();
        let file = match self.shown.disk.fits(state.bytes()) {
            true => self
                .files()
                .and_then(|files| files.map(Files::next_log).transpose()),
            false => Err(io::ErrorKind::StorageFull.into()),
        };
        let write = move |file: StateFile| {
            let bytes = file.write(&state)?;
            if let Some(done) = done.filter(|_| file.is_oldest()) {
                let (Ok(()) | Err(())) = done.send(());
            }
            Ok(bytes)
        };
        match file {
            Ok(file) => self.saving = file.map(|file| thread::spawn(move || write(file))),
            Err(error) if is_disk_full(&error) => self.failed = Some(clock::now()),
            Err(error) => return Err(error),
        }
        Ok(())
    }

    fn note_saved(&mut self) -> io::Result<()> {
        if let Some(saving) = self.saving.take_if(|saving| saving.is_finished()) {
            match self.saved(saving.join()) {
                true => drop(self.merging.take().map(|done| done.send(()))),
                false => self.failed = Some(clock::now()),
            }
        }
        let is_due = self.failed.is_none_or(|at| clock::since(at) >= RETRY_DELAY);
        match self.merging.is_some() && self.saving.is_none() && is_due {
            true => self.save(None),
            false => Ok(()),
        }
    }

    /// Records the result of writing a state file, and returns whether it succeeded. After a
    /// failure the logs still have everything except merged copies.
    fn saved(&mut self, result: thread::Result<io::Result<u64>>) -> bool {
        match (result, &mut self.files) {
            (Ok(Ok(bytes)), Some(files)) => {
                files.note_state(bytes);
                return true;
            }
            (Ok(Ok(_)), None) => return true,
            (Ok(Err(error)), _) => {
                tracing::warn!("cannot write the multi-master state file: {error}");
            }
            (Err(_panic), _) => tracing::error!("writing the multi-master state file panicked"),
        }
        false
    }
}

fn answer(answers: Vec<JobResult>) {
    for (job, answer) in answers {
        // The client may have disconnected.
        drop(job.reply.send(answer));
        drop(job.held);
    }
}
