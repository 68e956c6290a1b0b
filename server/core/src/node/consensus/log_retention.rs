//! Decides when to take a snapshot, and how much of the covered log to keep so that lagging members
//! can catch up. `log_purge.rs` collects the figures for that, and purges.

use std::collections::VecDeque;
use std::sync::atomic::Ordering;

use super::Consensus;
use crate::storage::ExtraLog;

/// Large values replay quickly, so a log may grow to this size where the disk can spare it.
const LONG_LOG_BYTES: u64 = 256 << 20;

/// The log after the last snapshot, and what a new snapshot would cost.
#[derive(Debug, Clone, Copy)]
struct SnapshotBacklog {
    bytes: u64,
    /// Size of the last snapshot.
    snapshot_bytes: u64,
    /// The largest log that the disk can spare the space for.
    affordable_bytes: u64,
    is_replay_long: bool,
}

impl SnapshotBacklog {
    /// Returns true if a snapshot should start. Both limits grow with the state, so that snapshots
    /// take a bounded share of the work. The replay limit also keeps the log's index small.
    fn is_due(self, least_bytes: u64) -> bool {
        let most_bytes = (2 * self.snapshot_bytes).max(self.affordable_bytes.min(LONG_LOG_BYTES));
        self.bytes > least_bytes && (self.is_replay_long || self.bytes > most_bytes)
    }
}

/// What decides how far the log is purged. All fields but `keep_entries` are log indexes.
#[derive(Debug, Clone, Default)]
pub(super) struct LogRetention {
    pub(super) snapshot: u64,
    /// `-snapshot-log-keep`.
    pub(super) keep_entries: u64,
    /// The purge index that leaves the usual number of bytes.
    pub(super) near: u64,
    /// The purge index that leaves several times as many.
    pub(super) far: u64,
    /// The lowest match index of the followers that can take entries; `None` unless this node leads.
    pub(super) slowest_follower: Option<u64>,
    /// How far each other member has the log; empty on a node without an extra log.
    pub(super) member_logs: Vec<u64>,
    /// The lowest index after which this node has the log, and can afford to keep it.
    pub(super) affordable_after: u64,
    /// The log up to here must go as soon as a snapshot covers it, because it has erased values.
    pub(super) erased: u64,
}

impl LogRetention {
    /// Returns the index up to which the log is purged. A requested purge cannot be taken back.
    pub(super) fn purge_index(&self) -> u64 {
        // A start replays the entries after the snapshot. One entry can be megabytes long, so bytes
        // limit the others.
        let mut upto = self.near.min(self.snapshot);

        // A follower that is catching up gets more time, but a limited one: it may never succeed.
        if self.slowest_follower.is_some_and(|index| index < upto) {
            upto = self.far.min(self.snapshot);
        }

        // Small entries are limited by their number.
        upto = upto.max(self.snapshot.saturating_sub(self.keep_entries));

        // A member that lacks more than this node can keep needs a snapshot anyway. So a member that
        // never returns costs disk space only until it has passed that limit.
        let all = self.member_logs.iter().copied();
        let within_reach = all.filter(|index| *index >= self.affordable_after);

        // A snapshot would end a member's history. Followers keep the log too, because any of them may
        // lead when the member returns.
        upto = within_reach.fold(upto, u64::min);

        // Erased values are kept for nobody.
        upto.max(self.erased_upto())
    }

    /// Returns the part of `erased` that can be purged now.
    pub(super) fn erased_upto(&self) -> u64 {
        self.erased.min(self.snapshot)
    }
}

/// Samples of the log's size, used to find the purge index.
#[derive(Debug)]
pub(super) struct LogReach {
    /// Samples as (log index, total bytes applied up to that index), oldest first.
    marks: VecDeque<(u64, u64)>,
    /// The highest sampled index up to which the log can be purged while still retaining `keep`
    /// bytes.
    upto: u64,
}

impl LogReach {
    /// Starts counting applied bytes at the index of the snapshot loaded at startup.
    pub(super) fn since(snapshot: u64) -> Self {
        Self {
            marks: VecDeque::from([(snapshot, 0)]),
            upto: 0,
        }
    }

    /// Records that `bytes` were applied up to `index`. Returns a purge index that retains at least
    /// `keep` bytes.
    pub(super) fn note(&mut self, index: u64, bytes: u64, keep: u64) -> u64 {
        let step = keep / 8;
        if self.marks.back().is_none_or(|(_, at)| bytes > at + step) {
            self.marks.push_back((index, bytes));
        }
        while let Some((index, at)) = self.marks.front()
            && bytes - at >= keep
        {
            self.upto = *index;
            self.marks.pop_front();
        }
        self.upto
    }
}

impl Consensus {
    /// Returns true if a snapshot should start. The log since the last one must exceed `least_bytes`.
    pub(in crate::node) fn is_snapshot_due(&self, least_bytes: u64) -> bool {
        let (bytes, snapshot_bytes) = self.published().snapshot_backlog();
        let backlog = SnapshotBacklog {
            bytes,
            snapshot_bytes,
            affordable_bytes: self
                .extra_log
                .as_deref()
                .map_or(0, ExtraLog::affordable_bytes),
            is_replay_long: self.published().has_long_replay(),
        };
        backlog.is_due(least_bytes)
    }

    /// Has the log purged up to `index` once a snapshot covers it, whichever member lacks it.
    pub(in crate::node) fn erase_log(&self, index: u64) {
        self.erased_log.store(index, Ordering::Relaxed);
    }

    /// Stops keeping the log up to `index` for members that are behind.
    pub(super) fn set_retention_limit(&self, index: u64) {
        self.retention_limit.store(index, Ordering::Relaxed);
    }

    /// Returns true if a member that has the log up to `matched` must continue with a snapshot.
    pub(super) fn is_beyond_retention(&self, matched: u64) -> bool {
        matched < self.retention_limit.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_is_due_by_the_replay_or_by_the_bytes_that_the_disk_can_spare() {
        let is_due = |mib: u64, snapshot_mib: u64, affordable_mib: u64, is_replay_long| {
            let backlog = SnapshotBacklog {
                bytes: mib << 20,
                snapshot_bytes: snapshot_mib << 20,
                affordable_bytes: affordable_mib << 20,
                is_replay_long,
            };
            backlog.is_due(16 << 20)
        };
        assert!(!is_due(16, 1, 0, true), "below the setting");
        assert!(is_due(17, 300, 1_000, true));
        assert!(!is_due(256, 1, 1_000, false));
        assert!(is_due(257, 1, 1_000, false));
        assert!(is_due(51, 1, 50, false), "a small disk");
        assert!(is_due(17, 1, 0, false));
        assert!(!is_due(600, 300, 0, false), "a large state");
        assert!(is_due(601, 300, 1_000, false));
    }

    /// A node whose usual retention purges up to entry 800.
    fn usual() -> LogRetention {
        LogRetention {
            snapshot: 1_000,
            keep_entries: 500,
            near: 800,
            far: 600,
            ..LogRetention::default()
        }
    }

    #[test]
    fn the_covered_log_is_limited_by_bytes_and_by_entries() {
        let purged = |near, keep_entries, slowest_follower| {
            let retention = LogRetention {
                keep_entries,
                near,
                slowest_follower,
                ..usual()
            };
            retention.purge_index()
        };
        assert_eq!(purged(800, 500, None), 800);
        assert_eq!(purged(800, 100, None), 900);
        assert_eq!(purged(1_200, 500, None), 1_000, "only the covered log");
        assert_eq!(purged(800, 500, Some(800)), 800);
        assert_eq!(purged(800, 500, Some(799)), 600, "a lagging follower");
        assert_eq!(purged(800, 100, Some(799)), 900);
    }

    #[test]
    fn the_log_stays_for_each_member_that_it_can_still_reach() {
        let purged = |member_logs: &[u64], affordable_after| {
            let retention = LogRetention {
                member_logs: member_logs.to_vec(),
                affordable_after,
                ..usual()
            };
            retention.purge_index()
        };
        assert_eq!(purged(&[1_100, 900], 0), 800, "nobody is absent");
        assert_eq!(purged(&[1_100, 100], 100), 100);
        assert_eq!(purged(&[1_100, 100], 101), 800, "beyond the limit");
        assert_eq!(purged(&[300, 100], 101), 300, "a second absent member");
        assert_eq!(purged(&[1_100, 100], 1_050), 800, "no room at all");
    }

    #[test]
    fn an_erased_log_is_kept_for_no_member_but_needs_its_snapshot() {
        let purged = |erased| {
            let retention = LogRetention {
                member_logs: vec![100],
                erased,
                ..usual()
            };
            retention.purge_index()
        };
        assert_eq!([0, 900, 1_200].map(purged), [100, 900, 1_000]);
    }

    #[test]
    fn the_log_reaches_back_by_bytes() {
        let mut reach = LogReach::since(10);
        assert_eq!(reach.note(10, 0, 800), 0);
        for index in 11..=17 {
            assert_eq!(reach.note(index, (index - 10) * 110, 800), 0, "{index}");
        }
        assert_eq!(reach.note(18, 880, 800), 10);
        assert_eq!(reach.note(19, 990, 800), 11);
        assert_eq!(reach.note(20, 5_000, 800), 19, "one large entry");
        assert!(reach.marks.len() < 10);
        assert_eq!(reach.note(21, 5_000, 800), 19);
    }
}
