//! The log's files against a model: crashes, damage, and the files of old releases.
//!
//! `CONCLAVE_TEST_SEED=<seed>` replays a random test.

mod crashes;
mod damage;
pub(super) mod disk;
mod old_files;
mod salvage;
mod sync_sites;
mod threads;

use std::collections::BTreeMap;
use std::path::Path;
use std::{fs, io};

use conclave_test_support::Random;
use tempfile::TempDir;

use super::files::LogFolder;
use super::record::LogRecord;
use super::summary::LogSummary;
use super::writer::{FileLimits, LogWriter};
use super::{deletion, index};
use crate::raft::{Entry, Vote};
use crate::storage::fuzzing::scratch;
use crate::storage::tests::{entries, id};

const SMALL: FileLimits = FileLimits {
    bytes: 6_144,
    records: 24,
};

/// The files of a folder by name.
type FolderImage = BTreeMap<String, Vec<u8>>;

/// What a log holds.
#[derive(Debug, Clone, Default, PartialEq)]
struct LogModel {
    summary: LogSummary,
    entries: Vec<Entry>,
}

impl LogModel {
    fn of(log: &LogWriter) -> Self {
        let mut unlimited = usize::MAX;
        let stored = log.index.lock().locate(&(0..u64::MAX), &mut unlimited);
        Self {
            summary: log.summary,
            entries: index::read(stored).unwrap(),
        }
    }

    fn apply(&mut self, record: &LogRecord) {
        self.summary.apply(record).unwrap();
        match record.clone() {
            LogRecord::Entry(log_id, payload) => self.entries.push(Entry { log_id, payload }),
            LogRecord::TruncateAfter(last) => self.entries.retain(|it| Some(it.log_id) <= last),
            LogRecord::Purge(upto) => self.entries.retain(|it| it.log_id > upto),
            _ => {}
        }
    }

    /// Applies and returns random records that Raft could write next.
    fn next_group(&mut self, random: &mut Random) -> Vec<LogRecord> {
        let group = (0..=random.below(4)).map(|_| {
            let record = self.random_record(random);
            self.apply(&record);
            record
        });
        group.collect()
    }

    fn random_record(&self, random: &mut Random) -> LogRecord {
        let LogSummary { vote, bounds } = self.summary;
        let term = vote.map_or(0, |vote| vote.leader_id.term);
        let any = self
            .entries
            .get(random.below(self.entries.len() + 1))
            .map(|it| it.log_id);
        match (random.below(40), any) {
            (0..4, _) => LogRecord::Vote(Vote::new(term + 1, 2)),
            (4..8, Some(id)) if any > bounds.committed => LogRecord::Commit(id),
            (8..11, Some(_)) if any >= bounds.committed => LogRecord::TruncateAfter(any),
            (11..13, Some(id)) => LogRecord::Purge(id),
            (13, Some(_)) => LogRecord::Purge(id(term, bounds.next() + 5)),
            _ => {
                let bytes = [0, 10, 10, 100, 300, 700, 1_500, 9_000][random.below(8)];
                entry(term, bounds.next(), random.below(bytes + 1))
            }
        }
    }
}

fn random() -> Random {
    Random::from_environment()
}

fn entry(term: u64, index: u64, bytes: usize) -> LogRecord {
    let entry = entries(term, index..index + 1, bytes).remove(0);
    LogRecord::Entry(entry.log_id, entry.payload)
}

fn open(folder: &Path) -> io::Result<LogWriter> {
    LogWriter::open(LogFolder(folder.to_owned()), SMALL, &|_, _| Ok(()))
}

/// Does what the log's threads do after a group.
fn finish_group(log: &mut LogWriter, is_idle: bool) {
    log.allocate().unwrap();
    for path in log.take_purged() {
        deletion::delete(&log.folder, &path).unwrap();
    }
    if is_idle {
        log.mark_early().unwrap();
    }
}

fn write(log: &mut LogWriter, group: &[LogRecord], is_idle: bool) {
    log.write_group(group).unwrap();
    finish_group(log, is_idle);
}

fn image_of(folder: &Path) -> FolderImage {
    let files = fs::read_dir(folder).unwrap().map(Result::unwrap);
    let files = files.map(|file| {
        (
            file.file_name().into_string().unwrap(),
            fs::read(file.path()).unwrap(),
        )
    });
    files.filter(|(name, _)| name.ends_with(".wal")).collect()
}

fn folder_with(image: &FolderImage) -> TempDir {
    let folder = scratch();
    for (name, bytes) in image {
        fs::write(folder.path().join(name), bytes).unwrap();
    }
    folder
}

/// Returns an allocated file with these entries of term 1, and every other kind of record.
pub(in crate::storage) fn file_with(entries: Vec<Entry>) -> Vec<u8> {
    let (folder, last) = (scratch(), id(1, entries.len() as u64 - 2));
    let mut log = open(folder.path()).unwrap();
    write(&mut log, &[LogRecord::Vote(Vote::new(1, 1))], false);
    write(
        &mut log,
        &[LogRecord::Vote(Vote::new_committed(1, 1))],
        false,
    );
    let entries = entries
        .into_iter()
        .map(|it| LogRecord::Entry(it.log_id, it.payload));
    let others = [
        LogRecord::TruncateAfter(Some(last)),
        LogRecord::Commit(last),
        LogRecord::Purge(id(1, 1)),
    ];
    write(&mut log, &Vec::from_iter(entries.chain(others)), false);
    image_of(folder.path()).pop_last().unwrap().1
}

#[test]
fn any_range_is_read_up_to_its_size_limit() {
    let (folder, mut model, mut random) = (scratch(), LogModel::default(), random());
    let mut log = open(folder.path()).unwrap();
    for _ in 0..500 {
        write(&mut log, &model.next_group(&mut random), false);
        let start = model.summary.bounds.first().saturating_sub(2) + random.below(12) as u64;
        let range = start..start + random.below(20) as u64;
        let mut wanted = model.entries.clone();
        wanted.retain(|it| range.contains(&it.log_id.index()));
        for (mut limit, count) in [(usize::MAX, wanted.len()), (1, wanted.len().min(1)), (0, 0)] {
            let stored = log.index.lock().locate(&range, &mut limit);
            assert_eq!(index::read(stored).unwrap(), wanted[..count]);
        }
    }
}

#[test]
fn the_newest_files_are_found_by_size_and_by_number_also_after_a_start() {
    let folder = scratch();
    let mut log = open(folder.path()).unwrap();
    write(&mut log, &[LogRecord::Vote(Vote::new(1, 1))], false);
    // Each entry needs a file of its own.
    for index in 0..10 {
        write(&mut log, &[entry(1, index, 4_000)], false);
    }
    write(&mut log, &[LogRecord::Purge(id(1, 2))], false);
    let check = |log: &LogWriter| {
        let index = log.index.lock();
        assert!((28_000..32_000).contains(&index.stored_bytes()));
        assert_eq!(index.before_newest(0, u64::MAX), 8);
        assert_eq!(index.before_newest(10_000, u64::MAX), 6);
        assert_eq!(index.before_newest(10_000, 2), 7);
        assert_eq!(index.before_newest(u64::MAX, u64::MAX), 2);
    };
    check(&log);
    drop(log);
    check(&open(folder.path()).unwrap());
}

#[test]
fn records_that_contradict_earlier_ones_are_refused() {
    let mut model = LogModel::default();
    for record in [
        LogRecord::Vote(Vote::new(2, 1)),
        entry(2, 0, 0),
        entry(2, 1, 0),
        LogRecord::Commit(id(2, 1)),
    ] {
        model.apply(&record);
    }
    for record in [
        LogRecord::Vote(Vote::new(1, 1)),
        LogRecord::Vote(Vote::new(2, 3)),
        entry(2, 3, 0),
        entry(1, 2, 0),
        LogRecord::Commit(id(2, 0)),
        LogRecord::Commit(id(2, 2)),
        LogRecord::TruncateAfter(Some(id(2, 0))),
    ] {
        assert!(model.summary.apply(&record).is_err(), "{record:?}");
    }
}

#[test]
fn a_stop_changes_the_length_of_the_last_file_and_cuts_it_only_if_the_disk_has_room() {
    for is_nearly_full in [true, false] {
        disk::IS_NEARLY_FULL.set(is_nearly_full);
        let folder = scratch();
        let last_file = || image_of(folder.path()).pop_last().unwrap().1;
        let mut lengths = Vec::new();
        for term in 1..4 {
            let mut log = open(folder.path()).unwrap();
            write(&mut log, &[LogRecord::Vote(Vote::new(term, 1))], false);
            write(&mut log, &[entry(term, term - 1, 10)], false);
            lengths.push(last_file().len());
            log.close().unwrap();
            let closed = last_file();
            assert!(!lengths.contains(&closed.len()));
            lengths.push(closed.len());
            assert_eq!(
                closed[closed.len() - 24..].starts_with(b"testsalt"),
                !is_nearly_full
            );
        }
    }
}
