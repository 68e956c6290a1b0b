//! Measures a member's replication lag in entries, bytes and time.
//!
//! Every node keeps these samples, so that a new leader can judge its followers at once. Counting
//! entries is not enough: a few large entries take as long to replicate as thousands of small ones.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use crate::raft::CAUGHT_UP_ENTRIES;

/// A member that lags by fewer log bytes than this can still count as up to date.
const LITTLE_BYTES: u64 = 1 << 20;
/// Entries applied within this time count as in flight rather than as lag, whatever their size.
/// Extended on high-latency networks.
const IN_FLIGHT_TIME: Duration = Duration::from_secs(1);

/// A sample of this node's applied index.
#[derive(Debug, Clone, Copy)]
struct LogMark {
    index: u64,
    /// A lower bound on the total size of the entries applied from startup up to `index`.
    bytes: u64,
    at: Instant,
}

/// Recent apply progress, covering the largest lag that still counts as up to date.
#[derive(Debug)]
pub(super) struct RecentLog {
    /// Oldest first. Spans at most [`CAUGHT_UP_ENTRIES`] entries plus those applied within
    /// [`IN_FLIGHT_TIME`].
    marks: VecDeque<LogMark>,
    /// Bytes applied since startup, as of the last sample.
    bytes: u64,
    on_its_way: Duration,
}

impl RecentLog {
    /// Creates an empty tracker. `answer` is the timeout for a member's response.
    pub(super) fn new(answer: Duration) -> Self {
        Self {
            marks: VecDeque::new(),
            bytes: 0,
            on_its_way: IN_FLIGHT_TIME.max(answer),
        }
    }

    /// Records the bytes applied since startup and the applied index. The caller must read them in
    /// this order.
    pub(super) fn note(&mut self, bytes: u64, index: u64, now: Instant) {
        // `bytes` may already include a batch that `index` does not cover yet, which would
        // understate a member's lag. Store the previous sample's count instead: its batch finished
        // before the index advanced.
        let before = std::mem::replace(&mut self.bytes, bytes);
        if self
            .marks
            .back()
            .is_some_and(|newest| newest.index >= index)
        {
            return;
        }
        self.marks.push_back(LogMark {
            index,
            bytes: before,
            at: now,
        });
        while let Some(next) = self.marks.get(1)
            && !self.is_little(next, index)
            && !self.is_on_its_way(next, now)
        {
            self.marks.pop_front();
        }
    }

    /// Returns whether a member at index `matched` lacks only a few small entries, or only recent
    /// ones. Entries before the membership change at `changed` never count as recent, because a new
    /// member may have none of them.
    pub(super) fn lacks_little(&self, matched: u64, changed: u64, now: Instant) -> bool {
        let Some(newest) = self.marks.back() else {
            return false;
        };
        let mut older = self.marks.iter().rev();
        let has = older.find(|mark| mark.index <= matched);
        // A member behind the oldest sample has an unknown but large lag.
        let lacks_few = has.is_some_and(|mark| self.is_little(mark, newest.index));
        let mut settled = self.marks.iter().rev();
        let settled = settled.find(|mark| !self.is_on_its_way(mark, now));
        lacks_few || settled.is_some_and(|mark| matched >= mark.index.max(changed))
    }

    /// Returns whether the entries from `since` to index `newest` are within the lag limits.
    fn is_little(&self, since: &LogMark, newest: u64) -> bool {
        since.index == newest
            || newest - since.index < CAUGHT_UP_ENTRIES && self.bytes - since.bytes < LITTLE_BYTES
    }

    fn is_on_its_way(&self, mark: &LogMark, now: Instant) -> bool {
        now.saturating_duration_since(mark.at) < self.on_its_way
    }
}

#[cfg(test)]
mod tests {
    use conclave_base::runtime::clock;

    use super::*;

    const MIB: u64 = 1 << 20;

    /// Simulates one sample every 50 ms from `entries`, given as (index, bytes). Returns the
    /// tracker and the time of the last sample.
    fn log(entries: impl IntoIterator<Item = (u64, u64)>) -> (RecentLog, Instant) {
        let (mut log, mut now, mut bytes) = (RecentLog::new(Duration::ZERO), clock::now(), 0);
        for (index, size) in entries {
            bytes += size;
            now += Duration::from_millis(50);
            log.note(bytes, index, now);
        }
        (log, now)
    }

    #[test]
    fn who_lacks_few_entries_of_a_megabyte_lacks_much() {
        let (log, now) = log((1..=60).map(|index| (index, MIB)));
        let later = now + IN_FLIGHT_TIME;
        for (matched, lacks_little) in [(0, false), (1, false), (58, false), (60, true)] {
            assert_eq!(
                log.lacks_little(matched, 0, later),
                lacks_little,
                "{matched}"
            );
        }
    }

    #[test]
    fn who_lacks_few_small_entries_lacks_little() {
        let (log, now) = log((1..=5_000).map(|index| (index, 100)));
        let later = now + IN_FLIGHT_TIME;
        for (matched, lacks_little) in [(0, false), (3_900, false), (4_100, true), (4_999, true)] {
            assert_eq!(
                log.lacks_little(matched, 0, later),
                lacks_little,
                "{matched}"
            );
        }
        assert!(log.marks.len() <= 1_001, "{}", log.marks.len());
    }

    #[test]
    fn who_lacks_only_the_last_second_is_up_to_date_under_any_load() {
        // 100,000 entries and 100 MiB a second.
        let (log, now) = log((1..=100).map(|look| (look * 5_000, 5 * MIB)));
        let behind = |entries: u64| log.lacks_little(500_000 - entries, 0, now);
        assert!(behind(90_000), "0.9 s behind");
        assert!(!behind(110_000), "1.1 s behind");
        assert!(log.marks.len() <= 22, "{}", log.marks.len());
        let after = now + IN_FLIGHT_TIME;
        assert!(!log.lacks_little(410_000, 0, after), "no progress for 1 s");
    }

    #[test]
    fn a_member_that_was_added_after_a_burst_lacks_all_of_it() {
        let (mut log, mut now) = log([(10, 100)]);
        now += 5 * IN_FLIGHT_TIME;
        log.note(50 * MIB, 60, now);
        log.note(50 * MIB + 100, 62, now + Duration::from_millis(50));
        let soon = now + IN_FLIGHT_TIME / 2;
        assert!(log.lacks_little(20, 5, soon), "joined before the burst");
        assert!(!log.lacks_little(20, 62, soon), "joined after the burst");
        assert!(log.lacks_little(62, 62, soon));
    }

    #[test]
    fn a_batch_that_is_being_applied_counts_as_lacking() {
        // A batch's bytes are counted before its last index is published.
        let (log, now) = log([(5, 500), (10, 50 * MIB), (60, 0)]);
        assert!(!log.lacks_little(10, 0, now + IN_FLIGHT_TIME));
    }
}
