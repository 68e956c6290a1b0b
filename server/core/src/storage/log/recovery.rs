//! Verifies and indexes the log's files at a start, and cuts off a torn end. A damaged log is left
//! unchanged.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use super::files::{self, FILE_BYTES, LogFile, LogFolder};
use super::index::EntryIndex;
use super::record::{self, LogRecord, MarkSalt};
use super::summary::LogSummary;
use super::torn_end::{is_torn, marks_after, used_length};
use crate::raft::Vote;
use crate::storage::codec::invalid;
use crate::storage::cut_marker;
use crate::storage::log_facts::LogBounds;

const BAD_RECORD: &str = "a record is incomplete, or its checksum does not match";

/// May refuse a verified log by its vote and bounds, before any file is changed.
pub(super) type LogCheck<'a> = &'a dyn Fn(Option<Vote>, LogBounds) -> io::Result<()>;

#[derive(Debug, Default)]
pub(super) struct RecoveredLog {
    pub(super) summary: LogSummary,
    pub(super) index: EntryIndex,
    /// Oldest first.
    pub(super) files: VecDeque<Arc<LogFile>>,
    pub(super) last: FileUsage,
}

/// How much of a file is in use.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct FileUsage {
    /// The offset after the last synced record.
    pub(super) end: u64,
    /// The number of records, without marks.
    pub(super) records: usize,
    /// `None` until the file has a mark.
    pub(super) salt: Option<MarkSalt>,
    /// The file's length, if zeros follow the records.
    pub(super) allocated: Option<u64>,
}

/// Reads the log. The caller must sync the last file and the folder, and then delete the cut markers.
pub(super) fn recover(folder: &LogFolder, check: LogCheck<'_>) -> io::Result<RecoveredLog> {
    let (mut log, mut bytes, mut files) = (RecoveredLog::default(), Vec::new(), folder.files()?);
    let (mut unstarted, mut written) = (Vec::new(), Vec::new());
    // Versions up to 0.4.0 name a file before they write it, and before they sync its predecessor.
    // Allocated files get their names last.
    while let Some(last) = files.last() {
        written = last.written_ranges()?;
        read_whole(last, &mut bytes)?;
        let may_be_unstarted =
            bytes.len() as u64 != FILE_BYTES && (files.len() > 1 || last.start == 0);
        if !may_be_unstarted || record::parse(&bytes).is_ok() || !is_torn(&bytes, 0, None, &written)
        {
            break;
        }
        unstarted.extend(files.pop().map(|file| (file.path, bytes.len())));
    }
    if let Some(last) = files.last_mut() {
        *last = folder.open(last.start, true)?;
    }
    let (count, mut is_whole) = (files.len(), true);
    for file in files.into_iter().map(Arc::new) {
        if file.start
            != log
                .files
                .back()
                .map_or(0, |previous| previous.start + log.last.end)
        {
            // The missing files may have replaced earlier entries.
            (log.index, is_whole) = (EntryIndex::default(), false);
        }
        read_whole(&file, &mut bytes)?;
        let end = log.replay(&file, &bytes)?;
        let may_be_torn = log.files.len() == count
            && (is_torn(&bytes, end, log.last.salt, &written)
                || (cut_marker::path_of(&file.path, end as u64).exists()
                    && marks_after(&bytes, end, log.last.salt).next().is_none()));
        if end == 0 || (end < bytes.len() && !may_be_torn) {
            return Err(file.damaged(end, BAD_RECORD));
        }
    }
    if !is_whole && let Some(index) = log.index.first_missing(&log.summary.bounds) {
        let folder = folder.0.display();
        return Err(invalid(format!(
            "`{folder}` is damaged: a file is missing or too short, so the log cannot be read from entry {index} on"
        )));
    }
    check(log.summary.vote, log.summary.bounds)?;

    folder.remove_successor()?;
    for (path, length) in unstarted {
        report_cut(&path, 0, length);
        files::remove(&path)?;
        folder.sync()?;
    }
    log.without_torn_end(folder, &bytes)
}

/// Shortens a closed file to `kept`, by replacing it with a copy if possible.
///
/// If the power fails while a file is truncated in place, the file can keep its length and end in
/// zeros. The next start takes those zeros for damage, unless the file was preallocated.
fn cut(folder: &LogFolder, start: u64, kept: &[u8]) -> io::Result<()> {
    let Err(error) = folder.replace(start, kept) else {
        return Ok(());
    };
    tracing::warn!("cannot copy the last log file, so its end is cut off in place: {error}");
    folder.remove_successor()?;
    let file = folder.open(start, true)?;
    // The records before the cut may be unsynced, and must not tear once the zeros are gone.
    file.sync()?;
    file.set_length(kept.len() as u64)
}

fn read_whole(file: &LogFile, bytes: &mut Vec<u8>) -> io::Result<()> {
    let length = u32::try_from(file.length()?)
        .map_err(|_overflow| file.damaged(0, "the file is too large"))?;
    file.read(0..length, bytes)
}

fn report_cut(path: &std::path::Path, offset: usize, bytes: usize) {
    let file = path.display();
    tracing::warn!(
        "the log has a torn end: cutting off {bytes} bytes at offset {offset} of `{file}`. After a \
         crash or a power cut, that is an unfinished write. Otherwise check the disk"
    );
}

impl RecoveredLog {
    /// Adds a file's records up to the first bad one, and returns the offset after them.
    fn replay(&mut self, file: &Arc<LogFile>, bytes: &[u8]) -> io::Result<usize> {
        let (mut usage, mut at) = (FileUsage::default(), 0);
        while let Ok((record, size)) = record::parse(&bytes[at..]) {
            if at == 0 && !matches!(record, LogRecord::State(_)) {
                return Err(file.damaged(at, "the first record is missing"));
            }
            if let LogRecord::Mark(_, mark) = record {
                if (mark.offset, mark.salt) != (at as u64, *usage.salt.get_or_insert(mark.salt)) {
                    return Err(file.damaged(at, "a record was written for another offset or file"));
                }
            } else {
                usage.records += 1;
            }
            self.summary
                .apply(&record)
                .map_err(|error| file.damaged(at, error))?;
            self.index.add(
                &record,
                (file, at as u32..(at + size) as u32),
                &self.summary,
            );
            at += size;
        }
        self.last = FileUsage {
            end: at as u64,
            ..usage
        };
        self.files.push_back(file.clone());
        Ok(at)
    }

    /// Removes what follows the last record, unless it is allocated space. `bytes` are the last file's.
    fn without_torn_end(mut self, folder: &LogFolder, bytes: &[u8]) -> io::Result<Self> {
        let end = self.last.end as usize;
        let Some(file) = self.files.back().filter(|_| end < bytes.len()) else {
            return Ok(self);
        };
        let used = self.last.salt.map_or(bytes.len(), |_| used_length(bytes));
        if used > end {
            report_cut(&file.path, end, used - end);
            let start = file.start;
            // Windows may refuse to replace an open file.
            drop(self);
            cut(folder, start, &bytes[..end])?;
            return recover(folder, &|_, _| Ok(()));
        }
        self.last.allocated = Some(bytes.len() as u64);
        // A copy of the file may be sparse.
        file.reserve(bytes.len() as u64);
        Ok(self)
    }
}
