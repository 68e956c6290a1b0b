//! Tracks which revisions the tab received unfiltered. When the filter widens, the skipped events
//! are backfilled from the node's history.

use crate::model::news::Interest;

/// Maximum revisions to backfill. Longer ranges are cut to their newest part.
pub const MOST: u64 = 20_000;

/// The current subscription, and since when it has been filtered.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FeedCoverage {
    interest: Interest,
    /// Revision up to which all events were received; none while the stream is unfiltered.
    all_until: Option<u64>,
}

/// A range to backfill: the events after revision `after`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MissedSpan {
    pub after: u64,
    /// The original start of the range, if the range was truncated.
    pub left_out: Option<u64>,
}

impl FeedCoverage {
    /// Records a subscription change at `revision`. Returns the range to backfill, if any.
    pub fn want(&mut self, interest: &Interest, revision: u64) -> Option<MissedSpan> {
        if self.interest == *interest {
            return None;
        }
        let is_more = !covers(&self.interest, interest);
        self.interest = interest.clone();
        let until = *self.all_until.get_or_insert(revision);
        if !is_more {
            return None;
        }
        if is_all(interest) {
            self.all_until = None;
        }
        if until >= revision {
            return None;
        }
        let after = until.max(revision.saturating_sub(MOST));
        Some(MissedSpan {
            after,
            left_out: (after > until).then_some(until),
        })
    }
}

const fn is_all(interest: &Interest) -> bool {
    interest.prefixes.is_empty() && interest.types.is_empty()
}

/// Returns whether subscription `one` includes every event of `other`.
fn covers(one: &Interest, other: &Interest) -> bool {
    let within = |prefix: &String| one.prefixes.iter().any(|wider| prefix.starts_with(wider));
    let prefixes = one.prefixes.is_empty()
        || (!other.prefixes.is_empty() && other.prefixes.iter().all(within));
    let types = one.types.is_empty()
        || (!other.types.is_empty() && other.types.iter().all(|kind| one.types.contains(kind)));
    prefixes && types
}

#[cfg(test)]
mod tests {
    use super::*;

    fn some(prefix: &str, types: &[&str]) -> Interest {
        Interest {
            prefixes: [prefix]
                .iter()
                .filter(|p| !p.is_empty())
                .map(|&p| p.into())
                .collect(),
            types: types.iter().map(|&kind| kind.into()).collect(),
        }
    }

    #[test]
    fn what_was_missed_is_read_when_the_page_wants_all_again() {
        let mut coverage = FeedCoverage::default();
        assert_eq!(coverage.want(&some("a/", &[]), 100), None);
        // A narrower filter needs no backfill.
        assert_eq!(coverage.want(&some("a/b", &["put"]), 150), None);
        let missed = coverage.want(&some("", &[]), 200);
        assert_eq!(
            missed,
            Some(MissedSpan {
                after: 100,
                left_out: None
            })
        );
        assert_eq!(coverage.want(&some("b", &[]), 300), None);
        assert_eq!(coverage.want(&some("b", &[]), 310), None);
        let other = coverage.want(&some("c", &[]), 320);
        assert_eq!(
            other,
            Some(MissedSpan {
                after: 300,
                left_out: None
            })
        );
    }

    #[test]
    fn of_a_long_span_the_newest_part_is_read() {
        let mut coverage = FeedCoverage::default();
        coverage.want(&some("", &["lock"]), 100);
        let missed = coverage.want(&some("", &[]), 100_000);
        assert_eq!(
            missed,
            Some(MissedSpan {
                after: 80_000,
                left_out: Some(100)
            })
        );
    }

    #[test]
    fn nothing_is_missing_when_nothing_happened() {
        let mut coverage = FeedCoverage::default();
        coverage.want(&some("", &["lock"]), 100);
        assert_eq!(coverage.want(&some("", &[]), 100), None);
    }
}
