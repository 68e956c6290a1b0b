//! Chooses how many changes a watch reads at once.
//!
//! A stream sends one batch per turn of its thread, and every writer can write in the same turn.
//! With small batches only, it would fall behind many writers, however fast its client reads. But
//! the batch of a stalled client stays in memory, and a large batch delays other connections. So the
//! watches that are behind divide one large batch among them, down to the usual size.

use std::sync::Arc;

use crate::events::{ChangeSearch, Filter};

/// Limits of the smallest batch.
const SMALL_REVISIONS: usize = 64;
pub(super) const SMALL_BYTES: usize = 16 << 10;
/// Sizes of the usual and the large batch, as numbers of small ones. Streams can share a usual batch.
const USUAL_FACTOR: usize = 4;
const LARGE_FACTOR: usize = 64;
/// A watch that is behind multiplies its batch by this, until it has its part of the large one.
const GROWTH_FACTOR: usize = 4;
/// Small batches after a larger one has found no memory. Each such attempt wastes a read.
const SHRUNK_BATCHES: u8 = 8;

/// Counts the watches of a node that are behind. Each holds one reference.
#[derive(Debug, Default)]
pub(super) struct WatchesBehind(Arc<()>);

/// The size of one watch's batches.
#[derive(Debug, Default)]
pub(super) struct BatchSize {
    behind: Option<Arc<()>>,
    /// The last batch's limit as a number of small batches. 0 makes the next batch small.
    factor: usize,
    small_batches_left: u8,
}

impl BatchSize {
    /// Records whether the last batch left changes unread.
    pub(super) fn set_behind(&mut self, is_behind: bool, all: &WatchesBehind) {
        self.behind = is_behind.then(|| all.0.clone());
    }

    /// Returns a search for the next batch.
    pub(super) fn search(&mut self, filter: &Filter, revisions: (u64, u64)) -> ChangeSearch {
        let factor = self.next_factor();
        ChangeSearch::new(
            filter,
            revisions,
            factor * SMALL_REVISIONS,
            factor * SMALL_BYTES,
        )
    }

    /// Makes the next batches small. Returns false if the last one was small already.
    pub(super) fn shrink(&mut self) -> bool {
        self.small_batches_left = SHRUNK_BATCHES;
        std::mem::take(&mut self.factor) > 1
    }

    fn next_factor(&mut self) -> usize {
        if self.small_batches_left > 0 {
            self.small_batches_left -= 1;
            self.factor = 0;
        }
        // One reference is the node's.
        let watches = self.behind.as_ref().map(|it| Arc::strong_count(it) - 1);
        let part = watches.map_or(1, |watches| LARGE_FACTOR / watches.max(1));
        self.factor = (self.factor * GROWTH_FACTOR).clamp(1, part.max(USUAL_FACTOR));
        self.factor
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn factors<const N: usize>(watch: &mut BatchSize) -> [usize; N] {
        std::array::from_fn(|_| watch.next_factor())
    }

    #[test]
    fn watches_that_are_behind_divide_the_large_batch() {
        let all = WatchesBehind::default();
        let mut watches: Vec<_> = (0..100).map(|_| BatchSize::default()).collect();
        for watch in &mut watches {
            assert_eq!(factors(watch), [1, 4, 4]);
            watch.set_behind(true, &all);
        }
        assert_eq!(factors(&mut watches[0]), [4, 4]);
        watches.truncate(2);
        watches[0].set_behind(true, &all);
        assert_eq!(factors(&mut watches[0]), [16, 32, 32]);
        watches[0].set_behind(false, &all);
        assert_eq!(factors(&mut watches[0]), [4]);
        assert_eq!(factors(&mut watches[1]), [16, 64, 64]);
    }

    #[test]
    fn only_a_grown_batch_can_shrink() {
        let (all, mut watch) = (WatchesBehind::default(), BatchSize::default());
        watch.set_behind(true, &all);
        assert_eq!(factors(&mut watch), [1, 4]);
        assert!(watch.shrink());
        assert_eq!(factors(&mut watch), [1]);
        assert!(!watch.shrink());
        assert_eq!(factors(&mut watch), [1, 1, 1, 1, 1, 1, 1, 1, 4]);
    }
}
