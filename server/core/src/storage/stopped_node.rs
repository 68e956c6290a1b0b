//! Reads a stopped node's data without changing it. Of damaged files, it takes what is readable.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;

use conclave_base::util::floor_file;
use futures::stream;
use openraft::RaftLogReader;
use openraft::storage::RaftStateMachine;

use super::damage::is_damage;
use super::log::{Wal, cut_at_damage};
use super::{
    DataDirectory, FullState, Identity, LogPosition, LogStore, LowerBound, Snapshots, StateMachine,
    codec, cut_marker,
};
use crate::events::Events;
use crate::metrics::Metrics;
use crate::raft::LogId;

/// The log positions found in a data directory.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LogEnd {
    /// Last log index that the snapshot covers; 0 without a snapshot.
    pub snapshot: u64,
    /// The stored commit index, which may lag behind the real one.
    pub committed: u64,
    /// Highest term in which the node has voted.
    pub voted: u64,
}

/// The contents of a stopped node's data directory.
#[derive(Debug)]
pub struct StoppedNode {
    /// The snapshot, with all readable log entries after it, committed or not.
    pub state: FullState,
    pub end: LogEnd,
    /// One message for each damaged part, with its path.
    pub damage: Vec<String>,
    /// What the state lacks, by the node's lower bound.
    pub missing: Option<String>,
}

impl StoppedNode {
    /// Log files are copied to the empty directory `scratch`, because opening a log may change it.
    ///
    /// # Errors
    ///
    /// The directory holds no readable data, or the disk fails.
    pub async fn read(
        directory: &DataDirectory,
        identity: Option<&Identity>,
        scratch: &Path,
    ) -> io::Result<Self> {
        let path = directory.path();
        let events = Events::default();
        events.set_trimmed(floor_file::read(&path.join("history")).unwrap_or(0));
        let mut reader = StoppedReader {
            machine: StateMachine::new(Snapshots::in_memory(), events),
            end: LogEnd::default(),
            damage: Vec::new(),
        };
        // Without its snapshot, a log that was never purged still has everything.
        let loaded = reader.load_snapshot(&path.join("snapshots"));
        loaded.or_else(|error| reader.note_damage(error))?;
        let replayed = reader.replay(&path.join("raft"), scratch).await;
        replayed.or_else(|error| reader.note_damage(error))?;
        let StoppedReader {
            machine,
            mut end,
            mut damage,
        } = reader;
        let Some(state) = FullState::of_machine(&machine) else {
            return Err(codec::invalid(if damage.is_empty() {
                format!(
                    "`{}` contains no snapshot and no log entries",
                    path.display()
                )
            } else {
                format!("{}; no state can be read", damage.join("; "))
            }));
        };
        let bound = identity.map_or_else(|| LowerBound::read(path), |it| LowerBound::of(path, it));
        if bound.as_ref().is_some_and(|it| it.diverged_at.is_some()) {
            damage.push(format!(
                "the node of `{}` has diverged: its data differed from the majority's",
                path.display()
            ));
        }
        let bound = bound.map(|bound| bound.position).unwrap_or_default();
        let last = state.figures().last;
        let missing = bound.shortfall(
            end.voted,
            Some(LogId::new_term_index(last.term, last.index)),
        );
        end.voted = end.voted.max(bound.term);
        Ok(Self {
            state,
            end,
            damage,
            missing,
        })
    }
}

struct StoppedReader {
    machine: StateMachine,
    end: LogEnd,
    damage: Vec<String>,
}

impl StoppedReader {
    /// Records damage, and returns any other error.
    fn note_damage(&mut self, error: io::Error) -> io::Result<()> {
        if !is_damage(&error) {
            return Err(error);
        }
        self.damage.push(error.to_string());
        Ok(())
    }

    fn load_snapshot(&mut self, folder: &Path) -> io::Result<()> {
        if folder.is_dir()
            && let Some((_, file)) = Snapshots::read_only(folder).current()?
        {
            let (meta, contents) = file.read()?;
            self.end.snapshot = LogPosition::of(meta.last_log_id).index;
            self.machine.load(meta, contents);
        }
        Ok(())
    }

    /// Applies every log entry after the snapshot.
    async fn replay(&mut self, files: &Path, scratch: &Path) -> io::Result<()> {
        if !files.is_dir() {
            return Ok(());
        }
        let with_original_path = |error: io::Error| {
            let [copy, original] = [scratch, files].map(|it| it.display().to_string());
            codec::reworded(&error, error.to_string().replace(&copy, &original))
        };
        copy_log(files, scratch)?;
        let (applied, _) = self.machine.applied_state().await?;
        let from = applied.map_or(0, |id| id.index() + 1);
        let wal = Wal::open(scratch, Metrics::default()).or_else(|error| {
            self.note_damage(with_original_path(error))?;
            cut_at_damage(scratch, from)?;
            Wal::open(scratch, Metrics::default())
        })?;
        let mut log = LogStore::Durable(wal);
        self.end.committed = LogPosition::of(log.bounds().committed).index;
        self.end.voted = log.term();
        let applied = self.apply(&mut log, from, files).await;
        log.close().await;
        applied.map_err(with_original_path)
    }

    async fn apply(&mut self, log: &mut LogStore, mut at: u64, files: &Path) -> io::Result<()> {
        let first = log.bounds().first();
        if at < first {
            return Err(codec::invalid(format!(
                "`{}` begins with entry {first}, and no snapshot covers the earlier entries",
                files.display()
            )));
        }
        let next = log.next_index();
        while at < next {
            let entries = log.limited_get_log_entries(at, next).await?;
            let Some(last) = entries.last() else {
                return Err(codec::invalid(format!(
                    "`{}` has no entry {at}",
                    files.display()
                )));
            };
            at = last.log_id.index() + 1;
            let entries = entries.into_iter().map(|entry| Ok((entry, None)));
            self.machine.apply(stream::iter(entries)).await?;
        }
        Ok(())
    }
}

/// Copies log files, preserving holes: a hole left by a power cut marks the end of the log.
fn copy_log(from: &Path, to: &Path) -> io::Result<()> {
    for entry in fs::read_dir(from)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "wal")
            && let Some(name) = path.file_name()
        {
            copy_with_holes(&path, &to.join(name))?;
        }
    }
    cut_marker::copy_all(from, to)
}

/// Copies a file with its holes, and syncs the copy.
pub fn copy_with_holes(from: &Path, to: &Path) -> io::Result<()> {
    let mut input = File::open(from)?;
    let length = input.metadata()?.len();
    let written = conclave_base::platform::written_ranges(&input)?;
    let mut output = File::create_new(to)?;
    for std::ops::Range { start, end } in written {
        input.seek(SeekFrom::Start(start))?;
        output.seek(SeekFrom::Start(start))?;
        io::copy(&mut Read::by_ref(&mut input).take(end - start), &mut output)?;
    }
    output.set_len(length)?;
    output.sync_all()
}
