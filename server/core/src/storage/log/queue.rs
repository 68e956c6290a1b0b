//! Passes writes to the log's thread. Everything that is queued during a sync forms the next group.
//!
//! Nobody holds the queue's lock during a call to the disk: Raft's task takes it, and also sends and
//! answers heartbeats.

use std::collections::VecDeque;
use std::io;
use std::panic::{self, AssertUnwindSafe};
use std::path::PathBuf;
use std::sync::mpsc::Sender;
use std::time::Duration;

use conclave_base::runtime::clock;
use conclave_state::Op;
use parking_lot::{Condvar, Mutex};

use super::record::LogRecord;
use super::summary::LogSummary;
use super::tail::{LogTail, TailAmount};
use super::writer::LogWriter;
use crate::metrics::Metrics;
use crate::raft::{Entry, Payload};
use crate::storage::DataDirectory;

/// Time without writes after which the next mark is written early.
const IDLE_MARK_DELAY: Duration = Duration::from_millis(100);
/// A group ends with the entry that reaches this size. That bounds the writer's buffer.
const GROUP_BYTES: usize = 8 << 20;

/// Called once with the result of a sync.
pub(super) type SyncWaiter = Box<dyn FnOnce(io::Result<()>) + Send>;

#[derive(Default)]
struct QueuedGroup {
    records: Vec<LogRecord>,
    amount: TailAmount,
    waiters: Vec<SyncWaiter>,
    /// A new file begins after these records.
    ends_file: bool,
}

#[derive(Default)]
pub(super) struct QueueState {
    /// The summary and the tail include the queued records.
    pub(super) summary: LogSummary,
    pub(super) tail: LogTail,
    /// Oldest first. [`crate::storage::SyncMonitor::wait_for_room`] bounds them.
    ready: VecDeque<QueuedGroup>,
    /// The newest records. They are written once somebody waits for them.
    open: QueuedGroup,
    is_closed: bool,
}

#[derive(Default)]
pub(super) struct LogQueue {
    pub(super) state: Mutex<QueueState>,
    has_work: Condvar,
}

enum LogJob {
    Write(QueuedGroup),
    Idle,
    Close,
}

pub(super) fn stopped() -> io::Error {
    io::Error::other("the log writer has stopped")
}

impl QueueState {
    fn push(&mut self, record: LogRecord, size: usize) -> io::Result<()> {
        self.summary.apply(&record)?;
        if self.open.amount.bytes >= GROUP_BYTES {
            self.ready.push_back(std::mem::take(&mut self.open));
        }
        match &record {
            LogRecord::Entry(id, payload) => {
                let entry = Entry {
                    log_id: *id,
                    payload: payload.clone(),
                };
                self.tail.push(entry, size);
                self.open.amount.count(size);
            }
            LogRecord::TruncateAfter(_) | LogRecord::Purge(_) => {
                let bounds = self.summary.bounds;
                self.tail.retain(bounds.first()..bounds.next());
            }
            _ => {}
        }
        self.open.records.push(record);
        Ok(())
    }

    fn pop(&mut self) -> Option<QueuedGroup> {
        let is_due =
            !self.open.waiters.is_empty() || (self.is_closed && !self.open.records.is_empty());
        self.ready
            .pop_front()
            .or_else(|| is_due.then(|| std::mem::take(&mut self.open)))
    }
}

impl LogQueue {
    /// Queues records with the sizes of their payloads. `waiter` learns when they and all earlier
    /// records are durable.
    pub(super) fn submit(
        &self,
        records: impl IntoIterator<Item = (LogRecord, usize)>,
        waiter: Option<SyncWaiter>,
    ) -> io::Result<()> {
        let mut state = self.state.lock();
        if state.is_closed {
            return Err(stopped());
        }
        for (record, size) in records {
            state.push(record, size)?;
        }
        if let Some(waiter) = waiter {
            state.open.waiters.push(waiter);
            drop(state);
            self.has_work.notify_one();
        }
        Ok(())
    }

    /// Asks for a new file after the queued records. `waiter` learns when the attempt is over.
    pub(super) fn end_file(&self, waiter: SyncWaiter) -> io::Result<()> {
        let mut state = self.state.lock();
        if state.is_closed {
            return Err(stopped());
        }
        state.open.ends_file = true;
        state.open.waiters.push(waiter);
        drop(state);
        self.has_work.notify_one();
        Ok(())
    }

    /// Refuses further records, and lets the thread end after the queued ones.
    pub(super) fn close(&self) {
        self.state.lock().is_closed = true;
        self.has_work.notify_one();
    }

    /// The log's thread. After a failed write or sync the page cache cannot be trusted, so all waiters
    /// get an error, and the node stops.
    pub(super) fn run(&self, mut writer: LogWriter, purged: &Sender<PathBuf>, metrics: &Metrics) {
        let mut waiters = Vec::new();
        let work = AssertUnwindSafe(|| self.work(&mut writer, &mut waiters, purged, metrics));
        let Err(error) = panic::catch_unwind(work).unwrap_or_else(|_panic| Err(stopped())) else {
            return;
        };
        tracing::error!(%error, "the log cannot be written: this node stops: {error}");
        writer
            .monitor
            .fail(format!("the log cannot be written: {error}"));
        self.close();
        waiters
            .extend(std::iter::from_fn(|| self.state.lock().pop()).flat_map(|group| group.waiters));
        for waiter in waiters {
            waiter(Err(io::Error::new(error.kind(), error.to_string())));
        }
    }

    /// Writes until the log is closed. After an error, `waiters` are those of the failed group.
    fn work(
        &self,
        writer: &mut LogWriter,
        waiters: &mut Vec<SyncWaiter>,
        purged: &Sender<PathBuf>,
        metrics: &Metrics,
    ) -> io::Result<()> {
        let (monitor, mut is_idle) = (writer.monitor.clone(), false);
        loop {
            for path in writer.take_purged() {
                purged.send(path).map_err(io::Error::other)?;
            }
            let job = self.next_job(is_idle);
            is_idle = matches!(job, LogJob::Idle);
            let _timed = monitor.queued_work();
            match job {
                LogJob::Write(group) => {
                    *waiters = group.waiters;
                    write(writer, &group.records, metrics)?;
                    if group.ends_file {
                        writer.end_file()?;
                    }
                    waiters.drain(..).for_each(|waiter| waiter(Ok(())));
                    self.state.lock().tail.written(group.amount);
                    writer.allocate()?;
                }
                LogJob::Idle => writer.mark_early()?,
                LogJob::Close => return writer.close(),
            }
        }
    }

    fn next_job(&self, is_idle: bool) -> LogJob {
        let mut state = self.state.lock();
        loop {
            if let Some(group) = state.pop() {
                return LogJob::Write(group);
            } else if state.is_closed {
                return LogJob::Close;
            } else if is_idle {
                self.has_work.wait(&mut state);
            } else if self
                .has_work
                .wait_for(&mut state, IDLE_MARK_DELAY)
                .timed_out()
            {
                return LogJob::Idle;
            }
        }
    }
}

fn write(writer: &mut LogWriter, records: &[LogRecord], metrics: &Metrics) -> io::Result<()> {
    if records.is_empty() {
        return Ok(());
    }
    // `node.json` names a data format before the log has an entry of it (invariant 24).
    if let Some(format) = records.iter().filter_map(raised_format).max() {
        let data = writer.folder.0.with_file_name("");
        writer.timed(|| DataDirectory::raise_format(&data, format))?;
    }
    let began = clock::now();
    writer.write_group(records)?;
    metrics.synced(clock::since(began));
    Ok(())
}

fn raised_format(record: &LogRecord) -> Option<u8> {
    let LogRecord::Entry(_, Payload::Normal(command)) = record else {
        return None;
    };
    let Op::RaiseFormat { format } = command.op else {
        return None;
    };
    Some(format)
}
