//! Tracks the log's syncs: how many bytes wait for one, and how slow they are on each member.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::clock;
use crate::raft::NodeId;

/// A sync that takes at least this long is slow.
const SLOW: Duration = Duration::from_millis(250);
/// How long a slow sync counts once later syncs have ended.
const REMEMBERED: Duration = Duration::from_secs(30);
/// How long a member's report counts. Every heartbeat renews it.
const REPORT_VALID: Duration = Duration::from_secs(10);
/// Most time by which slow syncs extend a timeout.
const LONGEST_ALLOWANCE: Duration = Duration::from_secs(10);
/// A write waits for the running sync and its own. Starting a log file adds two more.
const SYNCS_PER_WRITE: u32 = 4;
/// New entries wait while more than this is written but not synced.
const UNSYNCED_BYTES: usize = 64 << 20;

/// Handle to the figures; clones share them.
#[derive(Debug, Clone, Default)]
pub struct SyncMonitor(Arc<MonitorInner>);

#[derive(Debug, Default)]
struct MonitorInner {
    times: Mutex<SyncTimes>,
    unsynced: AtomicUsize,
    has_room: Notify,
}

#[derive(Debug, Default)]
struct SyncTimes {
    /// End and duration of this node's recent slow syncs, oldest first.
    slow: VecDeque<(Instant, Duration)>,
    /// The duration of the latest sync, if it was slow. An idle node has no newer information.
    latest: Duration,
    running_since: Option<Instant>,
    /// Arrival and value of each member's latest report.
    members: BTreeMap<NodeId, (Instant, Duration)>,
}

impl SyncTimes {
    fn record(&mut self, duration: Duration, now: Instant) {
        self.latest = Duration::ZERO;
        if duration >= SLOW {
            self.latest = duration;
            self.slow.retain(|(at, _)| now - *at < REMEMBERED);
            self.slow.push_back((now, duration));
        }
    }

    fn slowest(&self, now: Instant) -> Duration {
        let recent = self.slow.iter().filter(|(at, _)| now - *at < REMEMBERED);
        recent.fold(self.latest, |most, (_, duration)| most.max(*duration))
    }
}

/// Bytes that count as unsynced until this value is dropped.
#[derive(Debug)]
pub(super) struct UnsyncedBytes(SyncMonitor, usize);

impl Drop for UnsyncedBytes {
    fn drop(&mut self) {
        let inner = &self.0.0;
        if inner.unsynced.fetch_sub(self.1, Ordering::AcqRel) > UNSYNCED_BYTES {
            inner.has_room.notify_waiters();
        }
    }
}

impl SyncMonitor {
    pub(super) fn began(&self) {
        self.0.times.lock().running_since = Some(clock::now());
    }

    pub(super) fn ended(&self) {
        self.0.times.lock().running_since = None;
    }

    /// Records the duration of a finished sync.
    pub fn record(&self, duration: Duration) {
        self.0.times.lock().record(duration, clock::now());
    }

    /// Records the slow sync that a member reports; zero for none.
    pub fn note_member(&self, id: NodeId, slowest: Duration) {
        let members = &mut self.0.times.lock().members;
        match slowest.is_zero() {
            true => members.remove(&id),
            false => members.insert(id, (clock::now(), slowest)),
        };
    }

    /// Returns the longest of this node's recent slow syncs, or zero.
    #[must_use]
    pub fn slowest(&self) -> Duration {
        self.0.times.lock().slowest(clock::now())
    }

    /// As [`Self::slowest`], but including a sync that has not ended.
    #[must_use]
    pub fn slowest_or_running(&self) -> Duration {
        let running = self.0.times.lock().running_since.map(clock::since);
        let running = running.filter(|time| *time >= SLOW).unwrap_or_default();
        self.slowest().max(running)
    }

    /// Returns the longest recent slow sync of any member, or zero.
    #[must_use]
    pub fn slowest_in_cluster(&self) -> Duration {
        let (times, now) = (self.0.times.lock(), clock::now());
        let reports = times.members.values();
        let valid = reports.filter(|(at, _)| now - *at < REPORT_VALID);
        valid.fold(times.slowest(now), |most, (_, it)| most.max(*it))
    }

    /// Returns the time to add to a timeout that covers a commit. Zero while all disks are fast.
    #[must_use]
    pub fn allowance(&self) -> Duration {
        let slowest = self.slowest_in_cluster();
        slowest
            .saturating_mul(SYNCS_PER_WRITE)
            .min(LONGEST_ALLOWANCE)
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
        times.record(SLOW / 2, start);
        assert_eq!(times.slowest(start), Duration::ZERO);
        times.record(2 * SECOND, start);
        assert_eq!(times.slowest(start + 99 * SECOND), 2 * SECOND, "idle");
        times.record(SECOND, start + 10 * SECOND);
        times.record(SLOW / 2, start + 11 * SECOND);
        let after = |seconds| times.slowest(start + seconds * SECOND).as_secs();
        assert_eq!([12, 31, 41].map(after), [2, 1, 0]);
    }

    #[test]
    fn timeouts_grow_with_the_slowest_member_up_to_a_limit() {
        let monitor = SyncMonitor::default();
        monitor.note_member(2, SECOND);
        assert_eq!(monitor.allowance(), 4 * SECOND);
        assert_eq!(monitor.slowest(), Duration::ZERO);
        monitor.note_member(3, Duration::MAX);
        assert_eq!(monitor.allowance(), LONGEST_ALLOWANCE);
        for member in [2, 3] {
            monitor.note_member(member, Duration::ZERO);
        }
        assert_eq!(monitor.allowance(), Duration::ZERO);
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
