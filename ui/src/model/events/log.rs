//! The log of changes: pages of the node's history, followed by the events of the stream.

use std::{collections::VecDeque, sync::Arc};

use super::row::EventRow;
use crate::model::news::LiveEvent;

/// Id of the first row from the stream. Rows from the history count down from here.
const FIRST_LIVE_ID: u64 = 1 << 40;
/// Rows that are kept however many events they have.
const MIN_ROWS: usize = 8;
/// A paused log keeps this multiple of its capacity: the paused rows, and the newest ones.
const PAUSED_FACTOR: usize = 2;
/// Averaging window of the rate, milliseconds.
const RATE_WINDOW_MS: u64 = 5_000;

/// The rows, oldest first. Their ids rise.
#[derive(Debug, Clone, Default)]
pub struct ChangeLog {
    pub rows: VecDeque<Arc<EventRow>>,
    /// Number of events in all rows, and the number from which the oldest rows are dropped.
    pub events: usize,
    capacity: usize,
    /// Numbers of the rows that have come from the stream, and from the history.
    live: u64,
    earlier: u64,
    /// The history has supplied the changes up to this revision; `None` before its first page.
    pub covered: Option<u64>,
    /// Cursor of the next older page; `None` at the start of the history.
    pub next: Option<String>,
    /// While the log is paused, the rows up to this id are not dropped.
    held: Option<u64>,
    /// The id of the last row that was dropped after the held ones.
    hole: Option<u64>,
}

impl ChangeLog {
    /// Creates an empty log for `capacity` events.
    #[must_use]
    pub fn new(capacity: usize) -> Self {
        Self {
            capacity,
            ..Self::default()
        }
    }

    /// Appends events of the stream. A batch has whole revisions.
    pub fn append(&mut self, batch: Vec<LiveEvent>, now_ms: u64) {
        for events in revisions(batch) {
            let revision = events[0].revision();
            if revision.is_some() && revision <= self.covered {
                continue;
            }
            if let LiveEvent::Gap { after: 0, .. } = events[0] {
                // The node belongs to another cluster now, whose revisions may be lower.
                self.covered = Some(0);
            }
            self.events += events.len();
            self.rows
                .push_back(EventRow::new(FIRST_LIVE_ID + self.live, events, now_ms));
            self.live += 1;
        }
        let limit = self.capacity * self.held.map_or(1, |_| PAUSED_FACTOR);
        let held = self.held.map_or(0, |last| self.rows_until(last));
        while self.events > limit {
            if self.rows.len() <= held + MIN_ROWS {
                break;
            }
            let Some(dropped) = self.rows.remove(held) else {
                break;
            };
            if held > 0 {
                self.hole = Some(dropped.id);
            }
            self.events -= dropped.events.len();
            if let Some(revision) = dropped.revision() {
                self.next = Some((revision + 1).to_string());
            }
        }
    }

    /// Keeps the rows up to the id `last`, however many events follow. `None` releases them.
    pub fn hold(&mut self, last: Option<u64>) {
        self.held = last;
        // Older pages continue from the hole, so the rows before it stay only while they are held.
        if let (None, Some(hole)) = (last, self.hole) {
            self.rows.retain(|row| row.id > hole);
            self.events = self.rows.iter().map(|row| row.events.len()).sum();
            self.hole = None;
        }
    }

    /// Returns true if rows after the held ones were dropped.
    #[must_use]
    pub const fn has_hole(&self) -> bool {
        self.hole.is_some()
    }

    /// Puts whole revisions of the history, newest first, before the rows. `revision` is that of
    /// the node at the first page.
    pub fn prepend(&mut self, events: Vec<LiveEvent>, revision: u64, next: Option<String>) {
        if self.covered.is_none() {
            self.covered = Some(revision);
            self.rows
                .retain(|row| row.revision().is_none_or(|live| live > revision));
            self.events = self.rows.iter().map(|row| row.events.len()).sum();
        }
        for mut events in revisions(events) {
            events.reverse();
            self.earlier += 1;
            self.events += events.len();
            self.rows
                .push_front(EventRow::new(FIRST_LIVE_ID - self.earlier, events, 0));
        }
        self.next = next;
    }

    /// Returns true when no older page fits.
    #[must_use]
    pub const fn is_full(&self) -> bool {
        self.has_hole() || self.events >= self.capacity
    }

    /// Returns an id that is at least that of every row, and below that of every later row.
    #[must_use]
    pub const fn newest(&self) -> u64 {
        FIRST_LIVE_ID + self.live - 1
    }

    /// Returns the number of rows with an id up to `id`.
    #[must_use]
    pub fn rows_until(&self, id: u64) -> usize {
        self.rows.partition_point(|row| row.id <= id)
    }

    /// Returns the number of revisions per second over the last seconds.
    #[must_use]
    pub fn rate(&self, now_ms: u64) -> f64 {
        let is_recent = |row: &&Arc<EventRow>| row.time_ms + RATE_WINDOW_MS > now_ms;
        let recent = self.rows.iter().rev().take_while(is_recent);
        let count = recent.filter(|row| row.revision().is_some()).count();
        // At a high rate, the rows cover less than the window.
        let span = match (self.rows.front(), self.rows.back()) {
            (Some(first), Some(last)) if self.next.is_some() && is_recent(&first) => last
                .time_ms
                .max(now_ms)
                .saturating_sub(first.time_ms)
                .max(100),
            _ => RATE_WINDOW_MS,
        };
        count as f64 * 1_000.0 / span as f64
    }
}

/// Groups neighbours of the same revision.
fn revisions(events: Vec<LiveEvent>) -> Vec<Vec<LiveEvent>> {
    let mut groups: Vec<Vec<LiveEvent>> = Vec::new();
    for event in events {
        match groups.last_mut() {
            Some(group)
                if event.revision().is_some() && group[0].revision() == event.revision() =>
            {
                group.push(event);
            }
            _ => groups.push(vec![event]),
        }
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::events::row::tests::put;

    fn puts(revisions: impl IntoIterator<Item = u64>) -> Vec<LiveEvent> {
        revisions
            .into_iter()
            .map(|revision| put(revision, "a"))
            .collect()
    }

    fn shown(log: &ChangeLog) -> Vec<u64> {
        assert!(log.rows.iter().is_sorted_by_key(|row| row.id));
        log.rows.iter().filter_map(|row| row.revision()).collect()
    }

    #[test]
    fn history_and_stream_overlap_and_each_revision_is_one_row() {
        let mut log = ChangeLog::new(100);
        log.append(puts([5]), 0);
        log.prepend(puts([6, 5, 4, 4]), 6, Some("4".to_owned()));
        log.append(puts([6, 7, 7, 8]), 0);
        log.prepend(puts([2]), 8, None);
        assert_eq!(shown(&log), [2, 4, 5, 6, 7, 8]);
        assert_eq!((log.events, log.rows_until(log.newest())), (8, 6));
    }

    #[test]
    fn dropped_rows_can_be_loaded_again() {
        let mut log = ChangeLog::new(10);
        log.prepend(Vec::new(), 0, None);
        log.append(puts(1..=12), 0);
        assert_eq!((shown(&log)[0], log.next.as_deref()), (3, Some("3")));
        assert!(log.is_full());
    }

    #[test]
    fn a_pause_keeps_its_rows_and_the_newest_within_twice_the_capacity() {
        let mut log = ChangeLog::new(100);
        log.append(puts(1..=100), 0);
        log.hold(Some(log.newest()));
        log.append(puts(101..=200), 0);
        assert!(!log.has_hole());
        log.append(puts(201..=1_000), 0);
        assert_eq!(shown(&log), Vec::from_iter((1..=100).chain(901..=1_000)));
        assert!(log.has_hole());
        log.hold(None);
        assert_eq!(shown(&log), Vec::from_iter(901..=1_000));
        assert_eq!((log.has_hole(), log.next.as_deref()), (false, Some("901")));
    }

    #[test]
    fn the_rate_counts_the_revisions_of_the_last_seconds() {
        let mut log = ChangeLog::new(100);
        log.append(puts([1, 8, 9, 9]), 0);
        assert_eq!((log.rate(10_000), log.rate(20_000)), (0.4, 0.0));
    }
}
