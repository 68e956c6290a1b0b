//! Keeps disk waits out of Raft's task, which also sends and answers heartbeats.
//!
//! raft-log creates the next file, and syncs the directory, inside the write that fills a file.
//! Such a write is therefore queued for the log's own thread, and so are all later writes until the
//! queue is empty. Every other write goes straight into raft-log's buffer. Readers see queued
//! writes as if they were in the log: see [`super::log_tail`].

use std::collections::VecDeque;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc;
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use raft_log::RaftLog;
use raft_log::api::raft_log_writer::RaftLogWriter;

use super::DataDirectory;
use super::codec::WalField;
use super::group_commit::{SyncWaiter, Syncs};
use super::log_facts::{LogBounds, encoded_size};
use super::log_tail::{LogTail, TailAmount};
use super::sync_monitor::SyncMonitor;
use super::wal::{CHUNK_BYTES, CHUNK_RECORDS, WalTypes};
use crate::clock;
use crate::raft::{Entry, LogId, Vote};

/// Longest wait of an async task for the log's lock. A longer holder is waiting for the disk.
const LOCK_WAIT: Duration = Duration::from_micros(500);
/// Upper bound of a record's size without its payload.
const RECORD_OVERHEAD: usize = 96;

/// One change of the log.
#[derive(Debug, Clone)]
pub(super) enum LogWrite {
    Vote(Vote),
    Commit(LogId),
    Append(Vec<Entry>),
    /// Removes the entries after this one.
    TruncateAfter(Option<LogId>),
    Purge(LogId),
    /// Raises the data format in this data directory's `node.json`, before any later write reaches
    /// the log (invariant 24). Always queued.
    RaiseFormat(PathBuf, u8),
    /// Changes nothing; its waiter learns when all earlier writes are durable.
    Nothing,
}

/// An amount of a log file, in both units that limit it.
#[derive(Debug, Clone, Copy, Default)]
struct FileSpace {
    bytes: usize,
    records: usize,
}

impl FileSpace {
    /// Returns the id of the open file and the space left in it.
    fn left_in(log: &RaftLog<WalTypes>) -> (u64, Self) {
        let open = log.stat().open_chunk;
        let used = |amount| usize::try_from(amount).unwrap_or(usize::MAX);
        let left = Self {
            bytes: CHUNK_BYTES.saturating_sub(used(open.size)),
            records: CHUNK_RECORDS.saturating_sub(used(open.records_count)),
        };
        (open.global_start, left)
    }

    /// Returns what is left after `taken`, or `None` if that may fill the file.
    fn without(self, taken: Self) -> Option<Self> {
        (taken.bytes < self.bytes && taken.records < self.records).then(|| Self {
            bytes: self.bytes - taken.bytes,
            records: self.records - taken.records,
        })
    }
}

impl LogWrite {
    /// Returns at least the space that this write takes.
    fn space(&self) -> FileSpace {
        let (records, payloads) = match self {
            Self::Nothing | Self::RaiseFormat(..) => (0, 0),
            Self::Append(entries) => {
                let size = |entry: &Entry| encoded_size(&entry.payload);
                (entries.len(), entries.iter().map(size).sum())
            }
            _ => (1, 0),
        };
        FileSpace {
            bytes: records * RECORD_OVERHEAD + payloads,
            records,
        }
    }

    fn entries(&self) -> &[Entry] {
        match self {
            Self::Append(entries) => entries,
            _ => &[],
        }
    }

    /// Splits an append into single entries, so that each part fills at most one file.
    fn into_parts(self) -> Vec<Self> {
        match self {
            Self::Append(entries) => {
                let single = |entry| Self::Append(vec![entry]);
                entries.into_iter().map(single).collect()
            }
            other => vec![other],
        }
    }

    fn write_to(self, log: &mut RaftLog<WalTypes>) -> io::Result<()> {
        let written = match self {
            Self::Vote(vote) => log.save_vote(WalField(vote)),
            Self::Commit(id) => log.commit(WalField(id)),
            Self::Append(entries) => {
                let record = |entry: Entry| (WalField(entry.log_id), WalField(entry.payload));
                log.append(entries.into_iter().map(record))
            }
            Self::TruncateAfter(last) => log.truncate(next_index(last)),
            Self::Purge(upto) => log.purge(WalField(upto)),
            Self::RaiseFormat(data, format) => return DataDirectory::raise_format(&data, format),
            Self::Nothing => return Ok(()),
        };
        written.map(drop)
    }
}

fn next_index(last: Option<LogId>) -> u64 {
    last.map_or(0, |id| id.index() + 1)
}

/// The vote and the bounds of the log, including queued writes.
#[derive(Debug, Clone, Copy)]
pub(super) struct LogSummary {
    pub(super) vote: Option<Vote>,
    pub(super) bounds: LogBounds,
    /// Counts truncations and purges, so that a reader can detect one.
    pub(super) rewrites: u64,
}

impl LogSummary {
    fn note(&mut self, write: &LogWrite) {
        let bounds = &mut self.bounds;
        match write {
            LogWrite::Vote(vote) => self.vote = Some(*vote),
            LogWrite::Commit(id) => bounds.committed = Some(*id),
            LogWrite::Append(entries) => {
                bounds.last = entries.last().map(|entry| entry.log_id).or(bounds.last);
            }
            LogWrite::TruncateAfter(last) => {
                bounds.last = *last;
                self.rewrites += 1;
            }
            LogWrite::Purge(upto) => {
                bounds.purged = bounds.purged.max(Some(*upto));
                bounds.last = bounds.last.max(Some(*upto));
                self.rewrites += 1;
            }
            LogWrite::Nothing | LogWrite::RaiseFormat(..) => {}
        }
    }
}

struct QueueState {
    summary: LogSummary,
    tail: LogTail,
    /// Writes for the log's thread, oldest first. A write stays here until it is in the log.
    queued: VecDeque<(LogWrite, Option<SyncWaiter>)>,
    /// The id of the open file, and at most the space that is left in it.
    file: (u64, FileSpace),
}

impl QueueState {
    /// Makes a write visible to readers.
    fn note(&mut self, write: &LogWrite) {
        self.summary.note(write);
        self.tail.append(write.entries());
        if matches!(write, LogWrite::TruncateAfter(_) | LogWrite::Purge(_)) {
            let bounds = self.summary.bounds;
            self.tail.retain(bounds.first()..bounds.next());
        }
    }
}

/// The log and the writes that are queued for it.
pub(super) struct LogQueue {
    pub(super) log: RwLock<RaftLog<WalTypes>>,
    state: Mutex<QueueState>,
}

/// Work for the log's thread.
pub(super) enum LogJob {
    /// Starts the sync that waited for another one.
    Sync(Arc<Syncs>),
    /// Makes the oldest queued write.
    Write(Arc<Syncs>),
}

impl LogQueue {
    pub(super) fn new(log: RaftLog<WalTypes>) -> Self {
        let stored = log.log_state();
        let summary = LogSummary {
            vote: stored.vote().map(|vote| vote.0),
            bounds: LogBounds {
                purged: stored.purged().map(|id| id.0),
                last: stored.last().map(|id| id.0),
                committed: stored.committed().map(|id| id.0),
            },
            rewrites: 0,
        };
        let state = QueueState {
            summary,
            tail: LogTail::default(),
            queued: VecDeque::new(),
            file: FileSpace::left_in(&log),
        };
        Self {
            log: RwLock::new(log),
            state: Mutex::new(state),
        }
    }

    pub(super) fn summary(&self) -> LogSummary {
        self.state.lock().summary
    }

    /// Makes or queues a write, without waiting for the disk. With a waiter, a sync follows.
    ///
    /// # Errors
    ///
    /// This write or an earlier one has failed. Any failure is fatal, like a failed sync.
    pub(super) fn submit(
        &self,
        write: LogWrite,
        waiter: Option<SyncWaiter>,
        syncs: &Arc<Syncs>,
    ) -> io::Result<()> {
        let space = write.space();
        let mut state = self.state.lock();
        // Checked under the lock, so that no write follows a queued write that has just failed.
        syncs.check()?;
        state.note(&write);
        if state.queued.is_empty()
            && !matches!(write, LogWrite::RaiseFormat(..))
            && let Some(left) = state.file.1.without(space)
            && let Some(mut log) = self.log.try_write_for(LOCK_WAIT)
        {
            state.file.1 = left;
            state.tail.written(TailAmount::of(write.entries()));
            let written = write.write_to(&mut log);
            return syncs.follow(written, &mut log, waiter);
        }
        state.queued.push_back((write, waiter));
        syncs.ask_for(LogJob::Write)
    }

    /// Returns the summary, the index from which entries come from memory instead of the log, and
    /// these entries within `low..high`.
    pub(super) fn tail(&self, low: u64, high: u64) -> (LogSummary, u64, Vec<Entry>) {
        let state = self.state.lock();
        let from = state
            .tail
            .first_index()
            .unwrap_or(state.summary.bounds.next());
        (state.summary, from, state.tail.read(low..high))
    }

    /// The log's thread. Ends when the last handle to the log is dropped.
    pub(super) fn run(&self, jobs: &mpsc::Receiver<LogJob>) {
        while let Ok(job) = jobs.recv() {
            let (LogJob::Sync(syncs) | LogJob::Write(syncs)) = &job;
            // This includes the wait for the lock, which a hung read may hold.
            let _timed = syncs.monitor().queued_work();
            match job {
                LogJob::Sync(_) => syncs.start_next(&mut self.log.write()),
                LogJob::Write(_) => self.write_oldest(syncs),
            }
        }
    }

    fn write_oldest(&self, syncs: &Arc<Syncs>) {
        let (write, waiter, mut file) = {
            let mut state = self.state.lock();
            let file = state.file;
            let Some((write, waiter)) = state.queued.front_mut() else {
                return;
            };
            (write.clone(), waiter.take(), file)
        };
        let amount = TailAmount::of(write.entries());
        let mut log = self.log.write();
        let written = syncs.check().and_then(|()| {
            let mut parts = write.into_parts().into_iter();
            parts.try_for_each(|part| write_blocking(part, &mut log, &mut file, syncs.monitor()))
        });
        // The waiter gets the error, and the log takes no more writes.
        drop(syncs.follow(written, &mut log, waiter));
        drop(log);
        let mut state = self.state.lock();
        state.queued.pop_front();
        state.tail.written(amount);
        state.file = file;
    }
}

/// Makes a write that may wait for the disk, and updates the open file's id and free space.
fn write_blocking(
    write: LogWrite,
    log: &mut RaftLog<WalTypes>,
    (file, left): &mut (u64, FileSpace),
    monitor: &SyncMonitor,
) -> io::Result<()> {
    let (estimate, began) = (left.without(write.space()), clock::now());
    let raises_format = matches!(write, LogWrite::RaiseFormat(..));
    write.write_to(log)?;
    monitor.progressed();
    let (open, space) = estimate.map_or_else(|| FileSpace::left_in(log), |space| (*file, space));
    let is_new_file = open != *file;
    (*file, *left) = (open, space);
    if is_new_file || raises_format {
        monitor.record(clock::since(began));
    }
    if is_new_file {
        // Without this wait, each group would span more files than the one before it, and commits
        // would become ever rarer on a slow disk.
        log.wait_worker_idle()?;
        monitor.progressed();
    }
    Ok(())
}
