//! The state's hash after each recent log entry. Members apply the log in different batches, so a
//! hash per batch would rarely be at another member's index.

use std::collections::VecDeque;

/// Hashes that are kept, 8 bytes each.
const MAX_HASHES: usize = 1 << 16;

/// Hashes at consecutive log indexes.
#[derive(Debug, Default)]
pub(super) struct RecentHashes {
    newest_index: u64,
    /// Newest first.
    hashes: VecDeque<u64>,
}

impl RecentHashes {
    /// Records the hash at `index`. After a gap, as a snapshot leaves, earlier hashes are dropped.
    pub(super) fn record(&mut self, index: u64, hash: u64) {
        if index.checked_sub(1) != Some(self.newest_index) {
            self.hashes.clear();
        }
        self.hashes.truncate(MAX_HASHES - 1);
        self.hashes.push_front(hash);
        self.newest_index = index;
    }

    pub(super) fn at(&self, index: u64) -> Option<u64> {
        let age = usize::try_from(self.newest_index.checked_sub(index)?).ok()?;
        self.hashes.get(age).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hash_is_found_only_at_its_own_index() {
        let (mut recent, last) = (RecentHashes::default(), MAX_HASHES as u64);
        for index in 0..=last {
            recent.record(index, 7 * index);
        }
        let found = [0, 1, last, last + 1].map(|index| recent.at(index));
        assert_eq!(found, [None, Some(7), Some(7 * last), None]);
        recent.record(last + 2, 5);
        let found = [last, last + 1, last + 2].map(|index| recent.at(index));
        assert_eq!(found, [None, None, Some(5)]);
    }
}
