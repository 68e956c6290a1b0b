//! Change sets as pages store them.
//!
//! A replaced record is usually in an earlier page already, as the result of its own write. The change
//! then has a [`Reference`] in its place. Every other change has the encoding of a [`Change`].

use std::io;
use std::sync::Arc;

use conclave_state::{Change, ChangeSet, Key, Record};
use postcard::ser_flavors::Size;
use serde::{Deserialize, Serialize, Serializer};
use xxhash_rust::xxh3::xxh3_64;

use super::page::damaged;
use super::segments::{SegmentOffset, Segments};
use crate::events::ChangeKind;

/// The first byte of a [`ReferringChange`]. No variant of [`Change`] has this number.
const REFERRING: u8 = 0x7f;

/// Where the segments have a record.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct Reference {
    pub(super) position: SegmentOffset,
    bytes: u32,
    checksum: [u8; 4],
    /// The revision that wrote the record.
    pub(super) revision: u64,
}

/// A change of a key that has replaced a record.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct ReferringChange {
    kind: ChangeKind,
    key: Key,
    record: Option<Arc<Record>>,
    previous: Reference,
}

#[derive(Debug, Clone)]
pub(super) enum StoredChange {
    Whole(Change),
    Referring(ReferringChange),
}

#[derive(Debug)]
pub(super) struct StoredSet {
    /// The set without its changes.
    pub(super) head: ChangeSet,
    pub(super) changes: Vec<StoredChange>,
}

pub(super) fn encoded_bytes(value: &impl Serialize) -> io::Result<usize> {
    postcard::serialize_with_flavor(value, Size::default()).map_err(io::Error::other)
}

fn checksum(encoded: &[u8]) -> [u8; 4] {
    (xxh3_64(encoded) as u32).to_le_bytes()
}

impl Reference {
    /// Refers to a record whose encoding is stored at `position`.
    pub(super) fn to(record: &Record, encoded: &[u8], position: SegmentOffset) -> Self {
        Self {
            position,
            bytes: encoded.len() as u32,
            checksum: checksum(encoded),
            revision: record.mod_revision,
        }
    }

    /// Returns `None` if the record's segment is deleted.
    fn read(&self, segments: &Segments) -> io::Result<Option<Arc<Record>>> {
        let Some(encoded) = segments.read(self.position, self.bytes as usize)? else {
            return Ok(None);
        };
        let is_intact = checksum(&encoded) == self.checksum;
        match is_intact.then(|| postcard::from_bytes(&encoded)) {
            Some(Ok(record)) => Ok(Some(record)),
            _ => Err(damaged(format!(
                "a record of revision {} is damaged",
                self.revision
            ))),
        }
    }
}

impl StoredChange {
    /// Returns the stored form of a change, whose replaced record may be at `previous`.
    pub(super) fn new(change: &Change, previous: Option<Reference>) -> Self {
        match change.of_key().zip(previous) {
            Some((of_key, previous)) => Self::Referring(ReferringChange {
                kind: ChangeKind::of(change),
                key: of_key.key.clone(),
                record: of_key.record.cloned(),
                previous,
            }),
            None => Self::Whole(change.clone()),
        }
    }

    /// Decodes the first change, and returns the rest.
    pub(super) fn take(encoded: &[u8]) -> postcard::Result<(Self, &[u8])> {
        match encoded.split_first() {
            Some((&REFERRING, rest)) => {
                postcard::take_from_bytes(rest).map(|(it, rest)| (Self::Referring(it), rest))
            }
            _ => postcard::take_from_bytes(encoded).map(|(it, rest)| (Self::Whole(it), rest)),
        }
    }

    pub(super) const fn kind(&self) -> ChangeKind {
        match self {
            Self::Whole(change) => ChangeKind::of(change),
            Self::Referring(change) => change.kind,
        }
    }

    /// See [`Change::name`].
    pub(super) fn name(&self) -> &[u8] {
        match self {
            Self::Whole(change) => change.name(),
            Self::Referring(change) => &change.key,
        }
    }

    /// Returns `None` for a change to a lock or the membership.
    pub(super) fn key(&self) -> Option<&Key> {
        match self {
            Self::Whole(change) => Some(change.of_key()?.key),
            Self::Referring(change) => Some(&change.key),
        }
    }

    /// Returns the revision and the rough size of the record that the change has replaced.
    pub(super) fn replaces(&self) -> Option<(u64, usize)> {
        match self {
            Self::Whole(change) => {
                let previous = change.of_key()?.previous?;
                Some((previous.mod_revision, previous.value.len()))
            }
            Self::Referring(it) => Some((it.previous.revision, it.previous.bytes as usize)),
        }
    }

    /// Returns the number of encoded bytes that follow the new record of a put.
    pub(super) fn bytes_after_record(&self) -> io::Result<usize> {
        match self {
            Self::Whole(change) => encoded_bytes(&change.of_key().and_then(|it| it.previous)),
            Self::Referring(change) => encoded_bytes(&change.previous),
        }
    }

    /// Returns the change with its replaced record; `None` if the change has been trimmed.
    ///
    /// # Errors
    ///
    /// The disk fails, or the record is damaged.
    pub(super) fn load(self, segments: &Segments) -> io::Result<Option<Change>> {
        let change = match self {
            Self::Whole(change) => return Ok(Some(change)),
            Self::Referring(change) => change,
        };
        let (key, previous) = (change.key, change.previous.read(segments)?);
        Ok(previous.map(|previous| match (change.record, change.kind) {
            (Some(record), _) => Change::Put {
                key,
                record,
                previous: Some(previous),
            },
            (None, ChangeKind::Expire) => Change::Expire { key, previous },
            (None, _) => Change::Delete { key, previous },
        }))
    }
}

impl Serialize for StoredChange {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Whole(change) => change.serialize(to),
            Self::Referring(change) => (REFERRING, change).serialize(to),
        }
    }
}

impl StoredSet {
    /// Returns the set without any reference.
    pub(super) fn whole(set: &ChangeSet) -> Self {
        let changes = set.changes.iter().cloned().map(StoredChange::Whole);
        Self::new(set, changes.collect())
    }

    pub(super) fn new(set: &ChangeSet, changes: Vec<StoredChange>) -> Self {
        let head = ChangeSet {
            origin: set.origin.clone(),
            client: set.client.clone(),
            changes: Vec::new(),
            ..*set
        };
        Self { head, changes }
    }

    /// Returns the fields before the changes, in the order of their encoding.
    pub(super) fn head_fields(&self) -> impl Serialize {
        let set = &self.head;
        let times = (set.revision, set.log_time_ms, set.wall_time_ms);
        (times, &set.origin, &set.client)
    }

    /// Decodes those fields into a set without changes, and returns the rest.
    pub(super) fn take_head(encoded: &[u8]) -> postcard::Result<(Self, &[u8])> {
        let ((revision, log_time_ms, wall_time_ms, origin, client), rest) =
            postcard::take_from_bytes(encoded)?;
        let head = ChangeSet {
            revision,
            log_time_ms,
            wall_time_ms,
            origin,
            client,
            changes: Vec::new(),
        };
        let changes = Vec::new();
        Ok((Self { head, changes }, rest))
    }

    /// Decodes the first set of a page whose checksum is right, and returns the rest.
    pub(super) fn take(encoded: &[u8]) -> postcard::Result<(Self, &[u8])> {
        let (mut set, rest) = Self::take_head(encoded)?;
        let (count, mut rest) = postcard::take_from_bytes::<usize>(rest)?;
        set.changes.reserve_exact(count.min(rest.len()));
        for _ in 0..count {
            let (change, left) = StoredChange::take(rest)?;
            set.changes.push(change);
            rest = left;
        }
        Ok((set, rest))
    }

    /// Returns the set with the selected changes. Otherwise as [`StoredChange::load`].
    pub(super) fn load(
        self,
        segments: &Segments,
        is_selected: impl Fn(&StoredChange) -> bool,
    ) -> io::Result<Option<ChangeSet>> {
        let selected = self.changes.into_iter().filter(is_selected);
        let changes: io::Result<Option<_>> = selected.map(|it| it.load(segments)).collect();
        Ok(changes?.map(|changes| ChangeSet {
            changes,
            ..self.head
        }))
    }
}
