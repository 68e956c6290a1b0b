//! Where the kept changes are, and which of them gives way. Keys and folders are known by their hashes.

use std::collections::{BTreeMap, BTreeSet};

use crate::history::segments::SegmentOffset;

/// The table takes about 150 bytes of memory for each.
const MAX_KEPT_CHANGES: u64 = if cfg!(test) { 500 } else { 100_000 };

/// One kept change.
#[derive(Debug, Clone, Copy)]
pub(super) struct KeptEntry {
    pub(super) folder: u64,
    pub(super) revision: u64,
    pub(super) wall_ms: u64,
    pub(super) position: SegmentOffset,
    pub(super) bytes: u64,
}

/// Whether a new change can be kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum KeptAdmission {
    Fits,
    /// The change of this key must go first.
    After(u64),
    Refused,
}

/// The bytes or the number of the kept changes, by folder.
#[derive(Debug, Default)]
struct FolderTally {
    by_folder: BTreeMap<u64, u64>,
    /// As (amount, folder).
    by_amount: BTreeSet<(u64, u64)>,
    total: u64,
}

impl FolderTally {
    fn update(&mut self, folder: u64, change: impl Fn(u64) -> u64) {
        let before = self.by_folder.remove(&folder).unwrap_or(0);
        self.by_amount.remove(&(before, folder));
        if let after @ 1.. = change(before) {
            self.by_folder.insert(folder, after);
            self.by_amount.insert((after, folder));
        }
        self.total = change(self.total);
    }

    /// Returns the folder that would hold most if `folder` got `added` more.
    fn largest_with(&self, folder: u64, added: u64) -> u64 {
        let own = self.by_folder.get(&folder).unwrap_or(&0) + added;
        let larger = self.by_amount.last().filter(|(most, _)| *most > own);
        larger.map_or(folder, |(_, it)| *it)
    }
}

#[derive(Debug, Default)]
pub(super) struct KeptTable {
    by_key: BTreeMap<u64, KeptEntry>,
    /// As (folder, revision, key).
    by_folder: BTreeSet<(u64, u64, u64)>,
    sizes: FolderTally,
    counts: FolderTally,
}

impl KeptTable {
    pub(super) fn is_empty(&self) -> bool {
        self.by_key.is_empty()
    }

    pub(super) const fn bytes(&self) -> u64 {
        self.sizes.total
    }

    pub(super) fn holds_most(&self, folder: u64, added_bytes: u64) -> bool {
        self.sizes.largest_with(folder, added_bytes) == folder
    }

    pub(super) fn get(&self, key: u64) -> Option<KeptEntry> {
        self.by_key.get(&key).copied()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (u64, KeptEntry)> {
        self.by_key.iter().map(|(key, entry)| (*key, *entry))
    }

    pub(super) fn insert(&mut self, key: u64, entry: KeptEntry) {
        self.remove(key);
        self.by_key.insert(key, entry);
        self.by_folder.insert((entry.folder, entry.revision, key));
        self.sizes.update(entry.folder, |bytes| bytes + entry.bytes);
        self.counts.update(entry.folder, |count| count + 1);
    }

    /// Returns false if the key has no kept change.
    pub(super) fn remove(&mut self, key: u64) -> bool {
        let Some(entry) = self.by_key.remove(&key) else {
            return false;
        };
        self.by_folder.remove(&(entry.folder, entry.revision, key));
        self.sizes.update(entry.folder, |bytes| bytes - entry.bytes);
        self.counts.update(entry.folder, |count| count - 1);
        true
    }

    /// Returns the revision and the key of a folder's oldest change.
    fn oldest_of(&self, folder: u64) -> Option<(u64, u64)> {
        let mut all = self
            .by_folder
            .range((folder, 0, 0)..=(folder, u64::MAX, u64::MAX));
        all.next().map(|(_, revision, key)| (*revision, *key))
    }

    /// Returns the key whose change must go next, so that the rest fits into `room` bytes.
    pub(super) fn excess(&self, room: u64) -> Option<u64> {
        let (_, folder) = self
            .sizes
            .by_amount
            .last()
            .filter(|_| self.bytes() > room)?;
        Some(self.oldest_of(*folder)?.1)
    }

    /// Decides on a new change. The folder that would hold most gives up its oldest change.
    pub(super) fn admit(
        &self,
        (folder, revision): (u64, u64),
        bytes: u64,
        room: u64,
    ) -> KeptAdmission {
        let largest = if self.bytes() + bytes > room {
            self.sizes.largest_with(folder, bytes)
        } else if self.counts.total >= MAX_KEPT_CHANGES {
            self.counts.largest_with(folder, 1)
        } else {
            return KeptAdmission::Fits;
        };
        match self.oldest_of(largest) {
            // Otherwise every value of a huge delete would be written, only to displace the one before.
            Some((oldest, key)) if bytes <= room && (largest != folder || oldest < revision) => {
                KeptAdmission::After(key)
            }
            _ => KeptAdmission::Refused,
        }
    }
}
