//! Encodes pages so that a record is stored once, and tracks which segments the pages refer to.
//!
//! A reference never outlives its target. A new page refers only to records that are not trimmed. From
//! then on the target's segment is *pinned*: trimming deletes it only after the last page that refers to
//! it. References reach back a short way, so the pinned segments are a small part of the history.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Weak};

use conclave_base::util::encoding;
use conclave_state::{ChangeSet, Record};

use super::PULL_BYTES;
use super::page::PageRecord;
use super::segments::Segments;
use super::stored::{Reference, StoredChange, StoredSet, encoded_bytes};

/// A shorter value is stored again, because a second read would cost more than its bytes do.
const MIN_VALUE_BYTES: usize = 128;
/// The newest records of at least this many keys are remembered, and of at most twice as many.
const GENERATION_TARGETS: usize = if cfg!(test) { 64 } else { 28_000 };

/// For each segment that pages refer to, the last revision that does.
pub(super) type SegmentPins = BTreeMap<u64, u64>;

/// Returns the oldest segment that a page or a later one needs.
pub(super) fn first_needed(pins: &SegmentPins, page: &PageRecord) -> u64 {
    let pinned = pins.iter().find(|(_, last)| **last >= page.first);
    pinned
        .map_or(u64::MAX, |(it, _)| *it)
        .min(page.position.segment)
}

/// A stored record that no change has replaced yet.
#[derive(Debug)]
struct ReferenceTarget {
    /// Keeps the record's address from being used again.
    _record: Weak<Record>,
    reference: Reference,
    /// The history's running total of bytes before the record's page, and the time of its set.
    written_bytes: u64,
    wall_ms: u64,
}

/// Where the newest records are stored, by their address in memory. A change holds the same `Arc` of the
/// record that it replaces, so the address identifies that record.
#[derive(Debug, Default)]
pub(super) struct ReferenceTargets {
    young: hashbrown::HashMap<usize, ReferenceTarget>,
    old: hashbrown::HashMap<usize, ReferenceTarget>,
}

impl ReferenceTargets {
    fn insert(&mut self, record: &Arc<Record>, target: ReferenceTarget) {
        if self.young.len() >= GENERATION_TARGETS {
            std::mem::swap(&mut self.young, &mut self.old);
            self.young.clear();
        }
        self.young.insert(Arc::as_ptr(record).addr(), target);
    }

    fn take(&mut self, record: &Arc<Record>) -> Option<ReferenceTarget> {
        let address = Arc::as_ptr(record).addr();
        let young = self.young.remove(&address);
        young.or_else(|| self.old.remove(&address))
    }
}

/// How far the references of a page may reach back.
#[derive(Debug, Clone, Copy)]
pub(super) struct ReferenceReach {
    /// The last revision that is trimmed or erased.
    pub(super) floor: u64,
    pub(super) bytes: u64,
    pub(super) ms: u64,
}

/// Encodes the next page. Nothing else may be appended to the segments before that page.
pub(super) struct PageEncoder<'a> {
    pub(super) segments: &'a Segments,
    pub(super) targets: &'a mut ReferenceTargets,
    pub(super) pins: &'a mut SegmentPins,
    pub(super) reach: ReferenceReach,
    /// The history's running total of bytes before the page.
    pub(super) written_bytes: u64,
    pub(super) body: &'a mut Vec<u8>,
    /// The size of the records that were stored in front of the page.
    pub(super) outside_bytes: u64,
}

impl PageEncoder<'_> {
    /// Appends a set to the body. A `large` set must be the page's only one: its replaced records are
    /// stored in front of the page, a part at a time, so that no buffer has to hold them all.
    pub(super) fn append(&mut self, set: &ChangeSet, is_large: bool) -> io::Result<StoredSet> {
        let mut changes = Vec::with_capacity(set.changes.len());
        for change in &set.changes {
            let previous = change.of_key().and_then(|it| it.previous);
            let reference = match previous.filter(|it| it.value.len() >= MIN_VALUE_BYTES) {
                Some(previous) => match self.find(previous, set.wall_time_ms) {
                    None if is_large => Some(self.store_outside(previous)?),
                    found => found,
                },
                None => None,
            };
            if let Some(reference) = reference {
                self.pins.insert(reference.position.segment, set.revision);
            }
            changes.push(StoredChange::new(change, reference));
        }
        if is_large {
            self.flush_outside()?;
        }

        let stored = StoredSet::new(set, changes);
        encoding::append(&(stored.head_fields(), set.changes.len()), self.body)?;
        for (change, form) in set.changes.iter().zip(&stored.changes) {
            encoding::append(form, self.body)?;
            if let Some(record) = change.of_key().and_then(|it| it.record)
                && record.value.len() >= MIN_VALUE_BYTES
            {
                let end = self.body.len() - form.bytes_after_record()?;
                let target = ReferenceTarget {
                    _record: Arc::downgrade(record),
                    reference: self.refer(record, end - encoded_bytes(record)?, end)?,
                    written_bytes: self.written_bytes + self.outside_bytes,
                    wall_ms: set.wall_time_ms,
                };
                self.targets.insert(record, target);
            }
        }
        Ok(stored)
    }

    fn find(&mut self, record: &Arc<Record>, wall_ms: u64) -> Option<Reference> {
        let (target, reach) = (self.targets.take(record)?, self.reach);
        let is_near = target.reference.revision > reach.floor
            && self.written_bytes.saturating_sub(target.written_bytes) <= reach.bytes
            && wall_ms.abs_diff(target.wall_ms) <= reach.ms;
        is_near.then_some(target.reference)
    }

    /// Refers to a record that the body has between two offsets.
    fn refer(&self, record: &Record, start: usize, end: usize) -> io::Result<Reference> {
        let position = self.segments.next_position()?.after(start);
        Ok(Reference::to(record, &self.body[start..end], position))
    }

    fn store_outside(&mut self, record: &Arc<Record>) -> io::Result<Reference> {
        if self.body.len() >= PULL_BYTES {
            self.flush_outside()?;
        }
        let start = self.body.len();
        encoding::append(record, self.body)?;
        self.refer(record, start, self.body.len())
    }

    fn flush_outside(&mut self) -> io::Result<()> {
        if !self.body.is_empty() {
            self.segments.append(self.body)?;
            self.outside_bytes += self.body.len() as u64;
            self.body.clear();
        }
        Ok(())
    }
}
