//! Ring buffer of the newest events that this tab received, in revision order.

use std::{collections::VecDeque, rc::Rc};

use super::{filter::RowFilter, row::EventRow};
use crate::model::news::LiveEvent;

/// Rows kept. A row is a few hundred bytes, so all of them are a few MiB.
pub const KEPT: usize = 5_000;

/// The kept rows, oldest first.
#[derive(Debug, Default)]
pub struct RowRing {
    rows: VecDeque<Rc<EventRow>>,
    next: u64,
    /// Number of evicted rows.
    pub dropped: u64,
}

impl RowRing {
    /// Appends an event. `received_ms` is the tab's monotonic time of receipt, `now_ms` the
    /// cluster's wall clock.
    pub fn push(&mut self, news: &LiveEvent, now_ms: u64, received_ms: f64) {
        let row = self.row(news, now_ms, received_ms);
        self.rows.push_back(Rc::new(row));
        self.shrink();
    }

    fn row(&mut self, news: &LiveEvent, now_ms: u64, received_ms: f64) -> EventRow {
        let happened = match news {
            LiveEvent::Key(_, change) => change.wall_time_ms,
            LiveEvent::Lock(change) => change.wall_time_ms.unwrap_or(0),
            LiveEvent::Member(change) => change.wall_time_ms,
            LiveEvent::Leader(_) | LiveEvent::Gap { .. } => 0,
        };
        self.next += 1;
        EventRow {
            id: self.next,
            news: news.clone(),
            time_ms: if happened == 0 { now_ms } else { happened },
            received_ms,
        }
    }

    fn shrink(&mut self) {
        while self.rows.len() > KEPT {
            self.rows.pop_front();
            self.dropped += 1;
        }
    }

    /// Backfills the events after revision `after`, up to `until`. They replace the buffered rows
    /// in that range, so no event appears twice.
    pub fn fill(
        &mut self,
        after: u64,
        until: u64,
        replayed: &[LiveEvent],
        now_ms: u64,
        received_ms: f64,
    ) {
        let in_span = |row: &EventRow| {
            let revision = row.news.revision();
            revision.is_some_and(|revision| after < revision && revision <= until)
        };
        let is_later =
            |row: &Rc<EventRow>| row.news.revision().is_some_and(|revision| revision > until);
        let index = self.rows.iter().position(is_later);
        let mut rest = self.rows.split_off(index.unwrap_or(self.rows.len()));
        self.rows.retain(|row| !in_span(row));
        for news in replayed {
            let row = self.row(news, now_ms, received_ms);
            self.rows.push_back(Rc::new(row));
        }
        self.rows.append(&mut rest);
        self.shrink();
    }

    /// Returns the matching rows with ids above `after`, up to and including `until`.
    #[must_use]
    pub fn select(&self, filter: &RowFilter, after: u64, until: u64) -> Vec<Rc<EventRow>> {
        let rows = self.rows.iter();
        let matching = rows.filter(|row| row.id > after && row.id <= until && filter.matches(row));
        matching.cloned().collect()
    }

    /// Counts the matching rows with ids above `after`.
    #[must_use]
    pub fn count(&self, filter: &RowFilter, after: u64) -> usize {
        let rows = self.rows.iter();
        rows.filter(|row| row.id > after && filter.matches(row))
            .count()
    }

    /// Returns the newest rows, newest first.
    pub fn last(&self, count: usize) -> impl Iterator<Item = &EventRow> {
        self.rows.iter().rev().take(count).map(Rc::as_ref)
    }

    /// Returns the row with this id, unless it was evicted.
    #[must_use]
    pub fn get(&self, id: u64) -> Option<Rc<EventRow>> {
        self.rows.iter().rfind(|row| row.id == id).cloned()
    }

    /// Returns the id of the row that was added last.
    #[must_use]
    pub const fn newest(&self) -> u64 {
        self.next
    }

    /// Returns how many rows are kept.
    #[must_use]
    pub fn len(&self) -> usize {
        self.rows.len()
    }

    /// Returns whether no event was received yet.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Counts matching rows received after `moment_ms` on the tab's clock.
    #[must_use]
    pub fn received_since(&self, filter: &RowFilter, moment_ms: f64) -> usize {
        let newest = self.rows.iter().rev();
        let recent = newest.take_while(|row| row.received_ms > moment_ms);
        recent.filter(|row| filter.matches(row)).count()
    }

    /// Writes all kept rows as NDJSON.
    #[must_use]
    pub fn export(&self) -> String {
        self.rows.iter().map(|row| row.json()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::{super::row::tests::put, *};

    fn ring(count: u64) -> RowRing {
        let mut ring = RowRing::default();
        for id in 1..=count {
            ring.push(&put(id, "k", "n").news, 0, 0.0);
        }
        ring
    }

    fn revisions(ring: &RowRing) -> Vec<u64> {
        let rows = ring.select(&RowFilter::default(), 0, u64::MAX);
        rows.iter().filter_map(|row| row.news.revision()).collect()
    }

    #[test]
    fn the_oldest_rows_go_and_are_counted() {
        let ring = ring(7_000);
        assert_eq!(ring.len(), KEPT);
        assert_eq!(ring.dropped, 2_000);
        assert_eq!(revisions(&ring)[0], 2_101);
        assert_eq!(ring.export().lines().count(), KEPT);
    }

    #[test]
    fn what_is_read_later_comes_into_its_place_once() {
        let mut ring = RowRing::default();
        for id in [1, 2, 5, 9, 10] {
            ring.push(&put(id, "k", "n").news, 0, 0.0);
        }
        let replayed: Vec<LiveEvent> = (3..=9).map(|id| put(id, "k", "n").news).collect();
        ring.fill(102, 109, &replayed, 0, 0.0);
        assert_eq!(revisions(&ring), (101..=110).collect::<Vec<_>>());
    }

    #[test]
    fn a_selection_is_what_the_filter_wants_between_two_rows() {
        let mut ring = ring(10);
        ring.push(&put(11, "other", "n").news, 0, 0.0);
        let filter = RowFilter::parse(Some("k".into()), None, None);
        let ids: Vec<u64> = ring
            .select(&filter, 8, 11)
            .iter()
            .map(|row| row.id)
            .collect();
        assert_eq!(ids, [9, 10]);
        assert_eq!(ring.get(11).unwrap().name(), Some("other"));
    }
}
