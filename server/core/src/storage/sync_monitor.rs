//! Tracks the log's syncs: how many bytes wait for one, how slow they are on each member, and
//! whether one hangs.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use conclave_base::runtime::clock;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::raft::NodeId;
use crate::raft::timeouts::{MAX_ALLOWANCE, MAX_DISK_STALL, MIN_DISK_STALL};

/// A sync that takes at least this long is slow.
const SLOW_SYNC_TIME: Duration = Duration::from_millis(250);
/// How long a slow sync counts once later syncs have ended.
const MAX_SLOW_SYNC_AGE: Duration = Duration::from_secs(30);
/// How long a member's report counts. Every heartbeat renews it.
const MAX_REPORT_AGE: Duration = Duration::from_secs(10);
/// A write waits for the running sync and its own. Starting a log file adds two more.
const SYNCS_PER_WRITE: u32 = 4;
/// New entries wait while more than this is written but not synced.
const UNSYNCED_BYTES: usize = 64 << 20;

/// A member's slow syncs, as heartbeats and their replies carry them. Zero means none.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SyncReport {
    /// The longest recent sync that has ended.
    pub slowest: Duration,
    /// The age of a sync that has not ended.
    pub running: Duration,
}

/// Handle to the figures; clones share them.
#[derive(Debug, Clone, Default)]
pub struct SyncMonitor(Arc<MonitorInner>);

#[derive(Debug, Default)]
struct MonitorInner {
    times: Mutex<SyncTimes>,
    unsynced: AtomicUsize,
    has_room: Notify,
    /// The term of the newest vote whose sync has begun.
    vote_term: AtomicU64,
    failure: OnceLock<String>,
}

#[derive(Debug, Default)]
struct SyncTimes {
    /// End and duration of this node's recent slow syncs, oldest first.
    slow: VecDeque<(Instant, Duration)>,
    /// The duration of the latest sync. An idle node has no newer information.
    latest: Duration,
    /// Start of the running group commit.
    running_since: Option<Instant>,
    /// When the log's queued work last made progress; `None` without such work. Every finished sync
    /// is progress, because the work may have waited for it.
    blocked_since: Option<Instant>,
    /// End of the latest slow sync or other slow disk operation.
    last_slow_end: Option<Instant>,
    /// Arrival and value of each member's latest report.
    members: BTreeMap<NodeId, (Instant, SyncReport)>,
}

impl SyncTimes {
    fn record(&mut self, duration: Duration, now: Instant) {
        self.latest = duration;
        if duration >= SLOW_SYNC_TIME {
            self.last_slow_end = Some(now);
            self.slow.retain(|(at, _)| now - *at < MAX_SLOW_SYNC_AGE);
            self.slow.push_back((now, duration));
        }
    }

    fn progress(&mut self, now: Instant) {
        if let Some(since) = &mut self.blocked_since
            && now - std::mem::replace(since, now) >= SLOW_SYNC_TIME
        {
            self.last_slow_end = Some(now);
        }
    }

    fn slowest(&self, now: Instant) -> Duration {
        let recent = self
            .slow
            .iter()
            .filter(|(at, _)| now - *at < MAX_SLOW_SYNC_AGE);
        recent.fold(if_slow(self.latest), |most, (_, duration)| {
            most.max(*duration)
        })
    }

    fn running(&self, now: Instant) -> Duration {
        let oldest = self
            .running_since
            .into_iter()
            .chain(self.blocked_since)
            .min();
        oldest.map_or(Duration::ZERO, |since| if_slow(now - since))
    }

    fn stalled_for(&self, now: Instant) -> Option<Duration> {
        let timeout = (self.slowest(now) * 5 / 2).clamp(MIN_DISK_STALL, MAX_DISK_STALL);
        Some(self.running(now)).filter(|running| *running >= timeout)
    }
}

fn if_slow(sync: Duration) -> Duration {
    if sync >= SLOW_SYNC_TIME {
        sync
    } else {
        Duration::ZERO
    }
}

/// Bytes that count as unsynced until this value is dropped.
#[derive(Debug)]
pub struct UnsyncedBytes(SyncMonitor, usize);

impl Drop for UnsyncedBytes {
    fn drop(&mut self) {
        let inner = &self.0.0;
        if inner.unsynced.fetch_sub(self.1, Ordering::AcqRel) > UNSYNCED_BYTES {
            inner.has_room.notify_waiters();
        }
    }
}

/// See [`SyncMonitor::queued_work`].
#[derive(Debug)]
pub struct QueuedWork<'a>(&'a SyncMonitor);

impl Drop for QueuedWork<'_> {
    fn drop(&mut self) {
        let mut times = self.0.0.times.lock();
        times.progress(clock::now());
        times.blocked_since = None;
    }
}

impl SyncMonitor {
    /// Records the start of a group commit.
    pub fn began(&self) {
        self.0.times.lock().running_since = Some(clock::now());
    }

    /// Records the end of a group commit.
    pub fn ended(&self, duration: Duration) {
        let (mut times, now) = (self.0.times.lock(), clock::now());
        times.record(duration, now);
        times.running_since = None;
        times.blocked_since = times.blocked_since.map(|_| now);
    }

    /// Times queued work like a running sync, whatever it waits for, until the result is dropped.
    /// Only the one worker of the log's queue may call this.
    #[must_use]
    pub fn queued_work(&self) -> QueuedWork<'_> {
        self.0.times.lock().blocked_since = Some(clock::now());
        QueuedWork(self)
    }

    /// Records that the log takes no more writes.
    pub(super) fn fail(&self, reason: String) {
        self.0.failure.get_or_init(|| reason);
    }

    /// Returns why the log has failed. Raft notices a failure only at its next write.
    #[must_use]
    pub fn failure(&self) -> Option<String> {
        self.0.failure.get().cloned()
    }

    /// Records that Raft's task waits for the sync of a vote. New entries wait until the result is
    /// dropped: on a hung disk they would pile up in Raft's queue.
    #[must_use]
    pub fn syncing_vote(&self, term: u64) -> UnsyncedBytes {
        self.0.vote_term.store(term, Ordering::Release);
        self.hold(UNSYNCED_BYTES + 1)
    }

    /// Returns the term of the newest vote whose sync has begun in this process, or 0.
    #[must_use]
    pub(crate) fn vote_term(&self) -> u64 {
        self.0.vote_term.load(Ordering::Acquire)
    }

    /// Records a member's report.
    pub fn note_member(&self, id: NodeId, report: SyncReport) {
        let members = &mut self.0.times.lock().members;
        if report == SyncReport::default() {
            members.remove(&id);
        } else {
            members.insert(id, (clock::now(), report));
        }
    }

    /// Returns this node's report, for a reply to the leader.
    #[must_use]
    pub fn own_report(&self) -> SyncReport {
        let (times, now) = (self.0.times.lock(), clock::now());
        SyncReport {
            slowest: times.slowest(now),
            running: times.running(now),
        }
    }

    /// Returns the report for a heartbeat, which covers all members.
    #[must_use]
    pub fn cluster_report(&self) -> SyncReport {
        SyncReport {
            slowest: self.slowest_in_cluster(),
            running: Duration::ZERO,
        }
    }

    /// Returns the age of the running sync in a member's latest report.
    #[must_use]
    pub(crate) fn running_on(&self, id: NodeId) -> Duration {
        let times = self.0.times.lock();
        times
            .members
            .get(&id)
            .map_or(Duration::ZERO, |(_, report)| report.running)
    }

    /// Returns the duration of this node's latest sync, slow or not.
    #[must_use]
    pub(crate) fn latest(&self) -> Duration {
        self.0.times.lock().latest
    }

    /// Returns when this node's latest slow sync ended.
    #[must_use]
    pub(crate) fn last_slow_end(&self) -> Option<Instant> {
        self.0.times.lock().last_slow_end
    }

    /// Returns the longest of this node's recent or running slow syncs, or zero.
    #[must_use]
    pub fn slowest_or_running(&self) -> Duration {
        let report = self.own_report();
        report.slowest.max(report.running)
    }

    /// Returns the age of a sync that has run for so long that the disk counts as stalled.
    #[must_use]
    pub fn stalled_for(&self) -> Option<Duration> {
        self.0.times.lock().stalled_for(clock::now())
    }

    /// Returns the longest recent slow sync of any member, or zero.
    #[must_use]
    pub(crate) fn slowest_in_cluster(&self) -> Duration {
        let (times, now) = (self.0.times.lock(), clock::now());
        let reports = times.members.values();
        let valid = reports.filter(|(at, _)| now - *at < MAX_REPORT_AGE);
        valid.fold(times.slowest(now), |most, (_, it)| most.max(it.slowest))
    }

    /// Returns the time to add to a timeout that covers a commit. Zero while all disks are fast.
    #[must_use]
    pub fn allowance(&self) -> Duration {
        let slowest = self.slowest_in_cluster();
        slowest.saturating_mul(SYNCS_PER_WRITE).min(MAX_ALLOWANCE)
    }

    pub(super) fn hold(&self, bytes: usize) -> UnsyncedBytes {
        self.0.unsynced.fetch_add(bytes, Ordering::AcqRel);
        UnsyncedBytes(self.clone(), bytes)
    }

    /// Waits until the log may take more entries. The callers wait before they pass entries to
    /// Raft, because a wait inside Raft would delay heartbeats.
    pub async fn wait_for_room(&self) {
        let is_full = || self.0.unsynced.load(Ordering::Acquire) > UNSYNCED_BYTES;
        while is_full() {
            let released = self.0.has_room.notified();
            if is_full() {
                released.await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_slow_sync_counts_for_30_s_or_until_the_next_sync() {
        let (mut times, start) = (SyncTimes::default(), clock::now());
        times.record(SLOW_SYNC_TIME / 2, start);
        assert_eq!(times.slowest(start), Duration::ZERO);
        times.record(2 * SECOND, start);
        assert_eq!(times.slowest(start + 99 * SECOND), 2 * SECOND, "idle");
        times.record(SECOND, start + 10 * SECOND);
        times.record(SLOW_SYNC_TIME / 2, start + 11 * SECOND);
        let after = |seconds| times.slowest(start + seconds * SECOND).as_secs();
        assert_eq!([12, 31, 41].map(after), [2, 1, 0]);
    }

    #[test]
    fn timeouts_grow_with_the_slowest_member_up_to_a_limit() {
        let monitor = SyncMonitor::default();
        let report = |slowest| SyncReport {
            slowest,
            running: 9 * SECOND,
        };
        monitor.note_member(2, report(SECOND));
        assert_eq!(monitor.allowance(), 4 * SECOND);
        assert_eq!(monitor.slowest_or_running(), Duration::ZERO);
        monitor.note_member(3, report(Duration::MAX));
        assert_eq!(monitor.allowance(), MAX_ALLOWANCE);
        for member in [2, 3] {
            monitor.note_member(member, report(Duration::ZERO));
        }
        assert_eq!(monitor.allowance(), Duration::ZERO);
    }

    #[test]
    fn a_disk_is_stalled_after_5_s_and_a_slow_disk_after_at_most_7_s() {
        let (mut times, start) = (SyncTimes::default(), clock::now());
        let first_stalled = |times: &SyncTimes| {
            (0..20).find(|seconds| times.stalled_for(start + *seconds * SECOND).is_some())
        };
        assert_eq!(first_stalled(&times), None, "idle");
        times.blocked_since = Some(start);
        times.running_since = Some(start + SECOND);
        assert_eq!(first_stalled(&times), Some(5));
        times.record(60 * SECOND, start);
        assert_eq!(first_stalled(&times), Some(7));
    }

    #[test]
    fn new_entries_wait_while_too_much_is_unsynced() {
        let monitor = SyncMonitor::default();
        let (_first, second) = (monitor.hold(UNSYNCED_BYTES), monitor.hold(1));
        let mut room = Box::pin(monitor.wait_for_room());
        assert!(room.as_mut().now_or_never().is_none());
        drop(second);
        assert!(room.now_or_never().is_some());
    }
}
