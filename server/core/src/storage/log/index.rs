//! Finds entries in the log's files, and reads them.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use super::files::LogFile;
use super::record::{self, LogRecord};
use super::summary::LogSummary;
use crate::raft::Entry;
use crate::raft::encoded::Encoded;
use crate::storage::codec;
use crate::storage::log_facts::LogBounds;

/// The locations of the synced entries.
#[derive(Debug, Default)]
pub(super) struct EntryIndex {
    /// Oldest first.
    runs: VecDeque<EntryRun>,
    /// The summary after the last added record.
    pub(super) summary: LogSummary,
}

/// Consecutive entries in one file, with no removed entry between them. Never empty.
#[derive(Debug)]
struct EntryRun {
    file: Arc<LogFile>,
    first: u64,
    offsets: Vec<u32>,
    /// The offset after the last entry.
    end: u32,
    /// Removed entries follow in the file.
    is_truncated: bool,
}

impl EntryRun {
    const fn next(&self) -> u64 {
        self.first + self.offsets.len() as u64
    }

    /// Returns the number of entries before a log index.
    fn count_before(&self, index: u64) -> usize {
        (index.clamp(self.first, self.next()) - self.first) as usize
    }

    fn offset(&self, position: usize) -> u32 {
        self.offsets.get(position).copied().unwrap_or(self.end)
    }
}

impl EntryIndex {
    /// Adds a record that has `bytes` of `file`. `summary` includes the record.
    pub(super) fn add<P>(
        &mut self,
        record: &LogRecord<P>,
        (file, bytes): (&Arc<LogFile>, Range<u32>),
        summary: &LogSummary,
    ) {
        self.summary = *summary;
        match record {
            LogRecord::Entry(id, _) => self.push(id.index(), file, bytes),
            LogRecord::TruncateAfter(_) | LogRecord::Purge(_) | LogRecord::State(_) => {
                self.retain(&summary.bounds)
            }
            LogRecord::Vote(_) | LogRecord::Mark(..) | LogRecord::Commit(_) => {}
        }
    }

    /// Drops all locations, and with them the open files.
    pub(super) fn clear(&mut self) {
        self.runs.clear();
    }

    fn push(&mut self, index: u64, file: &Arc<LogFile>, bytes: Range<u32>) {
        match self.runs.back_mut() {
            Some(run)
                if run.file.start == file.start && run.next() == index && !run.is_truncated =>
            {
                run.offsets.push(bytes.start);
                run.end = bytes.end;
            }
            _ => self.runs.push_back(EntryRun {
                file: file.clone(),
                first: index,
                offsets: vec![bytes.start],
                end: bytes.end,
                is_truncated: false,
            }),
        }
    }

    fn retain(&mut self, bounds: &LogBounds) {
        self.runs.retain_mut(|run| {
            let kept = run.count_before(bounds.next());
            run.is_truncated |= kept < run.offsets.len();
            run.end = run.offset(kept);
            run.offsets.truncate(kept);
            let purged = run.count_before(bounds.first());
            run.offsets.drain(..purged);
            run.first += purged as u64;
            !run.offsets.is_empty()
        });
    }

    /// Returns the start of the oldest file that has an entry.
    pub(super) fn oldest_file(&self) -> Option<u64> {
        self.runs.front().map(|run| run.file.start)
    }

    /// Returns the bytes of the files from the oldest entry to the newest.
    pub(super) fn stored_bytes(&self) -> u64 {
        self.runs.front().map_or(0, |run| self.bytes_from(run))
    }

    fn bytes_from(&self, run: &EntryRun) -> u64 {
        let end = |last: &EntryRun| last.file.start + u64::from(last.end);
        let start = run.file.start + u64::from(run.offset(0));
        self.runs.back().map_or(0, end).saturating_sub(start)
    }

    /// Returns the index before the newest files that together reach `bytes` or `files`, or else before
    /// the whole log. A file with a truncation may count more than once.
    pub(super) fn before_newest(&self, bytes: u64, files: u64) -> u64 {
        let mut newest_first = self.runs.iter().rev().zip(1_u64..);
        let oldest =
            newest_first.find(|(run, count)| *count >= files || self.bytes_from(run) >= bytes);
        let first = oldest.map_or(self.summary.bounds.first(), |(run, _)| run.first);
        first.saturating_sub(1)
    }

    /// Returns the first entry within `bounds` that no file has.
    pub(super) fn first_missing(&self, bounds: &LogBounds) -> Option<u64> {
        let follow = |next, run: &EntryRun| if run.first == next { run.next() } else { next };
        Some(self.runs.iter().fold(bounds.first(), follow)).filter(|next| *next < bounds.next())
    }

    /// Locates the entries in `range`, up to the one that uses up `bytes_left`.
    pub(super) fn locate(&self, range: &Range<u64>, bytes_left: &mut usize) -> Vec<StoredEntries> {
        let first = self.runs.partition_point(|run| run.next() <= range.start);
        let located = self.runs.range(first..).map_while(|run| {
            let from = run.count_before(range.start);
            let start = run.offset(from);
            let offsets = run.offsets.get(from..run.count_before(range.end))?;
            let count = offsets.partition_point(|at| ((at - start) as usize) < *bytes_left);
            let bytes = start..run.offset(from + count);
            *bytes_left = bytes_left.saturating_sub(bytes.len());
            (count > 0).then(|| StoredEntries {
                file: run.file.clone(),
                first: run.first + from as u64,
                bytes,
            })
        });
        located.collect()
    }
}

/// A part of a file. It stays readable after a truncation or a purge: records are never overwritten,
/// and the file is held open.
#[derive(Debug)]
pub(super) struct StoredEntries {
    file: Arc<LogFile>,
    first: u64,
    bytes: Range<u32>,
}

/// Reads each part with one call. Blocks.
pub(super) fn read(parts: Vec<StoredEntries>) -> io::Result<Vec<Entry>> {
    let (mut entries, mut buffer) = (Vec::new(), Vec::new());
    for StoredEntries { file, first, bytes } in parts {
        file.read(bytes.clone(), &mut buffer)?;
        let (mut at, mut index) = (0, first);
        while at < buffer.len() {
            let offset = bytes.start as usize + at;
            let changed = || file.damaged(offset, "a record has changed since it was written");
            let (record, size) = record::parse(&buffer[at..]).map_err(|_bad| changed())?;
            if let LogRecord::Entry(log_id, payload) = record {
                if log_id.index() != index {
                    return Err(changed());
                }
                let Encoded(payload) =
                    codec::decode(payload).map_err(|error| file.damaged(offset, error))?;
                entries.push(Entry { log_id, payload });
                index += 1;
            }
            at += size;
        }
    }
    Ok(entries)
}
