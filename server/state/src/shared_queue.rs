//! A queue whose clones share their items, so that a snapshot copies no request outcome.

use std::collections::VecDeque;
use std::ops::Index;
use std::sync::Arc;

const BLOCK_ITEMS: usize = 512;

#[derive(Debug, Clone)]
pub(super) struct SharedQueue<T> {
    /// Full blocks, oldest first.
    blocks: VecDeque<Arc<[T]>>,
    newest: Vec<T>,
    /// Removed items that are still stored, because their block has others.
    removed: usize,
}

impl<T> Default for SharedQueue<T> {
    fn default() -> Self {
        Self {
            blocks: VecDeque::new(),
            newest: Vec::new(),
            removed: 0,
        }
    }
}

impl<T> SharedQueue<T> {
    pub(super) fn len(&self) -> usize {
        self.blocks.len() * BLOCK_ITEMS + self.newest.len() - self.removed
    }

    pub(super) fn front(&self) -> Option<&T> {
        (self.len() > 0).then(|| &self[0])
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &T> {
        (0..self.len()).map(|position| &self[position])
    }

    pub(super) fn push_back(&mut self, item: T) {
        self.newest.push(item);
        if self.newest.len() == BLOCK_ITEMS {
            self.blocks.push_back(self.newest.drain(..).collect());
        }
    }

    pub(super) fn pop_front(&mut self) {
        self.removed += self.len().min(1);
        if self.removed == BLOCK_ITEMS {
            self.blocks.pop_front();
            self.removed = 0;
        }
    }
}

impl<T> Index<usize> for SharedQueue<T> {
    type Output = T;

    fn index(&self, position: usize) -> &T {
        let at = self.removed + position;
        match self.blocks.get(at / BLOCK_ITEMS) {
            Some(block) => &block[at % BLOCK_ITEMS],
            None => &self.newest[at - self.blocks.len() * BLOCK_ITEMS],
        }
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;

    #[test]
    fn the_queue_and_its_clones_behave_like_a_plain_queue() {
        let (mut shared, mut plain, mut random) = (
            SharedQueue::default(),
            VecDeque::new(),
            StdRng::seed_from_u64(1),
        );
        for round in 0..100 {
            let before = (shared.clone(), plain.clone());
            for item in 0..random.random_range(0..3 * BLOCK_ITEMS) {
                shared.push_back((round, item));
                plain.push_back((round, item));
            }
            for _ in 0..random.random_range(0..4 * BLOCK_ITEMS) {
                assert_eq!(shared.front().copied(), plain.pop_front());
                shared.pop_front();
            }
            assert!(shared.iter().eq(&plain) && before.0.iter().eq(&before.1));
        }
    }
}
