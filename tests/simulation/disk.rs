//! A simulated disk. A crash may lose any suffix of the unsynced writes.
//!
//! Like the real log, it is one ordered stream of writes with one sync at a time. A sync covers
//! everything written before it began.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use conclave_server::raft::{Entry, LogId, TypeConfig, Vote};
use conclave_server::runtime;
use conclave_server::storage::{SyncMonitor, must_sync_vote};
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{LogState, OptionalSend, RaftLogReader};
use parking_lot::Mutex;

use crate::ledger::Ledger;
use crate::random;

/// The contents of a log.
#[derive(Debug, Default, Clone)]
struct Image {
    vote: Option<Vote>,
    committed: Option<LogId>,
    purged: Option<LogId>,
    entries: BTreeMap<u64, Entry>,
}

#[derive(Debug, Clone)]
enum DiskWrite {
    Vote(Vote),
    Committed(LogId),
    Append(Vec<Entry>),
    TruncateFrom(u64),
    Purge(LogId),
}

impl Image {
    fn make(&mut self, change: DiskWrite) {
        match change {
            DiskWrite::Vote(vote) => self.vote = Some(vote),
            DiskWrite::Committed(committed) => self.committed = Some(committed),
            DiskWrite::Append(entries) => self.entries.extend(
                entries
                    .into_iter()
                    .map(|entry| (entry.log_id.index(), entry)),
            ),
            DiskWrite::TruncateFrom(index) => drop(self.entries.split_off(&index)),
            DiskWrite::Purge(upto) => {
                self.purged = self.purged.max(Some(upto));
                self.entries = self.entries.split_off(&(upto.index() + 1));
            }
        }
    }
}

#[derive(Default)]
struct SimDiskInner {
    /// What the running process reads.
    cache: Image,
    /// The contents guaranteed to survive a crash.
    durable: Image,
    /// Written and not synced, oldest first.
    pending: Vec<DiskWrite>,
    waiting: Vec<(usize, SyncCallback)>,
    is_syncing: bool,
    /// Counts crashes, so that a crashed process can no longer write.
    life: u64,
    /// Deliberate defect: reports every write as synced immediately.
    lies: bool,
    /// The shared record of committed entries.
    ledger: Ledger,
    /// Fault injection has ended.
    calm: Arc<AtomicBool>,
    /// Extra time that every sync takes.
    slow: Duration,
}

enum SyncCallback {
    Append(IOFlushed<TypeConfig>),
    Vote(tokio::sync::oneshot::Sender<()>),
}

impl SyncCallback {
    fn tell(self) {
        match self {
            Self::Append(callback) => callback.io_completed(Ok(())),
            // A caller that gave up needs no answer.
            Self::Vote(done) => drop(done.send(())),
        }
    }
}

/// On average, one in this many syncs finds the disk busy.
const BUSY_ONE_OF: u64 = 200;

/// The disk of one node, which outlives its processes.
#[derive(Clone, Default)]
pub(crate) struct SimDisk(Arc<Mutex<SimDiskInner>>);

impl SimDisk {
    pub(crate) fn new(lies: bool, ledger: Ledger, calm: Arc<AtomicBool>) -> Self {
        Self(Arc::new(Mutex::new(SimDiskInner {
            lies,
            ledger,
            calm,
            ..SimDiskInner::default()
        })))
    }

    /// Invalidates the running process's handle. Keeps the synced writes and a prefix of the
    /// unsynced ones.
    pub(crate) fn crash(&self) {
        let mut inner = self.0.lock();
        let survives = random::below(inner.pending.len() as u64 + 1) as usize;
        let pending = std::mem::take(&mut inner.pending);
        for change in pending.into_iter().take(survives) {
            inner.durable.make(change);
        }
        inner.waiting.clear();
        inner.is_syncing = false;
        inner.cache = inner.durable.clone();
        inner.life += 1;
    }

    /// Makes every later sync take this much longer.
    pub(crate) fn slow_down(&self, by: Duration) {
        self.0.lock().slow = by;
    }

    /// Opens the log for a new process.
    pub(crate) fn open(&self) -> DiskLog {
        DiskLog {
            life: self.0.lock().life,
            disk: self.clone(),
            monitor: SyncMonitor::default(),
        }
    }
}

/// One process's handle to the disk.
#[derive(Clone)]
pub(crate) struct DiskLog {
    disk: SimDisk,
    life: u64,
    pub(crate) monitor: SyncMonitor,
}

impl DiskLog {
    fn write(&self, change: DiskWrite, done: Option<SyncCallback>) -> io::Result<()> {
        let mut inner = self.disk.0.lock();
        if inner.life != self.life {
            return Err(io::Error::other("this process has crashed"));
        }
        inner.cache.make(change.clone());
        inner.pending.push(change);
        let Some(done) = done else { return Ok(()) };
        if inner.lies {
            done.tell();
        } else {
            let behind = inner.pending.len();
            inner.waiting.push((behind, done));
        }
        if !std::mem::replace(&mut inner.is_syncing, true) {
            runtime::detach(sync(self.clone()));
        }
        Ok(())
    }
}

/// Returns the duration of a sync. During fault injection, some syncs take several heartbeat
/// intervals.
fn sync_micros(is_calm: bool) -> u64 {
    match random::below(BUSY_ONE_OF) {
        0 if !is_calm => random::below(800_000),
        _ => 100 + random::below(3_000),
    }
}

/// Syncs until no sync request is pending.
async fn sync(log: DiskLog) {
    loop {
        let (taken, duration) = {
            let inner = log.disk.0.lock();
            let usual = Duration::from_micros(sync_micros(inner.calm.load(Ordering::SeqCst)));
            (inner.pending.len(), usual + inner.slow)
        };
        runtime::sleep(duration).await;
        log.monitor.record(duration);
        let mut inner = log.disk.0.lock();
        if inner.life != log.life {
            return;
        }
        let synced: Vec<_> = inner.pending.drain(..taken).collect();
        for change in synced {
            inner.durable.make(change);
        }
        let waiting = std::mem::take(&mut inner.waiting);
        for (behind, done) in waiting {
            match behind.checked_sub(taken) {
                None | Some(0) => done.tell(),
                Some(behind) => inner.waiting.push((behind, done)),
            }
        }
        if inner.waiting.is_empty() {
            inner.is_syncing = false;
            return;
        }
    }
}

impl RaftLogReader<TypeConfig> for DiskLog {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<Entry>> {
        let inner = self.disk.0.lock();
        let entries = inner.cache.entries.range(range);
        Ok(entries.map(|(_, entry)| entry.clone()).collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.disk.0.lock().cache.vote)
    }
}

impl RaftLogStorage<TypeConfig> for DiskLog {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let inner = self.disk.0.lock();
        let last = inner.cache.entries.last_key_value();
        Ok(LogState {
            last_purged_log_id: inner.cache.purged,
            last_log_id: last.map(|(_, entry)| entry.log_id).or(inner.cache.purged),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let stored = self.disk.0.lock().cache.vote;
        if !must_sync_vote(stored, vote) {
            return self.write(DiskWrite::Vote(*vote), None);
        }
        let (done, synced) = tokio::sync::oneshot::channel();
        self.write(DiskWrite::Vote(*vote), Some(SyncCallback::Vote(done)))?;
        synced.await.map_err(io::Error::other)
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        let Some(committed) = committed else {
            return Ok(());
        };
        let before = self.disk.0.lock().cache.committed;
        self.write(DiskWrite::Committed(committed), None)?;
        let inner = self.disk.0.lock();
        let new = inner
            .cache
            .entries
            .range(before.map_or(0, |id| id.index() + 1)..)
            .take_while(|(index, _)| **index <= committed.index());
        inner.ledger.enter(new.map(|(_, entry)| entry));
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.disk.0.lock().cache.committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries = entries.into_iter().collect();
        self.write(
            DiskWrite::Append(entries),
            Some(SyncCallback::Append(callback)),
        )
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let from = last.map_or(0, |id| id.index() + 1);
        self.write(DiskWrite::TruncateFrom(from), None)
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        self.write(DiskWrite::Purge(upto), None)
    }
}
