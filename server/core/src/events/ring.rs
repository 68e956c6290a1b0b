//! The newest changes, in memory.

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use bytes::Bytes;
use conclave_state::{Change, ChangeSet};

use super::{AgeClock, Filter, NameRange};

/// Size limit of the ring, bytes; the newest entry always stays.
const MAX_BYTES: usize = 8 << 20;
/// Maximum number of entries in the ring.
const MAX_ENTRIES: usize = 16_384;
/// Ring size in bytes above which the state machine waits for the archive.
const OVERFULL_BYTES: usize = 64 << 20;
/// An entry with more changes is searched in the order of their names.
const MAX_SCANNED_CHANGES: usize = 16;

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
    /// The positions of the changes, sorted by name on first use.
    by_name: OnceLock<Box<[u32]>>,
}

impl RingEntry {
    /// Wraps a set of changes.
    #[must_use]
    pub fn new(set: ChangeSet) -> Self {
        Self {
            bytes: set.bytes(),
            set,
            forms: OnceLock::new(),
            by_name: OnceLock::new(),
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

    /// Returns the changes whose name is in a range, with their positions, in any order.
    pub(super) fn in_range<'a>(
        &'a self,
        range: &'a NameRange,
    ) -> impl Iterator<Item = (usize, &'a Change)> {
        let changes = &self.set.changes;
        let name = |position: &u32| changes[*position as usize].name();
        let (scanned, found) = if changes.len() <= MAX_SCANNED_CHANGES {
            (&changes[..], &[][..])
        } else {
            let sorted = self.by_name.get_or_init(|| {
                let mut positions: Box<[u32]> = (0..changes.len() as u32).collect();
                positions.sort_unstable_by_key(name);
                positions
            });
            let rest = &sorted[sorted.partition_point(|it| range.starts_above(name(it)))..];
            (
                &[][..],
                &rest[..rest.partition_point(|it| range.end.is_above(name(it)))],
            )
        };
        let scanned = scanned
            .iter()
            .enumerate()
            .filter(|(_, it)| range.contains(it.name()));
        scanned.chain(
            found
                .iter()
                .map(|at| (*at as usize, &changes[*at as usize])),
        )
    }

    /// Returns an entry with only the matching changes: this one if all match, `None` if none does.
    pub(super) fn narrowed(self: &Arc<Self>, filter: &Filter) -> Option<Arc<Self>> {
        let set = &self.set;
        if set.changes.iter().all(|change| filter.matches(change)) {
            return (!set.changes.is_empty()).then(|| self.clone());
        }
        if set.changes.len() == 1 {
            return None;
        }
        let candidates = filter
            .ranges()
            .iter()
            .flat_map(|range| self.in_range(range));
        let mut matching: Vec<_> = candidates.filter(|(_, it)| filter.matches(it)).collect();
        matching.sort_unstable_by_key(|(position, _)| *position);
        (!matching.is_empty()).then(|| {
            Arc::new(Self::new(ChangeSet {
                origin: set.origin.clone(),
                client: set.client.clone(),
                changes: matching.into_iter().map(|(_, it)| it.clone()).collect(),
                ..*set
            }))
        })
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
    age_clock: AgeClock,
    /// Maximum number of entries.
    most: usize,
}

impl Default for Ring {
    fn default() -> Self {
        Self::keeping(MAX_ENTRIES)
    }
}

impl Ring {
    pub(super) fn keeping(most: usize) -> Self {
        Self {
            entries: VecDeque::new(),
            bytes: 0,
            floor: 0,
            applied: 0,
            age_clock: AgeClock::default(),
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
        self.age_clock.note_write(entry.set().wall_time_ms, now);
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

    /// Removes the entries up to a revision, whether or not they are archived.
    pub(super) fn drop_upto(&mut self, revision: u64) {
        self.floor = self.floor.max(revision.min(self.last()));
        let count = self.entries.partition_point(|it| it.revision <= revision);
        for slot in self.entries.drain(..count) {
            self.bytes -= slot.entry.bytes();
        }
    }

    pub(super) fn is_above_limits(&self) -> bool {
        // Renderings are not counted; each is at most a few times the size of its entry.
        self.entries.len() > 1 && (self.bytes > MAX_BYTES || self.entries.len() > self.most)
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
        let (mut found, mut size) = (Vec::new(), 0);
        for entry in self.since(revision) {
            size += entry.bytes();
            if !found.is_empty() && (found.len() >= most || size > bytes) {
                break;
            }
            found.push(entry.clone());
        }
        found
    }

    /// Returns the entries after a revision.
    pub(super) fn since(
        &self,
        revision: u64,
    ) -> impl ExactSizeIterator<Item = &Arc<RingEntry>> + use<'_> {
        let start = self
            .entries
            .partition_point(|slot| slot.revision <= revision);
        self.entries.range(start..).map(|slot| &slot.entry)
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

    pub(super) const fn age_clock(&self) -> AgeClock {
        self.age_clock
    }

    pub(super) const fn applied(&self) -> u64 {
        self.applied
    }
}
