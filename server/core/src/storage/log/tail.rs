//! The newest entries of the log, in memory. Replicating and applying them need not wait for the disk.
//!
//! The entries are consecutive, end where the log ends, and include all that are not synced yet.

use std::collections::VecDeque;
use std::ops::Range;

use crate::raft::Entry;

/// Limits of the entries that are kept although they are synced.
const MAX_ENTRIES: usize = 2_048;
const MAX_BYTES: usize = 8 << 20;

#[derive(Debug, Default)]
pub(super) struct LogTail {
    /// Each entry with the size of its payload.
    entries: VecDeque<(Entry, usize)>,
    bytes: usize,
    /// The entries that are queued for the disk, including those that were truncated since.
    queued: TailAmount,
}

/// The number and size of some entries.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct TailAmount {
    pub(super) entries: usize,
    pub(super) bytes: usize,
}

impl TailAmount {
    pub(super) const fn count(&mut self, size: usize) {
        self.entries += 1;
        self.bytes += size;
    }
}

impl LogTail {
    /// Adds an entry, and keeps it at least until [`Self::written`] reports it.
    pub(super) fn push(&mut self, entry: Entry, size: usize) {
        self.entries.push_back((entry, size));
        self.bytes += size;
        self.queued.count(size);
    }

    /// Records that the oldest queued entries can be read from the files.
    pub(super) fn written(&mut self, amount: TailAmount) {
        self.queued.entries -= amount.entries;
        self.queued.bytes -= amount.bytes;
        while (self.entries.len() > self.queued.entries + MAX_ENTRIES
            || self.bytes > self.queued.bytes + MAX_BYTES)
            && let Some((_, size)) = self.entries.pop_front()
        {
            self.bytes -= size;
        }
    }

    /// Drops the entries outside `kept`, after a truncation or a purge.
    pub(super) fn retain(&mut self, kept: Range<u64>) {
        self.entries
            .retain(|(entry, _)| kept.contains(&entry.log_id.index()));
        self.bytes = self.entries.iter().map(|(_, size)| size).sum();
    }

    pub(super) fn first_index(&self) -> Option<u64> {
        self.entries.front().map(|(entry, _)| entry.log_id.index())
    }

    /// Returns the entries in `range`, up to the one that reaches `max_bytes`.
    pub(super) fn read(&self, range: Range<u64>, max_bytes: usize) -> Vec<Entry> {
        let start = self
            .entries
            .partition_point(|(entry, _)| entry.log_id.index() < range.start);
        let wanted = self.entries.range(start..).scan(0, |bytes, (entry, size)| {
            let is_wanted = *bytes < max_bytes && entry.log_id.index() < range.end;
            *bytes += size;
            is_wanted.then(|| entry.clone())
        });
        wanted.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::tests::entries;

    #[test]
    fn only_written_entries_are_dropped() {
        for (count, size, kept) in [(3_000, 1, MAX_ENTRIES), (20, 1 << 20, 8)] {
            let (mut tail, mut amount) = (LogTail::default(), TailAmount::default());
            for entry in entries(1, 0..count, 0) {
                tail.push(entry, size);
                amount.count(size);
            }
            tail.written(TailAmount::default());
            assert_eq!(tail.first_index(), Some(0));
            tail.written(amount);
            assert_eq!(tail.read(0..count, usize::MAX).len(), kept);
            assert_eq!(tail.read(0..count, size + 1).len(), 2);
        }
    }
}
