//! The kept changes: a key's last overwrite or delete outlasts its page, so that it can still be undone.
//!
//! Trimming shows every change to this module, in order, before the floor passes it. Each supersedes its
//! key's kept change. So **a kept change is its key's last one at or below the floor**. Whenever a change
//! passes unseen, all kept changes are removed, because an undo could otherwise restore a wrong value.
//!
//! The journal records the last revision that it has seen. At startup, it is removed if the oldest page
//! begins later than that. So trimming syncs the journal before it deletes a page or its index entry.

mod journal;
mod table;

use std::io;
use std::sync::Arc;

use conclave_state::{ChangeSet, Expiry, Key, Record};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::PULL_BYTES;
use super::query::Version;
use super::segments::{SegmentOffset, Segments};
use super::stored::{StoredChange, StoredSet, encoded_bytes};
use crate::events::ChangeKind;
use journal::{KeptAction, KeptJournal};
use table::{KeptAdmission, KeptEntry, KeptTable};

/// A key's change, with the record that it replaced.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct KeptChange {
    key: Key,
    /// Without the new record, which the state or the key's next change has.
    pub(super) version: Version,
    pub(super) previous: Arc<Record>,
}

impl KeptChange {
    fn entry(&self, (position, bytes): (SegmentOffset, u64)) -> KeptEntry {
        KeptEntry {
            folder: folder_hash(&self.key),
            revision: self.version.revision,
            wall_ms: self.version.wall_time_ms,
            position,
            bytes,
        }
    }
}

/// The keys outside all folders count as one folder.
fn folder_hash(key: &Key) -> u64 {
    xxh3_64(key.top_folder().unwrap_or_default().as_bytes())
}

/// The limits of one step of trimming, in bytes.
#[derive(Debug, Clone, Copy)]
pub(super) struct KeptRoom {
    /// For all kept changes.
    pub(super) bytes: u64,
    /// What the disk can still take in this step.
    pub(super) writable: u64,
}

impl KeptRoom {
    pub(super) const NONE: Self = Self {
        bytes: 0,
        writable: 0,
    };

    /// Returns false if writing these bytes would not leave `spared` more.
    const fn can_write(&self, bytes: u64, spared: u64) -> bool {
        bytes + spared <= self.writable
    }
}

#[derive(Debug)]
pub(super) struct KeptChanges {
    journal: KeptJournal,
    table: KeptTable,
    /// The `upto` of the journal's last frame, and that of its last sync.
    written: u64,
    synced: u64,
    /// No kept change is older.
    oldest_wall_ms: u64,
    /// Changes were kept or removed since the last compaction.
    has_changed: bool,
}

/// Life cycle.
impl KeptChanges {
    pub(super) fn new(segments: Segments) -> Self {
        Self {
            journal: KeptJournal::new(segments),
            table: KeptTable::default(),
            written: 0,
            synced: 0,
            oldest_wall_ms: 0,
            // The limits may have changed since the last run.
            has_changed: true,
        }
    }

    /// Loads the journal of a history whose pages begin after `floor`. Removes it if it has not seen all
    /// that precedes them, or has seen more than revision `valid_upto`.
    pub(super) fn load(&mut self, floor: u64, valid_upto: u64) -> io::Result<()> {
        let table = &mut self.table;
        self.journal.replay(|action, place, follows_gap| {
            if follows_gap {
                *table = KeptTable::default();
            }
            match action {
                KeptAction::Advance => {}
                KeptAction::Remove(key) => drop(table.remove(key)),
                KeptAction::Keep(change) => table.insert(xxh3_64(&change.key), change.entry(place)),
            }
        })?;
        (self.written, self.synced) = (self.upto(), floor);
        if self.table.is_empty() || !(floor..=valid_upto).contains(&self.upto()) {
            self.start_over(floor)?;
            self.journal.segments.sync_deletions()?;
        }
        Ok(())
    }

    /// Returns the revision up to which every change was seen.
    pub(super) const fn upto(&self) -> u64 {
        self.journal.coverage.upto
    }

    /// Returns the revision up to which no start needs to see the changes again.
    pub(super) const fn synced(&self) -> u64 {
        self.synced
    }

    /// Returns the size of the files, in bytes.
    pub(super) fn size(&self) -> u64 {
        self.journal.segments.size()
    }

    /// Removes all kept changes, and keeps none up to a revision.
    pub(super) fn clear(&mut self, upto: u64) -> io::Result<()> {
        self.start_over(upto.max(self.upto()))
    }

    fn start_over(&mut self, upto: u64) -> io::Result<()> {
        self.table = KeptTable::default();
        (self.written, self.synced) = (upto, upto);
        self.journal.clear(upto)
    }

    /// Clears durably, unless that has happened since the revision `erased`.
    pub(super) fn erase(&mut self, erased: u64) -> io::Result<()> {
        if self.journal.coverage.since < erased {
            self.clear(erased)?;
        }
        self.journal.segments.sync_deletions()
    }

    /// Runs a step. If that fails, as on a full disk or at a damaged page, all kept changes up to a
    /// revision are removed, and the history goes on.
    pub(super) fn attempt(
        &mut self,
        upto: u64,
        step: impl FnOnce(&mut Self) -> io::Result<()>,
    ) -> io::Result<()> {
        step(self)
            .and_then(|()| self.journal.flush())
            .or_else(|error| {
                tracing::warn!(
                    "changes before the start of the history can no longer be undone: {error}"
                );
                self.clear(upto)
            })
    }

    pub(super) fn sync(&mut self) -> io::Result<()> {
        if self.synced < self.upto() {
            self.note_progress()?;
            self.journal.segments.sync()?;
            self.synced = self.upto();
        }
        Ok(())
    }

    fn note_progress(&mut self) -> io::Result<()> {
        if self.written < self.upto() {
            self.journal.append(KeptAction::Advance)?;
            self.written = self.upto();
        }
        self.journal.flush()
    }

    /// Returns a key's kept change, if the changes were seen up to `floor`.
    pub(super) fn get(&self, key: &[u8], floor: u64) -> io::Result<Option<KeptChange>> {
        let entry = self
            .table
            .get(xxh3_64(key))
            .filter(|_| self.upto() >= floor);
        let change = entry.map(|it| self.journal.read(it.position, it.bytes));
        Ok(change.transpose()?.filter(|it| *it.key == *key))
    }
}

/// For trimming.
impl KeptChanges {
    /// Sees the next set, whose references are in `pages`. `may_be_last` tells whether to keep a change
    /// of a key, given its revision and whether it is a put.
    pub(super) fn see(
        &mut self,
        set: StoredSet,
        pages: &Segments,
        room: &mut KeptRoom,
        may_be_last: impl Fn(&Key, u64, bool) -> bool,
    ) -> io::Result<()> {
        let revision = set.head.revision;
        for change in set.changes {
            let Some(key) = change.key() else { continue };
            self.remove(xxh3_64(key))?;
            let is_put = change.kind() == ChangeKind::Put;
            // A change that would be refused is not read.
            if let Some((_, bytes)) = change.replaces().filter(|(it, _)| *it < revision)
                && may_be_last(key, revision, is_put)
                && self
                    .table
                    .admit((folder_hash(key), revision), bytes as u64, room.bytes)
                    != KeptAdmission::Refused
                && let Some(change) = permanent(&set.head, change, pages)?
            {
                self.admit(change, room)?;
            }
        }
        Ok(())
    }

    /// Notes that every change up to a revision was seen.
    pub(super) fn advance(&mut self, upto: u64) -> io::Result<()> {
        if self.table.is_empty() {
            return self.clear(upto);
        }
        self.journal.coverage.upto = upto;
        Ok(())
    }

    fn admit(&mut self, change: KeptChange, room: &mut KeptRoom) -> io::Result<()> {
        let place = (folder_hash(&change.key), change.version.revision);
        let bytes = (journal::MAX_FRAMING_BYTES + encoded_bytes(&change)?) as u64;
        // On a disk that is nearly full, the busiest folder must leave some of the step to the others.
        let is_busiest = self.table.holds_most(place.0, bytes);
        if !room.can_write(bytes, if is_busiest { PULL_BYTES as u64 } else { 0 }) {
            return Ok(());
        }
        loop {
            match self.table.admit(place, bytes, room.bytes) {
                KeptAdmission::Fits => {
                    room.writable -= bytes;
                    return self.keep(change);
                }
                KeptAdmission::After(key) => self.remove(key)?,
                KeptAdmission::Refused => return Ok(()),
            }
        }
    }

    fn keep(&mut self, change: KeptChange) -> io::Result<()> {
        let (key, mut entry) = (xxh3_64(&change.key), change.entry(Default::default()));
        (entry.position, entry.bytes) = self.journal.append(KeptAction::Keep(change))?;
        self.oldest_wall_ms = self.oldest_wall_ms.min(entry.wall_ms);
        self.table.insert(key, entry);
        self.has_changed = true;
        Ok(())
    }

    fn remove(&mut self, key: u64) -> io::Result<()> {
        if self.table.remove(key) {
            self.journal.append(KeptAction::Remove(key))?;
            self.has_changed = true;
        }
        Ok(())
    }

    /// Ends a step of trimming. Removes what is older than `cutoff_ms` or exceeds the room, and frees the
    /// space of removed changes.
    pub(super) fn finish(
        &mut self,
        cutoff_ms: u64,
        room: impl FnOnce() -> KeptRoom,
    ) -> io::Result<()> {
        if self.oldest_wall_ms < cutoff_ms {
            let aged = self.table.iter().filter(|(_, it)| it.wall_ms < cutoff_ms);
            for (key, _) in Vec::from_iter(aged) {
                self.remove(key)?;
            }
            let times = self.table.iter().map(|(_, it)| it.wall_ms);
            self.oldest_wall_ms = times.min().unwrap_or(u64::MAX);
        }
        if self.has_changed && !self.table.is_empty() {
            let room = room();
            while let Some(key) = self.table.excess(room.bytes) {
                self.remove(key)?;
            }
            self.has_changed = !self.compact(room)?;
        }
        self.advance(self.upto())?;
        self.note_progress()
    }

    /// Moves the changes out of the oldest segments, while over a third of the files is needless.
    /// Returns false if the next step must go on.
    fn compact(&mut self, mut room: KeptRoom) -> io::Result<bool> {
        self.journal.flush()?;
        let mut older = self.journal.segments.sizes();
        older.pop();
        for (segment, bytes) in older {
            if self.size() <= self.table.bytes() / 2 * 3 + bytes {
                break;
            }
            let inside = self
                .table
                .iter()
                .filter(|(_, it)| it.position.segment == segment);
            for (_, entry) in Vec::from_iter(inside) {
                if !room.can_write(entry.bytes, 0) {
                    return Ok(false);
                }
                room.writable -= entry.bytes;
                self.keep(self.journal.read(entry.position, entry.bytes)?)?;
            }
            self.note_progress()?;
            self.journal.segments.sync()?;
            self.journal.segments.remove_before(segment + 1)?;
        }
        Ok(true)
    }
}

/// Loads a change, unless the record that it replaced had a TTL or a lease.
fn permanent(
    head: &ChangeSet,
    change: StoredChange,
    pages: &Segments,
) -> io::Result<Option<KeptChange>> {
    let kind = change.kind();
    Ok(change.load(pages)?.and_then(|change| {
        let change = change.of_key()?;
        let previous = change.previous.filter(|it| it.expiry() == Expiry::Never)?;
        Some(KeptChange {
            key: change.key.clone(),
            version: Version::of(head, kind, None),
            previous: previous.clone(),
        })
    }))
}
