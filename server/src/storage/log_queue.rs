//! Keeps disk waits out of Raft's task, which also sends and answers heartbeats.
//!
//! raft-log creates the next file, and syncs the directory, inside the write that fills a file.
//! Such a write is therefore queued for the log's own thread, and so are all later writes until the
//! queue is empty. Every other write goes straight into raft-log's buffer. Readers see queued
//! writes as if they were in the log.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::mpsc;
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use raft_log::RaftLog;
use raft_log::api::raft_log_writer::RaftLogWriter;

use super::codec::WalField;
use super::group_commit::{SyncWaiter, Syncs};
use super::log_facts::LogBounds;
use super::wal::{CHUNK_BYTES, CHUNK_RECORDS, WalTypes};
use crate::clock;
use crate::raft::encoded::Encodable as _;
use crate::raft::{Entry, LogId, Vote};

/// Longest wait of an async task for the log's lock. A longer holder is waiting for the disk.
pub(super) const LOCK_WAIT: Duration = Duration::from_micros(500);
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
            Self::Nothing => (0, 0),
            Self::Append(entries) => {
                let size = |entry: &Entry| {
                    let counter = postcard::ser_flavors::Size::default();
                    let size = postcard::serialize_with_flavor(&entry.payload.to_form(), counter);
                    size.unwrap_or(CHUNK_BYTES)
                };
                (entries.len(), entries.iter().map(size).sum())
            }
            _ => (1, 0),
        };
        FileSpace {
            bytes: records * RECORD_OVERHEAD + payloads,
            records,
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
            LogWrite::Nothing => {}
        }
    }
}

struct QueueState {
    summary: LogSummary,
    /// Writes for the log's thread, oldest first. A write stays here until it is in the log.
    queued: VecDeque<(LogWrite, Option<SyncWaiter>)>,
    /// The id of the open file, and at most the space that is left in it.
    file: (u64, FileSpace),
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
        syncs.check()?;
        let space = write.space();
        let mut state = self.state.lock();
        state.summary.note(&write);
        if state.queued.is_empty()
            && let Some(left) = state.file.1.without(space)
            && let Some(mut log) = self.log.try_write_for(LOCK_WAIT)
        {
            state.file.1 = left;
            let written = write.write_to(&mut log);
            return syncs.follow(written, &mut log, waiter);
        }
        state.queued.push_back((write, waiter));
        syncs.ask_for(LogJob::Write)
    }

    /// Returns the summary, the index from which entries come from the queue instead of the log,
    /// and the queued entries within `low..high`.
    pub(super) fn queued(&self, low: u64, high: u64) -> (LogSummary, u64, Vec<Entry>) {
        let state = self.state.lock();
        let wanted = low.max(state.summary.bounds.first())..high;
        let (mut from, mut found) = (state.summary.bounds.next(), Vec::<Entry>::new());
        for (write, _) in &state.queued {
            match write {
                LogWrite::Append(entries) => {
                    from = from.min(entries.first().map_or(from, |first| first.log_id.index()));
                    let is_wanted = |entry: &&Entry| wanted.contains(&entry.log_id.index());
                    found.extend(entries.iter().filter(is_wanted).cloned());
                }
                LogWrite::TruncateAfter(last) => {
                    found.retain(|entry| entry.log_id.index() < next_index(*last));
                }
                _ => {}
            }
        }
        (state.summary, from, found)
    }

    /// The log's thread. Ends when the last handle to the log is dropped.
    pub(super) fn run(&self, jobs: &mpsc::Receiver<LogJob>) {
        while let Ok(job) = jobs.recv() {
            match job {
                LogJob::Sync(syncs) => syncs.start_next(&mut self.log.write()),
                LogJob::Write(syncs) => self.write_oldest(&syncs),
            }
        }
    }

    fn write_oldest(&self, syncs: &Arc<Syncs>) {
        let (write, waiter, (mut file, left)) = {
            let mut state = self.state.lock();
            let file = state.file;
            let Some((write, waiter)) = state.queued.front_mut() else {
                return;
            };
            (write.clone(), waiter.take(), file)
        };
        let mut left = left.without(write.space());
        let mut log = self.log.write();
        let began = clock::now();
        let mut written = syncs.check().and_then(|()| write.write_to(&mut log));
        if left.is_none() {
            let (open, space) = FileSpace::left_in(&log);
            if open != file {
                syncs.monitor().record(clock::since(began));
                // Without this wait, each group would span more files than the one before it, and
                // commits would become ever rarer on a slow disk.
                written = written.and_then(|()| log.wait_worker_idle());
            }
            (file, left) = (open, Some(space));
        }
        // The waiter gets the error, and the log takes no more writes.
        drop(syncs.follow(written, &mut log, waiter));
        drop(log);
        let mut state = self.state.lock();
        state.queued.pop_front();
        state.file = (file, left.unwrap_or_default());
    }
}
