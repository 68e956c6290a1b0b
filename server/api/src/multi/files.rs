//! `DIR/multi`: a state file (a snapshot) and the logs of later changes.
//!
//! ```text
//! N.state   the state before N.wal; only the newest state file is loaded
//! N.wal     changes since then, one record for each group that was synced together
//! ```
//!
//! A state file is renamed once it is complete. Only then are older files deleted.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use conclave_base::platform::files::{self, FileExt as _};
use conclave_core::storage::{copy_with_holes, cut_marker, torn_tail};

use super::recent::ViewWriter;
use super::record::{Decoded, damaged, decode, encode, named};
use super::state::{MultiChange, MultiState};
use super::state_file;

/// Name of the folder in a data directory.
pub const FOLDER: &str = "multi";
/// A new state file is written once the log is larger than both this and the last state file.
const LOG_BYTES: u64 = 16 << 20;

const LOG: &str = "wal";
const STATE: &str = "state";
const UNFINISHED: &str = "tmp";

/// The open log.
#[derive(Debug)]
pub(super) struct Files {
    directory: PathBuf,
    log: File,
    number: u64,
    /// Log bytes written since the last state file.
    log_bytes: u64,
    state_bytes: u64,
}

impl Files {
    /// Loads the files into `keeper`, which must be empty; `None` if the directory does not exist.
    ///
    /// # Errors
    ///
    /// A file is damaged or cannot be read. The error names the file.
    pub(super) fn load(directory: &Path, keeper: &mut ViewWriter) -> io::Result<Option<Self>> {
        if !directory.exists() {
            return Ok(None);
        }
        if let Some(hole) = torn_tail::find(directory)? {
            hole.cut_off()?;
        }
        let unfinished = numbers(directory, UNFINISHED)?;
        files::discard(unfinished.iter().map(|it| file(directory, *it, UNFINISHED)));
        let (logs, states) = (numbers(directory, LOG)?, numbers(directory, STATE)?);
        let first = states.last().copied();
        let (state, state_bytes) = match first {
            None => (MultiState::default(), 0),
            Some(number) => state_file::read(&file(directory, number, STATE))?,
        };
        keeper.view.state = state;
        let logs: Vec<_> = logs.into_iter().filter(|log| Some(*log) >= first).collect();
        let mut expected = first.unwrap_or(1);
        let mut log_bytes = 0;
        for (at, number) in logs.iter().enumerate() {
            if *number != expected {
                let missing = file(directory, expected, LOG);
                return Err(damaged(&missing, "it is missing"));
            }
            expected += 1;
            let is_last = logs[at + 1..]
                .iter()
                .all(|later| is_empty(&file(directory, *later, LOG)));
            log_bytes += replay(&file(directory, *number, LOG), is_last, keeper)?;
        }
        // `begin_log` syncs the deletions.
        for marker in cut_marker::all_in(directory)? {
            files::retry(|| fs::remove_file(&marker)).map_err(|error| named(&marker, &error))?;
        }
        let number = logs.last().copied().unwrap_or(expected);
        let path = file(directory, number, LOG);
        let log = begin_log(directory, number)?;
        // A killed process may have left unsynced records, which this node is about to serve. Older
        // logs were synced before the next one began.
        log.sync_data().map_err(|error| named(&path, &error))?;
        if let Some(parent) = directory.parent() {
            sync_directory(parent)?;
        }
        let files = Self {
            directory: directory.to_owned(),
            log,
            number,
            log_bytes,
            state_bytes,
        };
        Ok(Some(files))
    }

    /// Makes the directory and an empty log.
    pub(super) fn create(directory: &Path) -> io::Result<Self> {
        fs::create_dir_all(directory).map_err(|error| named(directory, &error))?;
        if let Some(parent) = directory.parent() {
            sync_directory(parent)?;
        }
        Ok(Self {
            directory: directory.to_owned(),
            log: begin_log(directory, 1)?,
            number: 1,
            log_bytes: 0,
            state_bytes: 0,
        })
    }

    /// Makes changes durable, as one record. After an error for which [`is_disk_full`] holds, the
    /// log is unchanged.
    pub(super) fn append(&mut self, changes: &[Arc<MultiChange>]) -> io::Result<()> {
        let record = encode(&changes)?;
        let length = self.log.metadata()?.len();
        let written = self.log.write_all_at(&record, length);
        let undone = match written {
            Ok(()) => Ok(()),
            Err(_) => self.log.set_len(length),
        };
        // The file's content is unknown after a failed sync, so such an error never counts as a
        // full disk.
        let synced = undone.and_then(|()| self.log.sync_data());
        let result = synced.map_err(io::Error::other).and(written);
        result.map_err(|error| named(&file(&self.directory, self.number, LOG), &error))?;
        self.log_bytes += record.len() as u64;
        Ok(())
    }

    /// Returns whether the log is long enough for a new state file.
    pub(super) const fn is_long(&self) -> bool {
        self.log_bytes > LOG_BYTES && self.log_bytes > self.state_bytes
    }

    /// Returns whether the files have only the present values, all in the newest state file.
    pub(super) fn is_compact(&self) -> bool {
        self.log_bytes == 0 && has_none_before(&self.directory, self.number)
    }

    /// Starts the next log, and returns the state file that must cover all earlier logs.
    pub(super) fn next_log(&mut self) -> io::Result<StateFile> {
        let number = self.number + 1;
        self.log = begin_log(&self.directory, number)?;
        self.number = number;
        self.log_bytes = 0;
        Ok(StateFile {
            directory: self.directory.clone(),
            number,
        })
    }

    pub(super) const fn note_state(&mut self, bytes: u64) {
        self.state_bytes = bytes;
    }
}

/// A state file that is to be written.
#[derive(Debug)]
pub(super) struct StateFile {
    directory: PathBuf,
    number: u64,
}

impl StateFile {
    /// Writes `state`, which must be the state at the start of log `number`, and deletes older
    /// files. Returns the new file's size. Blocks.
    pub(super) fn write(&self, state: &MultiState) -> io::Result<u64> {
        let path = file(&self.directory, self.number, STATE);
        let unfinished = path.with_extension(UNFINISHED);
        let written = File::create(&unfinished).and_then(|file| {
            let bytes = state_file::write(&file, state)?;
            files::rename(&unfinished, &path)?;
            sync_directory(&self.directory)?;
            Ok(bytes)
        });
        if written.is_err() {
            drop(fs::remove_file(&unfinished));
        }
        let bytes = written.map_err(|error| named(&path, &error))?;
        for kind in [LOG, STATE] {
            let all = numbers(&self.directory, kind)?;
            files::discard(
                all.range(..self.number)
                    .map(|it| file(&self.directory, *it, kind)),
            );
        }
        Ok(bytes)
    }

    /// Returns whether all older files are gone. [`Self::write`] only warns if one stays.
    pub(super) fn is_oldest(&self) -> bool {
        has_none_before(&self.directory, self.number)
    }
}

fn has_none_before(directory: &Path, number: u64) -> bool {
    let has_none = |kind| numbers(directory, kind).is_ok_and(|it| it.range(..number).count() == 0);
    has_none(LOG) && has_none(STATE)
}

/// Copies a stopped node's folder to `to` and returns the state in it. The original stays
/// unchanged: only the copy loses an unfinished last record.
///
/// # Errors
///
/// A file is damaged or cannot be copied. A damaged file is reported with its original path.
pub fn copy_folder(from: &Path, to: &Path) -> io::Result<MultiState> {
    if !from.try_exists()? {
        return Ok(MultiState::default());
    }
    fs::create_dir(to)?;
    for kind in [STATE, LOG] {
        for number in numbers(from, kind)? {
            copy_with_holes(&file(from, number, kind), &file(to, number, kind))?;
        }
    }
    cut_marker::copy_all(from, to)?;
    let mut keeper = ViewWriter::keeping(0);
    let loaded = Files::load(to, &mut keeper);
    sync_directory(to)?;
    loaded.map_err(|error| {
        let (copy, original) = (to.to_string_lossy(), from.to_string_lossy());
        io::Error::new(error.kind(), error.to_string().replace(&*copy, &original))
    })?;
    Ok(keeper.view.state)
}

/// Creates a node's folder from a synced state file, which is moved into it.
///
/// # Errors
///
/// The folder exists, or the disk fails.
pub fn restore_folder(state: &Path, directory: &Path) -> io::Result<()> {
    fs::create_dir(directory)?;
    files::rename(state, file(directory, 1, STATE))?;
    begin_log(directory, 1).map(drop)
}

pub(super) fn is_disk_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

fn file(directory: &Path, number: u64, kind: &str) -> PathBuf {
    directory.join(format!("{number:020}.{kind}"))
}

fn is_empty(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|found| found.len() == 0)
}

/// Returns the numbers of the files of a kind, in order.
fn numbers(directory: &Path, kind: &str) -> io::Result<BTreeSet<u64>> {
    let mut numbers = BTreeSet::new();
    for entry in fs::read_dir(directory).map_err(|error| named(directory, &error))? {
        let path = entry?.path();
        let number = path
            .file_stem()
            .and_then(|stem| stem.to_str()?.parse().ok());
        if path.extension().is_some_and(|extension| extension == kind) {
            numbers.extend::<Option<u64>>(number);
        }
    }
    Ok(numbers)
}

fn begin_log(directory: &Path, number: u64) -> io::Result<File> {
    let path = file(directory, number, LOG);
    let log = files::retry(|| {
        File::options()
            .create(true)
            .write(true)
            .truncate(false)
            .open(&path)
    });
    let log = log.map_err(|error| named(&path, &error))?;
    sync_directory(directory)?;
    Ok(log)
}

fn sync_directory(directory: &Path) -> io::Result<()> {
    files::sync_directory(directory).map_err(|error| named(directory, &error))
}

/// Replays a log and returns its length. An incomplete record at the end of the last log was never
/// acknowledged, and is truncated.
fn replay(path: &Path, is_last: bool, keeper: &mut ViewWriter) -> io::Result<u64> {
    let bytes = fs::read(path).map_err(|error| named(path, &error))?;
    let is_being_cut = |at: usize| is_last && cut_marker::path_of(path, at as u64).exists();
    let mut at = 0;
    while at < bytes.len() {
        // A power cut can keep a file's new length without the bytes that were added to its last
        // block. They read as zeros, not as a hole. A file's first record has no such block.
        let decoded = if at > 0 && bytes[at..].iter().all(|byte| *byte == 0) {
            Ok(Decoded::CutOff)
        } else {
            decode::<Vec<Arc<MultiChange>>>(&bytes[at..])
        };
        match decoded {
            Ok(Decoded::Record(changes, length)) => {
                for change in &changes {
                    keeper
                        .take(change)
                        .map_err(|gap| damaged(path, &gap.to_string()))?;
                }
                at += length;
            }
            Ok(Decoded::CutOff) if is_last => break,
            Err(_) if is_being_cut(at) => break,
            Ok(Decoded::CutOff) => return Err(damaged(path, "its last record is incomplete")),
            Err(why) => return Err(damaged(path, &format!("at byte {at}, {why}"))),
        }
    }
    if at < bytes.len() || is_being_cut(at) {
        cut_end(path, &bytes[..at]).map_err(|error| named(path, &error))?;
    }
    Ok(at as u64)
}

/// Shortens a log to `kept` durably. A copy replaces the log, because a power cut during a cut in
/// place can leave zeros within the old length, which look like damage.
fn cut_end(path: &Path, kept: &[u8]) -> io::Result<()> {
    tracing::warn!(
        "`{}` ends in an incomplete record, which was never acknowledged and is cut off",
        path.display()
    );
    let copy = path.with_extension(UNFINISHED);
    let replaced = File::create(&copy)
        .and_then(|file| file.write_all_at(kept, 0).and_then(|()| file.sync_data()))
        .and_then(|()| files::rename(&copy, path));
    let Err(error) = replaced else {
        return path.parent().map_or(Ok(()), sync_directory);
    };
    tracing::warn!(
        "cannot copy `{}`, so its end is cut off in place: {error}",
        path.display()
    );
    files::discard([copy]);
    let log = File::options().write(true).open(path)?;
    // A killed process may have left the records before the cut unsynced.
    log.sync_data()?;
    log.set_len(kept.len() as u64)?;
    log.sync_all()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use conclave_state::{TextKey, shared};
    use tempfile::TempDir;

    use super::*;
    use crate::multi::state::{ChangeId, Content, MultiWrite};

    /// Writes `values` values, one per record, and returns the resulting state.
    fn fill(directory: &Path, run: u64, values: u64) -> (Files, ViewWriter) {
        let mut keeper = ViewWriter::default();
        let files = Files::load(directory, &mut keeper).unwrap();
        let mut files = files.unwrap_or_else(|| Files::create(directory).unwrap());
        for n in 1..=values {
            let request = MultiWrite {
                key: TextKey::try_from(format!("key{}", n % 3).as_str()).unwrap(),
                context: (n % 2 == 0).then(Vec::new),
                content: Some(Content {
                    bytes: Bytes::from(n.to_string()),
                    content_type: shared("text/plain"),
                }),
            };
            let state = &keeper.view.state;
            let change = Arc::new(state.change(ChangeId { run, n }, request, n).unwrap());
            keeper.take(&change).unwrap();
            files.append(&[change]).unwrap();
        }
        (files, keeper)
    }

    #[test]
    fn an_interrupted_cut_is_finished() {
        for rest in [vec![], [[0; 100], [7; 100]].concat()] {
            let directory = TempDir::new().unwrap();
            let (files, _) = fill(directory.path(), 1, 3);
            let (path, end) = (file(directory.path(), 1, LOG), files.log_bytes);
            files.log.write_all_at(&rest, end).unwrap();
            File::create(cut_marker::path_of(&path, end - 1)).unwrap();
            assert_eq!(load(directory.path()).is_ok(), rest.is_empty());

            File::create(cut_marker::path_of(&path, end)).unwrap();
            copy_folder(directory.path(), &directory.path().join("copy")).unwrap();
            load(directory.path()).unwrap();
            assert_eq!(fs::metadata(path).unwrap().len(), end);
            assert!(cut_marker::all_in(directory.path()).unwrap().is_empty());
        }
    }

    #[test]
    fn a_torn_log_is_cut_in_place_only_if_it_cannot_be_copied() {
        for (can_copy, original) in [(true, "whole, torn"), (false, "whole")] {
            let folder = TempDir::new().unwrap();
            let (path, link) = (file(folder.path(), 1, LOG), folder.path().join("link"));
            fs::write(&path, "whole, torn").unwrap();
            fs::hard_link(&path, &link).unwrap();
            if !can_copy {
                fs::create_dir(path.with_extension(UNFINISHED)).unwrap();
            }
            cut_end(&path, b"whole").unwrap();
            assert_eq!(fs::read_to_string(path).unwrap(), "whole");
            assert_eq!(fs::read_to_string(link).unwrap(), original);
            assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 2);
        }
    }

    fn load(directory: &Path) -> io::Result<MultiState> {
        let mut keeper = ViewWriter::default();
        Files::load(directory, &mut keeper)?;
        Ok(keeper.view.state)
    }

    fn assert_same(one: &MultiState, other: &MultiState) {
        assert_eq!(one.frame(), other.frame());
        assert_eq!(one.hash(), other.hash());
        assert_eq!(one.bytes(), other.bytes());
    }

    #[test]
    fn what_was_written_is_read_with_and_without_a_state_file() {
        let folder = TempDir::new().unwrap();
        let directory = folder.path().join("multi");
        assert_eq!(load(&directory).unwrap().keys(), 0);
        assert!(!directory.exists(), "made with the first change");
        let (mut files, keeper) = fill(&directory, 7, 5);
        assert_same(&load(&directory).unwrap(), &keeper.view.state);
        let bytes = files.next_log().unwrap().write(&keeper.view.state).unwrap();
        files.note_state(bytes);
        let (_, keeper) = fill(&directory, 8, 4);
        assert_same(&load(&directory).unwrap(), &keeper.view.state);
        assert_eq!(numbers(&directory, LOG).unwrap(), BTreeSet::from([2]));
        assert_eq!(numbers(&directory, STATE).unwrap(), BTreeSet::from([2]));
    }

    #[test]
    fn a_state_file_that_was_not_finished_changes_nothing() {
        let folder = TempDir::new().unwrap();
        let (mut files, keeper) = fill(folder.path(), 7, 5);
        drop(files.next_log().unwrap());
        fs::write(folder.path().join("00000000000000000002.tmp"), b"part").unwrap();
        assert_same(&load(folder.path()).unwrap(), &keeper.view.state);
        assert!(numbers(folder.path(), UNFINISHED).unwrap().is_empty());
    }

    #[test]
    fn only_the_end_of_the_last_log_may_be_cut_off() {
        let folder = TempDir::new().unwrap();
        drop(fill(folder.path(), 7, 5));
        let log = file(folder.path(), 1, LOG);
        let whole = fs::read(&log).unwrap();
        for length in (0..whole.len()).step_by(7) {
            fs::write(&log, &whole[..length]).unwrap();
            let state = load(folder.path()).unwrap();
            assert!(state.last(7) <= 5);
            assert!(fs::metadata(&log).unwrap().len() <= length as u64);
        }
        for at in 0..whole.len() {
            let mut damaged = whole.clone();
            damaged[at] ^= 1;
            fs::write(&log, damaged).unwrap();
            let error = load(folder.path()).map(|state| state.last(7)).unwrap_err();
            assert!(error.to_string().contains("1.wal` is damaged"), "{error}");
        }
    }

    #[test]
    fn zeros_that_a_power_cut_left_after_the_last_record_are_cut_off() {
        let folder = TempDir::new().unwrap();
        let (_, keeper) = fill(folder.path(), 7, 5);
        let log = file(folder.path(), 1, LOG);
        let whole = fs::read(&log).unwrap();
        for zeros in [1, 12, 68, 4_000] {
            fs::write(&log, [whole.clone(), vec![0; zeros]].concat()).unwrap();
            assert_same(&load(folder.path()).unwrap(), &keeper.view.state);
            assert_eq!(fs::read(&log).unwrap(), whole);
        }
    }

    #[test]
    fn zeros_elsewhere_are_damage() {
        let folder = TempDir::new().unwrap();
        let (mut files, _) = fill(folder.path(), 7, 5);
        let log = file(folder.path(), 1, LOG);
        let (whole, zeros) = (fs::read(&log).unwrap(), [0; 68]);
        let assert_refused = |parts: &[&[u8]]| {
            fs::write(&log, parts.concat()).unwrap();
            let error = load(folder.path()).map(|state| state.last(7)).unwrap_err();
            assert!(error.to_string().contains("1.wal` is damaged"), "{error}");
            assert_eq!(fs::read(&log).unwrap(), parts.concat());
        };
        assert_refused(&[&zeros]);
        assert_refused(&[&whole, &zeros, &whole]);
        assert_refused(&[&whole[..whole.len() - 3], &zeros]);

        fs::write(&log, &whole).unwrap();
        drop(files.next_log().unwrap());
        drop(fill(folder.path(), 8, 1));
        assert_refused(&[&whole, &zeros]);
    }

    #[test]
    fn a_missing_log_is_named() {
        let folder = TempDir::new().unwrap();
        let (mut files, _) = fill(folder.path(), 7, 2);
        drop(files.next_log().unwrap());
        fs::remove_file(file(folder.path(), 1, LOG)).unwrap();
        let error = load(folder.path()).map(|state| state.last(7)).unwrap_err();
        assert!(
            error.to_string().contains("00000000000000000001.wal"),
            "{error}"
        );
    }

    /// Pins the record format, which every later release must be able to read.
    #[test]
    fn a_record_has_these_bytes() {
        let change = MultiChange {
            name: ChangeId { run: 300, n: 1 },
            key: TextKey::try_from("a").unwrap(),
            replaces: vec![ChangeId { run: 2, n: 5 }],
            content: Some(Content {
                bytes: Bytes::from("v"),
                content_type: shared("t"),
            }),
            written_ms: 9,
        };
        let body = b"\x01\x01\xac\x02\x01\x01a\x01\x02\x05\x01\x01v\x01t\x09";
        let record = encode(&vec![&change]).unwrap();
        assert_eq!(record[..4], (body.len() as u32).to_le_bytes());
        assert_eq!(record[4..8], crc32fast::hash(&record[..4]).to_le_bytes());
        assert_eq!(record[8..12], crc32fast::hash(body).to_le_bytes());
        assert_eq!(record[12..], body[..], "{:?}", &record[12..]);
    }
}
