//! The newest changes, in memory.

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use bytes::Bytes;

use crate::state::ChangeSet;

/// Size limit of the ring, bytes; the newest entry always stays.
const BYTES: usize = 8 << 20;
/// Maximum number of entries in the ring.
const ENTRIES: usize = 16_384;
/// Ring size in bytes above which the state machine waits for the archive.
const OVERFULL_BYTES: usize = 64 << 20;

/// The wire formats of an entry. Streams that use the same format share the encoded bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rendering {
    WithValues,
    WithoutValues,
    Tansu,
}

pub(super) const FORMS: usize = Rendering::Tansu as usize + 1;

/// One revision's changes, with their cached renderings.
#[derive(Debug)]
pub struct RingEntry {
    set: ChangeSet,
    bytes: usize,
    /// Each rendering is made once and shared by all readers. Boxed, because most entries have none.
    forms: OnceLock<Box<[OnceLock<Bytes>; FORMS]>>,
}

impl RingEntry {
    /// Wraps a set of changes.
    #[must_use]
    pub fn new(set: ChangeSet) -> Self {
        Self {
            bytes: set.bytes(),
            set,
            forms: OnceLock::new(),
        }
    }

    /// Returns the changes.
    #[must_use]
    pub const fn set(&self) -> &ChangeSet {
        &self.set
    }

    /// Returns the revision.
    #[must_use]
    pub const fn revision(&self) -> u64 {
        self.set.revision
    }

    /// Returns a rendering of the entry, calling `make` on first use.
    pub fn form(&self, form: Rendering, make: impl FnOnce(&ChangeSet) -> Bytes) -> Bytes {
        self.forms.get_or_init(Box::default)[form as usize]
            .get_or_init(|| make(&self.set))
            .clone()
    }

    /// Returns the size without renderings, bytes.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }
}

/// An entry with its search keys. They are stored inline to avoid cache misses in a binary search.
#[derive(Debug)]
struct RingSlot {
    revision: u64,
    /// When this node published the entry.
    published: Instant,
    entry: Arc<RingEntry>,
}

/// Entries in revision order, all of them after `floor`.
#[derive(Debug)]
pub(super) struct Ring {
    entries: VecDeque<RingSlot>,
    bytes: usize,
    floor: u64,
    applied: u64,
    /// Maximum number of entries.
    most: usize,
}

impl Default for Ring {
    fn default() -> Self {
        Self::keeping(ENTRIES)
    }
}

impl Ring {
    pub(super) fn keeping(most: usize) -> Self {
        Self {
            entries: VecDeque::new(),
            bytes: 0,
            floor: 0,
            applied: 0,
            most,
        }
    }

    /// Empties the ring, which then continues after `floor`.
    pub(super) fn start_over(&mut self, floor: u64) {
        *self = Self {
            floor,
            applied: floor,
            ..Self::keeping(self.most)
        };
    }

    pub(super) fn push(&mut self, now: Instant, entry: Arc<RingEntry>) {
        self.bytes += entry.bytes();
        self.entries.push_back(RingSlot {
            revision: entry.revision(),
            published: now,
            entry,
        });
    }

    pub(super) fn note_applied(&mut self, applied: u64) {
        self.applied = self.applied.max(applied);
    }

    /// Evicts the oldest entries above the limits, but only archived ones.
    pub(super) fn evict(&mut self, taken: Option<u64>) {
        while self.is_above_limits()
            && let Some(oldest) = self.entries.front()
            && taken.is_none_or(|taken| oldest.revision <= taken)
        {
            self.floor = oldest.revision;
            self.bytes -= oldest.entry.bytes();
            self.entries.pop_front();
        }
    }

    pub(super) fn is_above_limits(&self) -> bool {
        // Renderings are not counted; each is at most a few times the size of its entry.
        self.entries.len() > 1 && (self.bytes > BYTES || self.entries.len() > self.most)
    }

    /// Returns whether the state machine must wait for the archive. An oversized entry causes no
    /// wait once it is archived, although it stays in the ring while it is the newest.
    pub(super) fn is_overfull(&self, taken: Option<u64>) -> bool {
        let oldest = self.entries.front().map(|oldest| oldest.revision);
        self.bytes > OVERFULL_BYTES && taken.is_some_and(|taken| oldest > Some(taken))
    }

    /// Returns up to `most` entries after a revision, up to `bytes` in total. The first entry is
    /// returned whatever its size.
    pub(super) fn after(&self, revision: u64, most: usize, bytes: usize) -> Vec<Arc<RingEntry>> {
        let start = self
            .entries
            .partition_point(|slot| slot.revision <= revision);
        let (mut found, mut size) = (Vec::new(), 0);
        for RingSlot { entry, .. } in self.entries.range(start..) {
            size += entry.bytes();
            if !found.is_empty() && (found.len() >= most || size > bytes) {
                break;
            }
            found.push(entry.clone());
        }
        found
    }

    /// Returns the first changes after a revision.
    pub(super) fn next_after(&self, revision: u64) -> Option<&ChangeSet> {
        let at = self
            .entries
            .partition_point(|slot| slot.revision <= revision);
        self.entries.get(at).map(|slot| slot.entry.set())
    }

    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = &Arc<RingEntry>> {
        self.entries.iter().map(|slot| &slot.entry)
    }

    /// Returns the revision after which the ring holds every change.
    pub(super) const fn floor(&self) -> u64 {
        self.floor
    }

    /// Returns the revision of the newest entry, or the floor if the ring is empty.
    pub(super) fn last(&self) -> u64 {
        self.entries.back().map_or(self.floor, |slot| slot.revision)
    }

    /// Returns the revision of the newest entry published earlier than `before`, or the floor if
    /// there is none.
    pub(super) fn newest(&self, before: Option<Instant>) -> u64 {
        let Some(before) = before else {
            return self.last();
        };
        let earlier = self.entries.partition_point(|slot| slot.published < before);
        match earlier.checked_sub(1).and_then(|at| self.entries.get(at)) {
            Some(slot) => slot.revision,
            None => self.floor,
        }
    }

    pub(super) const fn applied(&self) -> u64 {
        self.applied
    }
}
