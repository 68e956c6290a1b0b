//! Detects a second writer of this node's backups, such as a clone of its machine. Nothing here blocks.
//!
//! Backups that are there at the first listing, or are dated before this process, count as this node's.
//! Each other name must be one that this process has written. Else it is recorded by a *mark*: a small file, named
//! after the last backup at that time. So restarts, the other writer and `restore` see it too.
//!
//! A mark is in force until enough backups have followed it. Until then nothing may be deleted,
//! because the only backups of the true node may be among the oldest.

use std::collections::BTreeMap;
use std::mem;

use super::destination::BackupFile;
use super::names::BackupStamp;
use crate::config::BackupRetention;

/// The content of a mark. Only its name is ever read.
pub(super) const MARK_TEXT: &str = "Two nodes have written backups with the same name and cluster id. \
    While this file exists, `conclave restore` takes no backup of this prefix by itself.\n";
/// Two writers with one interval may swap their order, so one of them writes twice in a row.
const MIN_QUIET_BACKUPS: u16 = 2;
/// Backups that are remembered although they are not listed. They may return, as a volume does.
const MAX_UNLISTED_BACKUPS: usize = 20_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum BackupWriter {
    /// It was there at the first listing, or is dated before this process.
    Earlier,
    /// With the size, if the backup was stored.
    ThisProcess(Option<u64>),
    Other,
}

/// Who has written which backup, as of the last listing.
#[derive(Debug, Default)]
pub(super) struct BackupWriters {
    /// The start of this process by the wall clock, in whole seconds as in names.
    started_ms: u64,
    has_listed: bool,
    by_stamp: BTreeMap<BackupStamp, BackupWriter>,
    /// The marks of the destination, and `unlisted_mark`. The oldest is first.
    marks: Vec<BackupStamp>,
    /// A mark that must be written until a listing shows it.
    unlisted_mark: Option<BackupStamp>,
    /// The highest number of a backup or a mark.
    last_number: u64,
}

impl BackupWriters {
    pub(super) fn starting_at(wall_ms: u64) -> Self {
        Self {
            started_ms: wall_ms - wall_ms % 1_000,
            ..Self::default()
        }
    }

    /// Call it before the backup is stored, because a failed upload may still create it.
    pub(super) fn record_own(&mut self, stamp: BackupStamp, bytes: Option<u64>) {
        let writer = BackupWriter::ThisProcess(bytes);
        self.by_stamp.insert(stamp.as_in_name(), writer);
    }

    /// Takes in a listing with the oldest backup first. Returns a mark that must be written.
    pub(super) fn record_listing(
        &mut self,
        files: &[BackupFile],
        marks: Vec<BackupStamp>,
    ) -> Option<BackupStamp> {
        let is_first = !mem::replace(&mut self.has_listed, true);
        let last = files.last().map(|file| file.stamp);
        for file in files {
            // An earlier backup can appear late: its upload was completing, or its volume was missing.
            let is_earlier = is_first || file.stamp.wall_ms < self.started_ms;
            let is_of_other = match self.by_stamp.get(&file.stamp) {
                None => !is_earlier,
                // Two writers that begin in the same second choose the same name.
                Some(BackupWriter::ThisProcess(Some(bytes))) => *bytes != file.bytes,
                Some(_) => false,
            };
            if is_of_other {
                self.by_stamp.insert(file.stamp, BackupWriter::Other);
                self.unlisted_mark = last;
            } else {
                self.by_stamp
                    .entry(file.stamp)
                    .or_insert(BackupWriter::Earlier);
            }
        }
        if self.by_stamp.len() > files.len() + MAX_UNLISTED_BACKUPS {
            self.by_stamp
                .retain(|stamp, _| files.binary_search_by_key(stamp, |it| it.stamp).is_ok());
        }

        self.unlisted_mark = self.unlisted_mark.filter(|mark| !marks.contains(mark));
        self.marks = marks;
        self.marks.extend(self.unlisted_mark);
        self.marks.sort_unstable();
        let highest = last.max(self.marks.last().copied());
        self.last_number = highest.map_or(0, |stamp| stamp.number);
        self.unlisted_mark
    }

    pub(super) const fn next_number(&self) -> u64 {
        self.last_number.saturating_add(1)
    }

    /// Returns the newest mark, while it forbids deletions.
    pub(super) fn mark_in_force(&self, keep: BackupRetention) -> Option<BackupStamp> {
        let mark = *self.marks.last()?;
        // Such a node deletes no mark either, so `restore` would refuse without a warning.
        let BackupRetention::Newest(keep) = keep else {
            return Some(mark);
        };
        // The first backup after a mark does not count: its attempt has found the second writer.
        let quiet_backups = (self.last_number - mark.number).saturating_sub(1);
        (quiet_backups < u64::from(keep.max(MIN_QUIET_BACKUPS))).then_some(mark)
    }

    /// Returns true if a listed backup may count as one with this node's data.
    pub(super) fn is_own(&self, stamp: BackupStamp) -> bool {
        match self.by_stamp.get(&stamp) {
            // Otherwise each start would make a backup, and a few restarts would end a mark.
            Some(BackupWriter::ThisProcess(_) | BackupWriter::Earlier) => true,
            Some(BackupWriter::Other) | None => false,
        }
    }

    /// Returns the marks, the oldest first, and forgets them until the next listing.
    pub(super) fn take_marks(&mut self) -> Vec<BackupStamp> {
        self.unlisted_mark = None;
        mem::take(&mut self.marks)
    }
}
