//! Decides how much of the log to keep after a snapshot covers it, so that lagging members can
//! catch up. openraft limits the number of entries; this module limits their total size, because
//! one entry can be megabytes long.

use std::collections::VecDeque;

/// Samples of the log's size, used to find the purge index.
#[derive(Debug)]
pub(in crate::node) struct LogReach {
    /// Samples as (log index, total bytes applied up to that index), oldest first.
    marks: VecDeque<(u64, u64)>,
    /// The highest sampled index up to which the log can be purged while still retaining `keep`
    /// bytes.
    upto: u64,
}

impl LogReach {
    /// Starts counting applied bytes at the index of the snapshot loaded at startup.
    pub(in crate::node) fn since(snapshot: u64) -> Self {
        Self {
            marks: VecDeque::from([(snapshot, 0)]),
            upto: 0,
        }
    }

    /// Records that `bytes` were applied up to `index`. Returns a purge index that retains at least
    /// `keep` bytes.
    pub(in crate::node) fn note(&mut self, index: u64, bytes: u64, keep: u64) -> u64 {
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

#[cfg(test)]
mod tests {
    use super::*;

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
