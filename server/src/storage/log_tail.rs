//! The newest entries of the log, which are read without the log's lock. The holder of that lock
//! may be waiting for the disk, and replicating and applying must not wait with it.
//!
//! The entries are consecutive, end where the log ends, and include all that are still queued for
//! the log. Their payloads are shared with the queue and with raft-log's cache.

use std::collections::VecDeque;
use std::ops::Range;

use super::log_facts::encoded_size;
use crate::raft::Entry;

/// Limits of the entries that are kept although they are in the log.
const MAX_ENTRIES: usize = 2_048;
const MAX_BYTES: usize = 8 << 20;

#[derive(Debug, Default)]
pub(super) struct LogTail {
    entries: VecDeque<Entry>,
    bytes: usize,
    /// The entries that are queued for the log, including those that were truncated since.
    queued: TailAmount,
}

/// The number and size of some entries.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct TailAmount {
    entries: usize,
    bytes: usize,
}

impl TailAmount {
    pub(super) fn of(entries: &[Entry]) -> Self {
        Self {
            entries: entries.len(),
            bytes: entries.iter().map(size).sum(),
        }
    }
}

fn size(entry: &Entry) -> usize {
    encoded_size(&entry.payload)
}

impl LogTail {
    /// Adds entries, and keeps them at least until [`Self::written`] reports them.
    pub(super) fn append(&mut self, entries: &[Entry]) {
        let added = TailAmount::of(entries);
        self.entries.extend(entries.iter().cloned());
        self.bytes += added.bytes;
        self.queued.entries += added.entries;
        self.queued.bytes += added.bytes;
    }

    /// Records that the oldest queued entries are in the log.
    pub(super) fn written(&mut self, amount: TailAmount) {
        self.queued.entries -= amount.entries;
        self.queued.bytes -= amount.bytes;
        while (self.entries.len() > self.queued.entries + MAX_ENTRIES
            || self.bytes > self.queued.bytes + MAX_BYTES)
            && let Some(oldest) = self.entries.pop_front()
        {
            self.bytes -= size(&oldest);
        }
    }

    /// Drops the entries outside `kept`, after a truncation or a purge.
    pub(super) fn retain(&mut self, kept: Range<u64>) {
        self.entries
            .retain(|entry| kept.contains(&entry.log_id.index()));
        self.bytes = self.entries.iter().map(size).sum();
    }

    pub(super) fn first_index(&self) -> Option<u64> {
        self.entries.front().map(|entry| entry.log_id.index())
    }

    /// Returns the entries that are within `range`.
    pub(super) fn read(&self, range: Range<u64>) -> Vec<Entry> {
        let start = self
            .entries
            .partition_point(|entry| entry.log_id.index() < range.start);
        let later = self.entries.range(start..);
        later
            .take_while(|entry| entry.log_id.index() < range.end)
            .cloned()
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::{LogId, Payload};

    fn blanks(indexes: Range<u64>) -> Vec<Entry> {
        let blank = |index| Entry {
            log_id: LogId::new_term_index(1, index),
            payload: Payload::Blank,
        };
        indexes.map(blank).collect()
    }

    #[test]
    fn only_entries_that_are_in_the_log_are_dropped() {
        let (mut tail, kept) = (LogTail::default(), MAX_ENTRIES as u64);
        let (first, second) = (blanks(0..5_000), blanks(5_000..10_000));
        tail.append(&first);
        tail.append(&second);
        tail.written(TailAmount::of(&first));
        assert_eq!(tail.first_index(), Some(5_000 - kept));
        tail.retain(0..9_000);
        tail.written(TailAmount::of(&second));
        assert_eq!(tail.first_index(), Some(9_000 - kept));
        assert_eq!(tail.read(8_990..u64::MAX).len(), 10);
        assert_eq!(tail.read(0..9_001 - kept).len(), 1);
    }
}
