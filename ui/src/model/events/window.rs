//! Virtual scrolling: only the visible rows and a few around them are in the DOM.

/// Extra rows rendered above and below the viewport.
const SPARE_ROWS: usize = 10;
/// Maximum number of rendered rows.
pub const MAX_ROWS: usize = 80;

/// A list of equal-height rows, one of which may be expanded.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct List {
    pub rows: usize,
    /// Height of a row, pixels.
    pub row: f64,
    /// Index of the expanded row.
    pub open: Option<usize>,
    /// Extra height of the expanded row, pixels.
    pub more: f64,
}

/// The range of rows to render.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct RowRange {
    pub first: usize,
    /// Exclusive end index.
    pub end: usize,
    /// Offset of the first row from the top of the list, pixels.
    pub top: f64,
}

#[expect(
    clippy::cast_precision_loss,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "row indexes are small and never negative"
)]
impl List {
    /// Returns the height of the whole list, pixels.
    #[must_use]
    pub fn height(&self) -> f64 {
        self.top(self.rows)
    }

    /// Returns where a row begins, pixels from the top.
    #[must_use]
    pub fn top(&self, index: usize) -> f64 {
        let more = if self.open.is_some_and(|open| open < index) {
            self.more
        } else {
            0.0
        };
        index as f64 * self.row + more
    }

    /// Returns the rows to render for a viewport of `height` pixels at scroll offset `from`.
    #[must_use]
    pub fn part(&self, from: f64, height: f64) -> RowRange {
        let opened = self.open.map_or(f64::INFINITY, |open| self.top(open + 1));
        let from = if from >= opened {
            from - self.more
        } else {
            from.min(opened - self.more)
        };
        let visible = ((height / self.row).ceil() as usize + 1).min(MAX_ROWS - 2 * SPARE_ROWS);
        let last_first = self.rows.saturating_sub(visible);
        let first = ((from.max(0.0) / self.row) as usize).min(last_first);
        let begin = first.saturating_sub(SPARE_ROWS);
        RowRange {
            first: begin,
            end: (first + visible + SPARE_ROWS).min(self.rows),
            top: self.top(begin),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIST: List = List {
        rows: 5_000,
        row: 28.0,
        open: None,
        more: 0.0,
    };

    #[test]
    fn what_is_seen_is_in_the_part_wherever_the_view_stands() {
        for from in 0..5_000_u32 {
            let from = f64::from(from) * 28.0 - 7.0;
            let part = LIST.part(from, 600.0);
            assert!(part.end - part.first <= MAX_ROWS);
            assert!(part.top <= from.max(0.0));
            let bottom = LIST.top(part.end);
            assert!(
                bottom >= (from + 600.0).min(LIST.height()),
                "{from}: {part:?}"
            );
        }
    }

    #[test]
    fn an_opened_row_moves_what_is_below_it() {
        let list = List {
            open: Some(3),
            more: 240.0,
            ..LIST
        };
        assert!((list.height() - (LIST.height() + 240.0)).abs() < 1e-9);
        assert!((list.top(3) - 84.0).abs() < 1e-9);
        assert!((list.top(4) - 352.0).abs() < 1e-9);
        // A viewport that starts inside the expanded row includes that row.
        let part = list.part(200.0, 600.0);
        assert!(part.first <= 3 && part.end > 15);
        assert!(
            List {
                more: 900.0,
                ..list
            }
            .part(950.0, 600.0)
            .first
                <= 3
        );
    }

    #[test]
    fn a_short_list_is_there_as_a_whole() {
        let list = List { rows: 3, ..LIST };
        let part = list.part(0.0, 600.0);
        assert_eq!((part.first, part.end), (0, 3));
        assert_eq!(List { rows: 0, ..LIST }.part(0.0, 600.0).end, 0);
    }
}
