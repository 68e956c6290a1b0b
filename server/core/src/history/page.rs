//! Pages, each about 16 KiB of change sets, and the key layout of the index.
//!
//! ```text
//! m                              format and cluster id
//! mf                             revision after which history restarted following a gap
//! ms                             last durable revision, the end offset of the durable pages, and
//!                                the segments that they refer to
//! p [first u64]                  a page by its first revision: where it is, and its header
//! n [last u64]                   a run of the name index by its last revision: where it is
//! t [second u64] -> revision     newest revision at the end of that wall clock second, never
//!                                decreasing; the entry for the last second may lag behind
//! ```
//!
//! Numbers are big-endian, so index keys sort numerically. Pages are immutable. Each header has the
//! running totals of revisions and bytes before its page, so the retained size is the difference of
//! two headers.

use std::io;

use conclave_base::util::encoding;
use conclave_state::{Change, ChangeSet};

use super::index::Index;
use super::references::SegmentPins;
use super::segments::{EndOffset, SegmentOffset};
use super::store::Store;
use super::stored::StoredSet;

/// The store's format. At startup, the older ones are converted, and any other is replaced.
pub(super) const FORMAT: u8 = 4;
/// Their pages are valid in the present format, which adds references and kept changes.
pub(super) const OLDER_FORMATS: [u8; 2] = [2, 3];
/// Format 2 also has an index entry for each deletion and expiry, between these names.
pub(super) const FORMAT_2_ENDS: (&[u8], &[u8]) = (b"e", b"f");
/// Longest encoding of the three numbers with which a change set begins.
const SET_TIMES_BYTES: usize = 30;
/// Size at which a page is full and is stored. Reading one change decodes its whole page.
pub(super) const BODY_BYTES: usize = 16 << 10;
/// Size of a page's index record: segment offset, header and checksum.
const RECORD_BYTES: usize = 16 + 60 + 4;
/// Maximum body size. Far above that of any page.
const MAX_BODY_BYTES: u32 = 1 << 30;

pub(super) const META: &[u8] = b"m";
pub(super) const META_FLOOR: &[u8] = b"mf";
const META_SYNCED: &[u8] = b"ms";

/// Running totals of the revisions and bytes ever written to a store.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Totals {
    pub(super) revisions: u64,
    pub(super) bytes: u64,
}

/// A page's metadata.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct PageHeader {
    /// The page has every change after this revision, up to and including `last`.
    pub(super) after: u64,
    pub(super) last: u64,
    pub(super) sets: u32,
    /// Number of deletions and expiries.
    pub(super) ends: u32,
    /// Running totals before this page.
    pub(super) before: Totals,
    /// Bytes counted against the size limit, with the records that are stored in front of the page.
    pub(super) bytes: u64,
    /// The newest wall clock time in the page.
    pub(super) wall_ms: u64,
    /// Size of the encoded change sets, in bytes.
    pub(super) body: u32,
}

/// A decoded page.
#[derive(Debug)]
pub(super) struct HistoryPage {
    pub(super) first: u64,
    pub(super) header: PageHeader,
    /// In revision order; never empty.
    pub(super) sets: Vec<StoredSet>,
    /// The encoded sets.
    pub(super) body: Vec<u8>,
}

pub(super) fn damaged(what: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.into())
}

pub(super) fn page_name(first: u64) -> [u8; 9] {
    let mut name = [b'p'; 9];
    name[1..].copy_from_slice(&first.to_be_bytes());
    name
}

pub(super) fn time_name(second: u64) -> [u8; 9] {
    let mut name = [b't'; 9];
    name[1..].copy_from_slice(&second.to_be_bytes());
    name
}

/// Reads the big-endian `u64` at offset `skip`.
///
/// # Errors
///
/// There are fewer than eight bytes.
pub(super) fn number(bytes: &[u8], skip: usize) -> io::Result<u64> {
    let found = bytes
        .get(skip..skip + 8)
        .and_then(|part| part.try_into().ok());
    found
        .map(u64::from_be_bytes)
        .ok_or_else(|| damaged("an index record is truncated"))
}

/// Returns the keys that a change set deletes or expires.
pub(super) fn ends(set: &ChangeSet) -> impl Iterator<Item = &[u8]> {
    set.changes.iter().filter_map(|change| match change {
        Change::Delete { key, .. } | Change::Expire { key, .. } => Some(&**key),
        Change::Put { .. } | Change::Lock(_) | Change::Members { .. } => None,
    })
}

impl PageHeader {
    /// Returns the running totals including this page.
    pub(super) fn through(&self) -> Totals {
        Totals {
            revisions: self.before.revisions + u64::from(self.sets),
            bytes: self.before.bytes + self.bytes,
        }
    }
}

/// A page's record in the index.
#[derive(Debug, Clone, Copy)]
pub(super) struct PageRecord {
    pub(super) first: u64,
    pub(super) header: PageHeader,
    pub(super) position: SegmentOffset,
    /// Checksum of the first revision, the header and the body.
    crc: u32,
}

impl PageRecord {
    fn encode(&self) -> [u8; RECORD_BYTES] {
        let mut bytes = [0; RECORD_BYTES];
        let (position, header) = (&self.position, &self.header);
        let numbers = [
            position.segment,
            position.offset,
            header.after,
            header.last,
            header.before.revisions,
            header.before.bytes,
            header.bytes,
            header.wall_ms,
        ];
        for (at, number) in numbers.into_iter().enumerate() {
            bytes[8 * at..8 * at + 8].copy_from_slice(&number.to_be_bytes());
        }
        let numbers = [header.sets, header.ends, header.body, self.crc];
        for (at, number) in numbers.into_iter().enumerate() {
            bytes[64 + 4 * at..68 + 4 * at].copy_from_slice(&number.to_be_bytes());
        }
        bytes
    }

    fn decode(name: &[u8], record: &[u8]) -> io::Result<Self> {
        let first = number(name, 1)?;
        if record.len() != RECORD_BYTES {
            return Err(damaged(format!("the record of page {first} is damaged")));
        }
        let long = |at: usize| number(record, 8 * at);
        let short = |at: usize| -> u32 {
            let at = 64 + 4 * at;
            u32::from_be_bytes([record[at], record[at + 1], record[at + 2], record[at + 3]])
        };
        let stored = Self {
            first,
            position: SegmentOffset {
                segment: long(0)?,
                offset: long(1)?,
            },
            header: PageHeader {
                after: long(2)?,
                last: long(3)?,
                before: Totals {
                    revisions: long(4)?,
                    bytes: long(5)?,
                },
                bytes: long(6)?,
                wall_ms: long(7)?,
                sets: short(0),
                ends: short(1),
                body: short(2),
            },
            crc: short(3),
        };
        match stored.header.body <= MAX_BODY_BYTES {
            true => Ok(stored),
            false => Err(damaged(format!("the header of page {first} is damaged"))),
        }
    }

    fn checksum(&self, body: &[u8]) -> u32 {
        let mut crc = crc32fast::Hasher::new();
        crc.update(&self.first.to_be_bytes());
        // The segment offset needs no checksum: a wrong offset reads a body that fails this one.
        crc.update(&self.encode()[16..RECORD_BYTES - 4]);
        crc.update(body);
        crc.finalize()
    }

    /// Returns the wall clock time of the first change, or else the page's newest. It is only for
    /// display, so the page is neither decoded nor verified.
    ///
    /// # Errors
    ///
    /// The disk fails.
    pub(super) fn first_wall_ms(&self, store: &Store) -> io::Result<u64> {
        let bytes = SET_TIMES_BYTES.min(self.header.body as usize);
        let start = store.segments.read(self.position, bytes)?;
        Ok(
            match postcard::from_bytes::<(u64, u64, u64)>(&start.unwrap_or_default()) {
                Ok((_revision, _log_time_ms, wall_ms @ 1..)) => wall_ms,
                _ => self.header.wall_ms,
            },
        )
    }

    /// Reads and decodes the page; `None` if it has been trimmed.
    ///
    /// # Errors
    ///
    /// The disk fails, or the page is damaged.
    pub(super) fn read(&self, store: &Store) -> io::Result<Option<HistoryPage>> {
        let Self { first, header, .. } = *self;
        let Some(body) = store.segments.read(self.position, header.body as usize)? else {
            return Ok(None);
        };
        if self.checksum(&body) != self.crc {
            return Err(damaged(format!("page {first} is damaged")));
        }
        let mut sets = Vec::with_capacity(header.sets as usize);
        let mut rest = &body[..];
        while !rest.is_empty() {
            let (set, left) =
                StoredSet::take(rest).map_err(|error| damaged(format!("page {first}: {error}")))?;
            sets.push(set);
            rest = left;
        }
        match sets.len() == header.sets as usize && !sets.is_empty() {
            true => Ok(Some(HistoryPage {
                first,
                header,
                sets,
                body,
            })),
            false => Err(damaged(format!(
                "page {first} has the wrong number of change sets"
            ))),
        }
    }
}

/// Writes a page, then its index entry.
///
/// # Errors
///
/// The store fails.
pub(super) fn write(
    store: &Store,
    first: u64,
    header: PageHeader,
    body: &[u8],
) -> io::Result<PageRecord> {
    let mut stored = PageRecord {
        first,
        header,
        position: store.segments.append(body)?,
        crc: 0,
    };
    stored.crc = stored.checksum(body);
    store.index.insert(&page_name(first), &stored.encode())?;
    Ok(stored)
}

/// Returns the newest page that begins at a revision or before it.
///
/// # Errors
///
/// The store fails, or the page's record is damaged.
pub(super) fn at_or_below(index: &Index, revision: u64) -> io::Result<Option<PageRecord>> {
    let last = index.last(&page_name(0), &page_name(revision))?;
    last.map(|(name, record)| PageRecord::decode(&name, &record))
        .transpose()
}

/// Returns the first page after the one that begins with revision `first`.
///
/// # Errors
///
/// The store fails, or the page's record is damaged.
pub(super) fn next(index: &Index, first: u64) -> io::Result<Option<PageRecord>> {
    let Some(from) = first.checked_add(1) else {
        return Ok(None);
    };
    let next = index.first(&page_name(from), &page_name(u64::MAX))?;
    next.map(|(name, record)| PageRecord::decode(&name, &record))
        .transpose()
}

/// Returns the stored page with the first change after a revision.
///
/// # Errors
///
/// The store fails, or that page is missing and a later one is not.
pub(super) fn following(index: &Index, revision: u64) -> io::Result<Option<PageRecord>> {
    // In the other order, the wanted page and the next could be stored between the two look-ups.
    let later = next(index, revision)?;
    if later.is_some_and(|page| page.header.after <= revision) {
        return Ok(later);
    }
    match at_or_below(index, revision)?.filter(|page| page.header.last > revision) {
        None if later.is_some() => Err(damaged(format!("revisions after {revision} are missing"))),
        page => Ok(page),
    }
}

/// The pages up to `end` hold every change up to `revision`.
#[derive(Debug, Default)]
pub(super) struct SyncPoint {
    pub(super) revision: u64,
    pub(super) end: EndOffset,
    pub(super) pins: SegmentPins,
}

/// Records a point that is durable.
///
/// # Errors
///
/// The store fails.
pub(super) fn note_synced(index: &Index, point: &SyncPoint) -> io::Result<()> {
    let numbers = [point.revision, point.end.segment, point.end.offset];
    let mut record = numbers.map(u64::to_be_bytes).concat();
    for pin in &point.pins {
        encoding::append(&pin, &mut record)?;
    }
    index.insert(META_SYNCED, &record)
}

/// Returns the point that [`note_synced`] has recorded last, or zeros if there is none.
///
/// # Errors
///
/// The store fails, or the record is damaged.
pub(super) fn synced(index: &Index) -> io::Result<SyncPoint> {
    let Some(noted) = index.get(META_SYNCED)? else {
        return Ok(SyncPoint::default());
    };
    let (revision, segment, offset) = (number(&noted, 0)?, number(&noted, 8)?, number(&noted, 16)?);
    let (mut pins, mut rest) = (SegmentPins::new(), &noted[24..]);
    while !rest.is_empty() {
        let ((pinned, last), left) = postcard::take_from_bytes::<(u64, u64)>(rest)
            .map_err(|error| damaged(format!("the record of the last sync: {error}")))?;
        // The history may have gone back since.
        pins.insert(pinned, last.min(revision));
        rest = left;
    }
    let end = EndOffset { segment, offset };
    Ok(SyncPoint {
        revision,
        end,
        pins,
    })
}
