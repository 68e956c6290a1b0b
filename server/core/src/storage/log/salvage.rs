//! Saves what is readable of a damaged log, for `conclave recover`.
//!
//! Unreadable records may have replaced earlier entries. So an entry continues the saved run only if
//! the run's last entry is known to be its predecessor.

use std::path::Path;
use std::{fs, io};

use super::files::{self, FILE_BYTES, LogFolder};
use super::record::{self, BadRecord, LogRecord};
use super::torn_end::marks_after;
use super::writer::{FileLimits, LogWriter};
use crate::raft::encoded::Encoded;
use crate::raft::{LogId, Payload, Vote};
use crate::storage::codec;
use crate::storage::log_facts::encoded_size;

/// Replaces a scratch copy of a log with its highest vote, and its consecutive readable entries from
/// index `from` on. If there are such entries, all earlier ones count as committed and purged, in term 0.
pub(in crate::storage) fn cut_at_damage(directory: &Path, from: u64) -> io::Result<()> {
    let folder = LogFolder(directory.to_owned());
    let _lock = folder.lock()?;
    let mut log = SalvagedLog {
        from,
        ..SalvagedLog::default()
    };
    let paths = Vec::from_iter(folder.files()?.into_iter().map(|file| file.path));
    for path in paths {
        log.read_file(&fs::read(&path)?);
        files::remove(&path)?;
    }
    log.write(&mut LogWriter::open(folder, FileLimits::USUAL, &|_, _| {
        Ok(())
    })?)
}

#[derive(Default)]
struct SalvagedLog {
    from: u64,
    vote: Option<Vote>,
    /// Consecutive entries, starting at `from`.
    run: Vec<(LogId, Payload)>,
    /// How many entries of the run are known to be committed.
    committed: usize,
    /// The original log's last entry at the current record; `None` after unreadable records.
    last: Option<LogId>,
}

fn term_of(id: LogId) -> u64 {
    id.committed_leader_id().term
}

impl SalvagedLog {
    fn read_file(&mut self, bytes: &[u8]) {
        let (mut at, mut salt) = (0, None);
        self.last = None;
        while at < bytes.len() {
            let next = match record::parse(&bytes[at..]) {
                Ok((LogRecord::Mark(_, mark), _))
                    if mark.offset != at as u64 || mark.salt != *salt.get_or_insert(mark.salt) =>
                {
                    None
                }
                Ok((record, size)) => {
                    self.apply(&record);
                    at += size;
                    continue;
                }
                // If only the record's checksum is wrong, its lengths lead to the next record.
                Err(BadRecord::Invalid { checked }) => {
                    Some(at + checked).filter(|next| record::parse(&bytes[*next..]).is_ok())
                }
                Err(BadRecord::Incomplete) => None,
            };
            self.last = None;
            // A client's value may look like a mark, but an idle or closed log ends with a real one.
            salt = salt.or_else(|| Some(marks_after(bytes, at, None).next_back()?.salt));
            let next = next.or_else(|| Some(marks_after(bytes, at, salt).next()?.offset as usize));
            at = next.unwrap_or(bytes.len());
        }
    }

    fn apply(&mut self, record: &LogRecord<&[u8]>) {
        match *record {
            LogRecord::Vote(vote) | LogRecord::Mark(vote, _) => self.raise_vote(Some(vote)),
            LogRecord::Entry(id, payload) => self.append(id, payload),
            LogRecord::Commit(id) | LogRecord::Purge(id) => self.commit(id),
            LogRecord::TruncateAfter(last) => self.end_at(last),
            LogRecord::State(summary) => {
                self.raise_vote(summary.vote);
                self.end_at(summary.bounds.last);
                if let Some(id) = summary.bounds.committed.max(summary.bounds.purged) {
                    self.commit(id);
                }
            }
        }
    }

    fn raise_vote(&mut self, vote: Option<Vote>) {
        if vote > self.vote {
            self.vote = vote;
        }
    }

    /// Returns the length of the run's start for which `holds` is true.
    fn count(&self, holds: impl Fn(LogId) -> bool) -> usize {
        self.run.partition_point(|(id, _)| holds(*id))
    }

    fn keep(&mut self, count: usize) {
        self.run.truncate(count);
        self.committed = self.committed.min(count);
    }

    /// Drops the entries that cannot be in one log with `id`, because a log's terms never fall.
    fn drop_conflicts(&mut self, id: LogId) {
        let before = self.count(|it| it.index() < id.index());
        if self.run.get(before).is_some_and(|(it, _)| *it < id) {
            self.keep(before);
        }
        let lower = self.count(|it| it <= id);
        if self
            .run
            .get(lower)
            .is_some_and(|(it, _)| it.index() <= id.index())
        {
            self.keep(lower);
        }
    }

    fn end_at(&mut self, last: Option<LogId>) {
        self.keep(self.count(|it| last.is_some_and(|last| it.index() <= last.index())));
        if let Some(last) = last {
            self.drop_conflicts(last);
        }
        self.last = last;
    }

    fn commit(&mut self, id: LogId) {
        self.drop_conflicts(id);
        let count = self.count(|it| it <= id);
        if self.run[..count]
            .last()
            .is_some_and(|(it, _)| term_of(*it) == term_of(id))
        {
            self.committed = self.committed.max(count);
        }
    }

    fn append(&mut self, id: LogId, payload: &[u8]) {
        self.keep(self.count(|it| it.index() < id.index()));
        self.drop_conflicts(id);
        // Nothing replaces a committed entry, and one leader wrote all entries of a term.
        let follows = self.run.last().is_none_or(|(previous, _)| {
            self.last == Some(*previous)
                || self.committed == self.run.len()
                || term_of(*previous) == term_of(id)
        });
        if follows
            && id.index() == self.from + self.run.len() as u64
            && let Ok(Encoded(payload)) = codec::decode(payload)
        {
            self.run.push((id, payload));
        }
        self.last = Some(id);
    }

    fn write(self, writer: &mut LogWriter) -> io::Result<()> {
        let covered = self.from.checked_sub(1).filter(|_| !self.run.is_empty());
        let purged = covered.map(|index| LogId::new_term_index(0, index));
        let committed = self.run[..self.committed].last().map(|(id, _)| *id);
        let mut group = Vec::from_iter(self.vote.map(LogRecord::Vote));
        group.extend(purged.map(LogRecord::Purge));
        let mut bytes = 0;
        for (id, payload) in self.run {
            bytes += encoded_size(&payload) as u64;
            group.push(LogRecord::Entry(id, payload));
            if bytes >= FILE_BYTES {
                writer.write_group(&std::mem::take(&mut group))?;
                bytes = 0;
            }
        }
        group.extend(committed.or(purged).map(LogRecord::Commit));
        writer.write_group(&group)
    }
}
