//! Writes groups of records durably, and starts new files. Every call blocks.
//!
//! A group is one write and one sync, and starts with a mark. The last file is allocated ahead, so that
//! a sync need not store a new length. After an error, the writer must not be used again.

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::Arc;

use conclave_base::runtime::clock;
use parking_lot::Mutex;

use super::files::{FILE_BYTES, LogFile, LogFolder, SECTOR_BYTES};
use super::index::EntryIndex;
use super::record::{LogRecord, MARK_BYTES, MarkSalt, SyncMark};
use super::recovery::{self, FileUsage, LogCheck};
use super::summary::LogSummary;
use crate::storage::SyncMonitor;

/// Space that a group leaves for the next mark, and for the zeros that show an allocated file.
const SPARE_BYTES: u64 = MARK_BYTES + SECTOR_BYTES as u64;
/// Room in the buffer before a group's records, for a state record and a mark.
pub(super) const HEADER_BYTES: usize = 256;
/// The buffer keeps this capacity while the log is idle.
const IDLE_BUFFER_BYTES: usize = 64 << 10;

/// The size of a file. Only a file's first group may exceed it.
#[derive(Debug, Clone, Copy)]
pub(super) struct FileLimits {
    pub(super) bytes: u64,
    pub(super) records: usize,
}

impl FileLimits {
    pub(super) const USUAL: Self = Self {
        bytes: FILE_BYTES,
        records: 8_192,
    };
}

#[derive(Debug)]
pub(super) struct LogWriter {
    pub(super) folder: LogFolder,
    /// The summary and the index cover the synced records.
    pub(super) summary: LogSummary,
    pub(super) index: Arc<Mutex<EntryIndex>>,
    pub(super) monitor: SyncMonitor,
    limits: FileLimits,
    /// Oldest first. Empty only while a new log is opened.
    files: VecDeque<Arc<LogFile>>,
    last: FileUsage,
    /// The size of the next group's mark if it is already written, else 0.
    early_mark: u64,
    has_successor: bool,
    buffer: Vec<u8>,
}

impl LogWriter {
    /// Opens or creates the log in a folder that the caller has locked.
    pub(super) fn open(
        folder: LogFolder,
        limits: FileLimits,
        check: LogCheck<'_>,
    ) -> io::Result<Self> {
        let log = recovery::recover(&folder, check)?;
        let mut writer = Self {
            folder,
            summary: log.summary,
            index: Arc::new(Mutex::new(log.index)),
            monitor: SyncMonitor::default(),
            limits,
            files: log.files,
            last: log.last,
            early_mark: 0,
            has_successor: false,
            buffer: Vec::new(),
        };
        if let Some(last) = writer.files.back() {
            // Raft takes all that was read as durable, but a killed process may have left records or
            // a rename unsynced.
            writer.timed(|| last.sync())?;
            writer.folder.sync()?;
            writer.folder.discard_cut_markers();
        } else {
            writer.write_group(&[])?;
        }
        writer.allocate()?;
        Ok(writer)
    }

    /// Reports a step that ends with a sync to the monitor.
    pub(super) fn timed<T>(&self, step: impl FnOnce() -> T) -> T {
        let began = clock::now();
        self.monitor.began();
        let result = step();
        self.monitor.ended(clock::since(began));
        result
    }

    /// Makes records durable, and then readable.
    pub(super) fn write_group(&mut self, records: &[LogRecord]) -> io::Result<()> {
        self.buffer.resize(HEADER_BYTES, 0);
        let mut sizes = Vec::with_capacity(records.len());
        for record in records {
            let start = self.buffer.len();
            record.encode(&mut self.buffer)?;
            sizes.push((self.buffer.len() - start) as u32);
        }
        let bytes = (self.buffer.len() - HEADER_BYTES) as u64;
        // Without a successor, the rest of this file is the only reserve on a full disk.
        let fits = (self.last.records + records.len() <= self.limits.records
            || !self.has_successor)
            && self.last.end + MARK_BYTES + bytes + SPARE_BYTES
                <= self.last.allocated.unwrap_or(self.limits.bytes);
        let file = match self.files.back().cloned() {
            Some(file) if fits => self.append(&file).map(|()| file)?,
            _ => self.start_file()?,
        };
        self.last.records += records.len();

        let mut at = u32::try_from(self.last.end).map_err(io::Error::other)? - bytes as u32;
        let mut index = self.index.lock();
        for (record, size) in records.iter().zip(sizes) {
            self.summary.apply(record)?;
            index.add(record, (&file, at..at + size), &self.summary);
            at += size;
        }
        Ok(())
    }

    /// Appends a mark to `header`, which will be written after the synced records. A mark needs a vote.
    fn put_mark(&mut self, header: &mut Vec<u8>) -> io::Result<()> {
        let Some(vote) = self.summary.vote else {
            return Ok(());
        };
        let mark = SyncMark {
            salt: *self.last.salt.get_or_insert_with(new_salt),
            offset: self.last.end + header.len() as u64,
        };
        LogRecord::Mark(vote, mark).encode(header)
    }

    /// Puts `header` before the buffered records. Returns where the group starts in the buffer, and in
    /// the last file. The caller must write and sync it.
    fn place_group(&mut self, header: &[u8]) -> (usize, u64) {
        let from = HEADER_BYTES - header.len();
        self.buffer[from..HEADER_BYTES].copy_from_slice(header);
        let offset = self.last.end + std::mem::take(&mut self.early_mark);
        self.last.end = offset + (self.buffer.len() - from) as u64;
        (from, offset)
    }

    fn append(&mut self, file: &LogFile) -> io::Result<()> {
        let mut header = Vec::with_capacity(MARK_BYTES as usize);
        if self.early_mark == 0 {
            self.put_mark(&mut header)?;
        }
        let (from, offset) = self.place_group(&header);
        self.timed(|| {
            file.write(&self.buffer[from..], offset)?;
            file.sync()
        })
    }

    /// Begins a new file, unless the disk may have no room for it.
    pub(super) fn end_file(&mut self) -> io::Result<()> {
        if self.has_successor || !self.folder.is_nearly_full() {
            self.buffer.resize(HEADER_BYTES, 0);
            self.start_file()?;
        }
        Ok(())
    }

    /// Closes the last file, and writes the buffered records to its successor.
    fn start_file(&mut self) -> io::Result<Arc<LogFile>> {
        let mut start = 0;
        if let Some(last) = self.files.back() {
            // An early mark goes too: it could be torn, in a file that no longer ends in zeros.
            last.set_length(self.last.end)?;
            self.timed(|| last.sync())?;
            start = last.start + self.last.end;
        }
        (self.last, self.early_mark, self.has_successor) = (FileUsage::default(), 0, false);
        let mut header = Vec::new();
        LogRecord::State(self.summary).encode(&mut header)?;
        self.put_mark(&mut header)?;
        let file = self.folder.successor()?;
        self.last.allocated = self.extend(&file, self.buffer.len() as u64);
        let (from, offset) = self.place_group(&header);
        self.timed(|| {
            file.write(&self.buffer[from..], offset)?;
            file.sync()
        })?;
        let file = Arc::new(self.folder.publish(file, start)?);
        self.timed(|| self.folder.sync())?;
        self.files.push_back(file.clone());
        Ok(file)
    }

    /// Allocates the last file for at least `used` bytes, and returns its length. A file without a
    /// mark keeps its length, because a torn write within zeros would look like damage there.
    fn extend(&self, file: &LogFile, used: u64) -> Option<u64> {
        let length = self.limits.bytes.max(used + SPARE_BYTES);
        let is_extended =
            file.reserve(length) && self.last.salt.is_some() && file.set_length(length).is_ok();
        is_extended.then_some(length)
    }

    /// Allocates the last file and its successor, unless that is done. Without room, groups are
    /// appended, and the next call tries again.
    pub(super) fn allocate(&mut self) -> io::Result<()> {
        if let Some(file) = self.files.back().filter(|_| self.last.allocated.is_none()) {
            self.last.allocated = self.extend(file, self.last.end);
            if self.last.allocated.is_none() {
                return Ok(());
            }
            self.timed(|| file.sync())?;
        }
        if !self.has_successor {
            let successor = self.folder.successor();
            self.has_successor = successor.is_ok_and(|file| file.reserve(self.limits.bytes));
        }
        Ok(())
    }

    /// Writes the next group's mark without a sync, so that damage in the last group cannot pass as a
    /// torn write. For an idle or closing log.
    pub(super) fn mark_early(&mut self) -> io::Result<()> {
        self.buffer.clear();
        self.buffer.shrink_to(IDLE_BUFFER_BYTES);
        let is_due =
            self.early_mark == 0 && self.last.allocated >= Some(self.last.end + SPARE_BYTES);
        if let Some(file) = self.files.back().filter(|_| is_due).cloned() {
            let mut mark = Vec::new();
            self.put_mark(&mut mark)?;
            match file.write(&mark, self.last.end) {
                Ok(()) => self.early_mark = mark.len() as u64,
                // Not every file system reserves space. The next group writes the same bytes.
                Err(error) if is_disk_full(&error) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Ends the last file with a mark, and changes its length. rsync compares only lengths and whole
    /// seconds, so it would skip a file that it has just copied. No write may follow.
    pub(super) fn close(&mut self) -> io::Result<()> {
        self.mark_early()?;
        let Some((file, allocated)) = self.files.back().zip(self.last.allocated) else {
            return Ok(());
        };
        let resized = if self.folder.is_nearly_full() {
            // The next start needs this space for its vote.
            file.set_length(allocated + 1)
        } else {
            // The mark must not tear once the zeros are gone. A power cut may leave either length.
            self.timed(|| file.sync())
                .and_then(|()| file.set_length(self.last.end + self.early_mark))
        };
        // The disk may fill up before the next start.
        file.reserve(allocated);
        match resized {
            Err(error) if is_disk_full(&error) => Ok(()),
            resized => resized,
        }
    }

    /// Closes the oldest files that have no entry left, and returns their paths.
    pub(super) fn take_purged(&mut self) -> Vec<PathBuf> {
        let oldest = self.index.lock().oldest_file();
        let needed = oldest.or(self.files.back().map(|last| last.start));
        let count = self.files.partition_point(|file| Some(file.start) < needed);
        self.files
            .drain(..count)
            .map(|file| file.path.clone())
            .collect()
    }
}

fn is_disk_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded
    )
}

/// Unit tests need the same bytes in every run.
fn new_salt() -> MarkSalt {
    if cfg!(test) {
        *b"testsalt"
    } else {
        rand::random()
    }
}
