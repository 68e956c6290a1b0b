//! Geometry of the log ribbon, a chart of the newest log entries on each member. Each column is one
//! log index.

use crate::model::member::LogSpan;

/// Number of log indexes shown.
pub const COLUMNS: u64 = 256;
/// Number of indexes between axis ticks.
pub const TICK: u64 = 64;

/// One member's row, in columns from the left edge. The member lacks the entries to the right of
/// `stored`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Extent {
    /// Columns that are committed and applied.
    pub applied: u64,
    /// Columns up to the end of the member's log.
    pub stored: u64,
    /// Column of the snapshot's last index, if visible.
    pub post: Option<u64>,
}

/// Computes a member's row in a ribbon whose last log index is `head`.
#[must_use]
pub fn extent(log: &LogSpan, head: u64) -> Extent {
    let column = |index: u64| column(index, head).map_or(0, |column| column + 1);
    let applied = column(log.applied.min(log.commit));
    Extent {
        applied,
        stored: column(log.last).max(applied),
        post: (log.snapshot > 0)
            .then(|| self::column(log.snapshot, head))
            .flatten(),
    }
}

/// Returns an index's column; `None` if the index is too old. Indexes above `head` are clamped.
#[must_use]
pub const fn column(index: u64, head: u64) -> Option<u64> {
    let first = first(head);
    if index < first || index == 0 {
        return None;
    }
    let column = index - first;
    Some(if column < COLUMNS {
        column
    } else {
        COLUMNS - 1
    })
}

/// Returns a column's log index; `None` if the log does not reach that column yet.
#[must_use]
pub const fn index(column: u64, head: u64) -> Option<u64> {
    let index = first(head) + column;
    if index == 0 || index > head {
        return None;
    }
    Some(index)
}

/// Returns the index in the first column. A log of fewer than 256 entries is left-aligned and does
/// not fill the ribbon.
const fn first(head: u64) -> u64 {
    let first = (head + 1).saturating_sub(COLUMNS);
    if first == 0 { 1 } else { first }
}

/// Returns the indexes that have a tick, oldest first.
#[must_use]
pub fn ticks(head: u64) -> Vec<u64> {
    let begin = first(head).div_ceil(TICK) * TICK;
    (0..COLUMNS / TICK + 1)
        .map(|tick| begin + tick * TICK)
        .filter(|index| *index <= head)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn log(last: u64, commit: u64, applied: u64, snapshot: u64) -> LogSpan {
        LogSpan {
            last,
            commit,
            applied,
            snapshot,
        }
    }

    #[test]
    fn a_member_that_has_all_fills_its_row() {
        let row = extent(&log(1_000, 1_000, 1_000, 900), 1_000);
        assert_eq!((row.applied, row.stored), (256, 256));
        assert_eq!(row.post, Some(155));
    }

    #[test]
    fn what_is_stored_and_not_committed_is_behind_what_is_applied() {
        let row = extent(&log(1_000, 990, 990, 0), 1_000);
        assert_eq!((row.applied, row.stored, row.post), (246, 256, None));
    }

    #[test]
    fn a_member_that_is_cut_off_falls_off_the_edge() {
        let cut = log(1_000, 1_000, 1_000, 0);
        assert_eq!(extent(&cut, 1_100).stored, 156);
        assert_eq!(extent(&cut, 1_255).stored, 1);
        assert_eq!(extent(&cut, 1_256), Extent::default());
    }

    #[test]
    fn a_young_log_begins_at_the_left() {
        let row = extent(&log(16, 16, 16, 0), 16);
        assert_eq!((row.applied, row.stored), (16, 16));
        assert_eq!(index(0, 16), Some(1));
        assert_eq!(index(16, 16), None);
    }

    #[test]
    fn columns_and_indexes_agree() {
        for head in [1, 255, 256, 257, 48_211] {
            for column in 0..COLUMNS {
                if let Some(index) = index(column, head) {
                    assert_eq!(self::column(index, head), Some(column), "{head}");
                }
            }
        }
        assert_eq!(index(255, 48_211), Some(48_211));
    }

    #[test]
    fn ticks_stand_at_every_64th_index() {
        assert_eq!(ticks(200), [64, 128, 192]);
        assert_eq!(ticks(320), [128, 192, 256, 320]);
        assert_eq!(ticks(10), [0; 0]);
    }
}
