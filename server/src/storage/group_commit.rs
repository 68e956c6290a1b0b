//! Group commit: concurrent log writes share one `fdatasync`.
//!
//! The appending task encodes into raft-log's buffer and starts a sync unless one is running.
//! Everything buffered during a sync forms the next group, so no timer is needed. raft-log's own
//! grouping would either sync once per request or delay every group.

use std::io;
use std::sync::Arc;
use std::sync::mpsc;
use std::time::Instant;

use openraft::storage::IOFlushed;
use parking_lot::Mutex;
use raft_log::RaftLog;
use raft_log::api::raft_log_writer::RaftLogWriter;
use tokio::sync::oneshot;

use super::log_queue::LogJob;
use super::sync_monitor::{SyncMonitor, UnsyncedBytes};
use super::wal::WalTypes;
use crate::clock;
use crate::metrics::Metrics;
use crate::raft::TypeConfig;

/// The caller to notify when a group is durable.
pub(super) enum Notify {
    Append {
        done: IOFlushed<TypeConfig>,
        _bytes: UnsyncedBytes,
    },
    /// A vote, a purge, or a wait for all earlier writes.
    State(oneshot::Sender<io::Result<()>>),
    /// The blocked thread that opens the log.
    Opening(mpsc::Sender<io::Result<()>>),
}

/// Reports a sync's result exactly once, or a failure if dropped before that. raft-log drops queued
/// callbacks when its thread dies, and Raft would otherwise wait forever.
pub(super) struct SyncWaiter(pub(super) Option<Notify>);

impl SyncWaiter {
    fn answer(&mut self, result: io::Result<()>) {
        match self.0.take() {
            Some(Notify::Append { done, .. }) => done.io_completed(result),
            // The waiting task may have ended.
            Some(Notify::State(done)) => drop(done.send(result)),
            Some(Notify::Opening(done)) => drop(done.send(result)),
            None => {}
        }
    }
}

impl Drop for SyncWaiter {
    fn drop(&mut self) {
        self.answer(Err(stopped()));
    }
}

/// The waiters for the next sync. At most one sync runs at a time.
pub(super) struct Syncs {
    state: Mutex<SyncState>,
    /// The channel to the log's thread.
    jobs: mpsc::Sender<LogJob>,
    metrics: Metrics,
    monitor: SyncMonitor,
}

#[derive(Default)]
struct SyncState {
    waiting: Vec<SyncWaiter>,
    is_under_way: bool,
    /// After a failed sync, no further sync starts.
    has_failed: bool,
}

impl Syncs {
    /// `jobs` is the channel to the log's thread; syncs are counted in `metrics`.
    pub(super) fn new(jobs: mpsc::Sender<LogJob>, metrics: Metrics) -> Arc<Self> {
        Arc::new(Self {
            state: Mutex::default(),
            jobs,
            metrics,
            monitor: SyncMonitor::default(),
        })
    }

    pub(super) const fn monitor(&self) -> &SyncMonitor {
        &self.monitor
    }

    /// Fails if a write or a sync has failed.
    pub(super) fn check(&self) -> io::Result<()> {
        match self.state.lock().has_failed {
            true => Err(stopped()),
            false => Ok(()),
        }
    }

    /// Gives a job to the log's thread.
    pub(super) fn ask_for(self: &Arc<Self>, job: fn(Arc<Self>) -> LogJob) -> io::Result<()> {
        let sent = self.jobs.send(job(self.clone()));
        sent.map_err(|_ended| stopped())
    }

    /// Follows a write to the locked `log` with a sync for `waiter`, or reports its failure.
    pub(super) fn follow(
        self: &Arc<Self>,
        written: io::Result<()>,
        log: &mut RaftLog<WalTypes>,
        waiter: Option<SyncWaiter>,
    ) -> io::Result<()> {
        let result = match waiter {
            Some(waiter) if written.is_ok() => self.wait(log, waiter),
            Some(mut waiter) => {
                waiter.answer(repeat(&written));
                written
            }
            None => written,
        };
        result.inspect_err(|error| self.fail(error))
    }

    /// Starts the sync that waited for another one.
    pub(super) fn start_next(self: &Arc<Self>, log: &mut RaftLog<WalTypes>) {
        let group = self.group(&mut self.state.lock());
        // On failure the group is dropped, which fails all its waiters.
        drop(log.flush(true, Some(group)));
    }

    /// Adds a waiter whose records are already buffered in the locked `log`. Their sync starts now,
    /// or after the running sync.
    fn wait(self: &Arc<Self>, log: &mut RaftLog<WalTypes>, waiter: SyncWaiter) -> io::Result<()> {
        let group = {
            let mut state = self.state.lock();
            if state.has_failed {
                return Err(stopped());
            }
            state.waiting.push(waiter);
            if state.is_under_way {
                return Ok(());
            }
            self.group(&mut state)
        };
        log.flush(true, Some(group))
    }

    /// Moves all waiters into a group and marks its sync as running.
    fn group(self: &Arc<Self>, state: &mut SyncState) -> CommitGroup {
        state.is_under_way = true;
        self.monitor.began();
        CommitGroup {
            waiters: std::mem::take(&mut state.waiting),
            syncs: Some(self.clone()),
            began: clock::now(),
        }
    }

    /// Hands the next sync to the log's thread if there are waiters. Starting the sync here could
    /// deadlock: this runs on raft-log's thread, which the holder of the log's lock may be waiting
    /// for.
    fn go_on(self: &Arc<Self>) {
        let has_more = {
            let mut state = self.state.lock();
            state.is_under_way = !state.waiting.is_empty();
            state.is_under_way
        };
        if has_more {
            drop(self.ask_for(LogJob::Sync));
        }
    }

    /// After a failed write or sync the page cache cannot be trusted: all waiters get an error,
    /// Raft stops, and the process exits. Only the first failure is logged.
    fn fail(&self, error: &io::Error) {
        let (is_first, waiting) = {
            let mut state = self.state.lock();
            let is_first = !std::mem::replace(&mut state.has_failed, true);
            (is_first, std::mem::take(&mut state.waiting))
        };
        if is_first {
            tracing::error!(%error, "the log cannot be written: this node stops: {error}");
        }
        drop(waiting);
    }
}

/// One group commit. raft-log's thread reports the result, or drops the group if the thread dies.
pub(super) struct CommitGroup {
    waiters: Vec<SyncWaiter>,
    syncs: Option<Arc<Syncs>>,
    began: Instant,
}

impl raft_log::Callback for CommitGroup {
    fn send(mut self, result: io::Result<()>) {
        if let Some(syncs) = self.syncs.take() {
            let duration = clock::since(self.began);
            syncs.metrics.synced(duration);
            syncs.monitor.ended(duration);
            // Start the next sync first, so that it overlaps with notifying these waiters.
            match &result {
                Ok(()) => syncs.go_on(),
                Err(error) => syncs.fail(error),
            }
        }
        for waiter in &mut self.waiters {
            waiter.answer(repeat(&result));
        }
    }
}

impl Drop for CommitGroup {
    fn drop(&mut self) {
        if let Some(syncs) = self.syncs.take() {
            syncs.fail(&stopped());
        }
    }
}

fn repeat(result: &io::Result<()>) -> io::Result<()> {
    match result {
        Ok(()) => Ok(()),
        Err(error) => Err(io::Error::new(error.kind(), error.to_string())),
    }
}

pub(super) fn stopped() -> io::Error {
    io::Error::other("the log writer has stopped")
}
