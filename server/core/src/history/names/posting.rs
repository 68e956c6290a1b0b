//! A posting describes one stored change, so that it can be found and read without its page.

use std::io;

use conclave_state::ChangeSet;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::events::{ChangeLocation, NameRange};
use crate::history::page::damaged;
use crate::history::segments::{SegmentOffset, Segments};
use crate::history::stored::{StoredChange, StoredSet, encoded_bytes};

/// A change this near to the start of its set is read together with that start.
const NEAR_BYTES: usize = 4 << 10;

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(in crate::history) struct Posting {
    pub(in crate::history) revision: u64,
    /// The [bit](crate::events::ChangeKind::bit) of the change's kind.
    pub(super) kind: u8,
    /// The revision of the record that the change has replaced.
    pub(super) replaces: Option<u64>,
    pub(in crate::history) location: ChangeLocation,
}

/// Selects postings.
#[derive(Debug, Clone, Copy)]
pub(in crate::history) struct PostingQuery<'a> {
    /// Sorted and disjoint.
    pub(in crate::history) ranges: &'a [NameRange],
    pub(in crate::history) kinds: u8,
    pub(in crate::history) after: u64,
    pub(in crate::history) upto: u64,
    /// Selects only the changes that replace a record of revision `after`.
    pub(in crate::history) is_for_past: bool,
}

impl PostingQuery<'_> {
    pub(super) fn admits(&self, kinds: u8, replaces: Option<u64>) -> bool {
        self.kinds & kinds != 0
            && (!self.is_for_past || replaces.is_some_and(|it| it <= self.after))
    }

    pub(super) fn selects(&self, posting: &Posting) -> bool {
        self.after < posting.revision
            && posting.revision <= self.upto
            && self.admits(posting.kind, posting.replaces)
    }
}

fn checksum(head: &[u8], change: &[u8]) -> u32 {
    xxh3_64_with_seed(change, xxh3_64(head)) as u32
}

/// Passes a set's postings to `add`. `encoded` begins with the set, which is stored at `position`.
/// Returns the size of the encoded set.
pub(super) fn describe(
    set: &StoredSet,
    encoded: &[u8],
    position: SegmentOffset,
    mut add: impl FnMut(&[u8], Posting),
) -> io::Result<usize> {
    let head_bytes = encoded_bytes(&set.head_fields())?;
    let mut offset = head_bytes + encoded_bytes(&set.changes.len())?;
    for change in &set.changes {
        let bytes = encoded_bytes(change)?;
        let stored = encoded
            .get(offset..offset + bytes)
            .ok_or_else(|| damaged("a page is shorter than its changes"))?;
        let posting = Posting {
            revision: set.head.revision,
            kind: change.kind().bit(),
            replaces: change.replaces().map(|(revision, _)| revision),
            location: ChangeLocation {
                segment: position.segment,
                set_offset: position.offset,
                head_bytes: head_bytes as u32,
                offset: offset as u32,
                bytes: bytes as u32,
                checksum: checksum(&encoded[..head_bytes], stored),
            },
        };
        add(change.name(), posting);
        offset += bytes;
    }
    Ok(offset)
}

/// Reads a set with only some of its changes. `locations` are in the set's order. Returns `None` if
/// the set has been trimmed.
pub(in crate::history) fn read_changes(
    segments: &Segments,
    locations: &[ChangeLocation],
) -> io::Result<Option<ChangeSet>> {
    let Some(first) = locations.first() else {
        return Ok(None);
    };
    let read = |offset: usize, bytes: usize| {
        let (segment, offset) = (first.segment, first.set_offset + offset as u64);
        segments.read(SegmentOffset { segment, offset }, bytes)
    };
    let extent = |it: &ChangeLocation| it.offset as usize..(it.offset + it.bytes) as usize;
    let last_near = locations
        .iter()
        .map(extent)
        .rfind(|it| it.start <= NEAR_BYTES);
    let Some(start) = read(0, last_near.map_or(first.head_bytes as usize, |it| it.end))? else {
        return Ok(None);
    };
    let head = &start[..first.head_bytes as usize];
    let damage = || damaged(format!("a change in segment {} is damaged", first.segment));
    let (mut set, _) = StoredSet::take_head(head).ok().ok_or_else(damage)?;
    for location in locations {
        let decode = |bytes: &[u8]| -> Option<StoredChange> {
            let is_intact = checksum(head, bytes) == location.checksum;
            Some(is_intact.then(|| StoredChange::take(bytes))?.ok()?.0)
        };
        let change = match start.get(extent(location)) {
            Some(bytes) => decode(bytes),
            None => match read(location.offset as usize, location.bytes as usize)? {
                Some(bytes) => decode(&bytes),
                None => return Ok(None),
            },
        };
        set.changes.push(change.ok_or_else(damage)?);
    }
    set.load(segments, |_| true)
}
