//! One version of a key: its value and metadata.
//!
//! Records take most of a node's memory. With its reference counts, a record fills an 80-byte block
//! of the allocator, and its value is a second block.

use std::cell::RefCell;
use std::sync::Arc;

use bytes::Bytes;
use conclave_shared::plan::PlanRecord;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::interner::Interner;
use super::{ContentType, LeaseId, Lifetime, texts};

/// Bytes in which a record keeps the wall time of its write. They last for two million years.
const TIME_BYTES: usize = 7;
/// Most bytes that the tags, lengths and time of an author add to a record's encoding.
const AUTHOR_FRAMING_BYTES: usize = 12;

thread_local! {
    static LABELS: RefCell<Interner<Labels>> = const { RefCell::new(Interner::new()) };
}

/// A key's value and metadata.
#[derive(Debug, PartialEq, Eq)]
pub struct Record {
    pub value: Box<[u8]>,
    pub labels: Arc<Labels>,
    /// Revision of the write that created the key.
    pub create_revision: u64,
    /// Revision of the last write.
    pub mod_revision: u64,
    /// Number of writes to the key, starting at 1 when it is created.
    pub version: u64,
    /// The [`Expiry`] is kept in two parts, so that the time fits where it would have padding.
    expiry_kind: ExpiryKind,
    expiry_number: u64,
    /// Little-endian; 0 if the time is unknown.
    modified_ms: [u8; TIME_BYTES],
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ExpiryKind {
    Never,
    At,
    Lease,
}

/// A record's content type, origin and author. Many records share one such set.
#[derive(Debug, PartialEq, Eq)]
pub struct Labels {
    content_type: ContentType,
    origin: Arc<str>,
    author: Option<Arc<str>>,
}

impl Labels {
    /// Returns labels without an author.
    #[must_use]
    pub fn shared(content_type: &str, origin: &str) -> Arc<Self> {
        Self::with_author(content_type, origin, None)
    }

    /// Returns the labels, from a per-thread table if possible.
    #[must_use]
    pub fn with_author(content_type: &str, origin: &str, author: Option<&str>) -> Arc<Self> {
        let texts = [content_type, origin].into_iter().chain(author);
        let hash = texts.fold(0, |seed, text| xxh3_64_with_seed(text.as_bytes(), seed));
        let is_equal = |known: &Self| {
            *known.content_type == *content_type
                && *known.origin == *origin
                && known.author.as_deref() == author
        };
        let make = || Self {
            content_type: texts::shared(content_type),
            origin: texts::shared(origin),
            author: author.map(texts::shared),
        };
        LABELS.with_borrow_mut(|all| all.share(hash, is_equal, make))
    }
}

/// When a key ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Expiry {
    Never,
    /// At this log time.
    At(u64),
    Lease(LeaseId),
}

/// The revisions and version number that identify one version of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamps {
    /// Revision of the write that created the key.
    pub create_revision: u64,
    /// Revision of the last write.
    pub mod_revision: u64,
    /// Number of writes to the key, starting at 1 when it is created.
    pub version: u64,
}

impl Record {
    /// Returns a record without the time of its write.
    #[must_use]
    pub const fn new(
        value: Box<[u8]>,
        labels: Arc<Labels>,
        stamps: Stamps,
        expiry: Expiry,
    ) -> Self {
        let (expiry_kind, expiry_number) = match expiry {
            Expiry::Never => (ExpiryKind::Never, 0),
            Expiry::At(at) => (ExpiryKind::At, at),
            Expiry::Lease(id) => (ExpiryKind::Lease, id.0),
        };
        Self {
            value,
            labels,
            create_revision: stamps.create_revision,
            mod_revision: stamps.mod_revision,
            version: stamps.version,
            expiry_kind,
            expiry_number,
            modified_ms: [0; TIME_BYTES],
        }
    }

    /// Sets the time of the write, in milliseconds since 1970. 0 stands for an unknown time.
    #[must_use]
    pub fn written_at(mut self, wall_time_ms: u64) -> Self {
        let latest = (1 << (8 * TIME_BYTES)) - 1;
        let bytes = wall_time_ms.min(latest).to_le_bytes();
        self.modified_ms.copy_from_slice(&bytes[..TIME_BYTES]);
        self
    }

    /// Returns a copy with an empty value.
    #[must_use]
    pub fn without_value(&self) -> Self {
        Self {
            value: Box::default(),
            labels: self.labels.clone(),
            ..*self
        }
    }

    /// Returns when the key ends.
    #[must_use]
    pub const fn expiry(&self) -> Expiry {
        match self.expiry_kind {
            ExpiryKind::Never => Expiry::Never,
            ExpiryKind::At => Expiry::At(self.expiry_number),
            ExpiryKind::Lease => Expiry::Lease(LeaseId(self.expiry_number)),
        }
    }

    /// Returns the lifetime with which a write at log time `now_ms` keeps the key's end.
    pub(super) const fn lifetime(&self, now_ms: u64) -> Lifetime {
        match self.expiry() {
            Expiry::Never => Lifetime::Forever,
            Expiry::At(at) => Lifetime::Ttl(at.saturating_sub(now_ms)),
            Expiry::Lease(id) => Lifetime::Lease(id),
        }
    }

    /// Returns the client label of the last write; `None` if it had none, or came before format 6.
    #[must_use]
    pub fn modified_by(&self) -> Option<&str> {
        self.labels.author.as_deref()
    }

    /// Returns the wall time of the last write, in milliseconds since 1970; `None` if that write
    /// came before format 6.
    #[must_use]
    pub fn modified_ms(&self) -> Option<u64> {
        let mut bytes = [0; 8];
        bytes[..TIME_BYTES].copy_from_slice(&self.modified_ms);
        Some(u64::from_le_bytes(bytes)).filter(|time| *time > 0)
    }

    /// Returns the client label and the time of the last write, unless both are unknown.
    pub(super) fn authorship(&self) -> Option<(Option<&str>, u64)> {
        match (self.modified_by(), self.modified_ms()) {
            (None, None) => None,
            (author, time) => Some((author, time.unwrap_or(0))),
        }
    }

    /// Returns an upper bound on what the author and the time add to the record's encoding.
    pub(super) fn author_bytes(&self) -> usize {
        self.authorship().map_or(0, |(author, _)| {
            AUTHOR_FRAMING_BYTES + author.map_or(0, str::len)
        })
    }

    /// Returns the value without copying it. The result keeps the record in memory.
    #[must_use]
    pub fn shared_value(self: &Arc<Self>) -> Bytes {
        Bytes::from_owner(ValueOf(self.clone()))
    }

    /// Returns the content type that the value was written with.
    #[must_use]
    pub fn content_type(&self) -> &ContentType {
        &self.labels.content_type
    }

    /// Returns the name of the node that received the last write from the client.
    #[must_use]
    pub fn origin(&self) -> &str {
        &self.labels.origin
    }

    /// Returns this record's revisions and version number.
    #[must_use]
    pub const fn stamps(&self) -> Stamps {
        Stamps {
            create_revision: self.create_revision,
            mod_revision: self.mod_revision,
            version: self.version,
        }
    }

    /// Returns the remaining TTL in milliseconds at log time `now_ms`; `None` if the key has no
    /// TTL.
    #[must_use]
    pub const fn ttl_ms(&self, now_ms: u64) -> Option<u64> {
        match self.expiry() {
            Expiry::At(at) => Some(at.saturating_sub(now_ms)),
            Expiry::Never | Expiry::Lease(_) => None,
        }
    }

    /// Returns the lease that the key ends with.
    #[must_use]
    pub const fn lease(&self) -> Option<LeaseId> {
        match self.expiry() {
            Expiry::Lease(id) => Some(id),
            Expiry::Never | Expiry::At(_) => None,
        }
    }
}

impl PlanRecord for Record {
    fn value_and_type(&self) -> (&[u8], &str) {
        (&self.value, self.content_type())
    }

    fn is_temporary(&self) -> bool {
        self.expiry() != Expiry::Never
    }
}

struct ValueOf(Arc<Record>);

impl AsRef<[u8]> for ValueOf {
    fn as_ref(&self) -> &[u8] {
        &self.0.value
    }
}

/// A record as it is stored and sent. The format rules in [`super::command`] apply.
#[derive(Serialize, Deserialize)]
struct RecordForm<'a> {
    #[serde(serialize_with = "as_bytes")]
    value: &'a [u8],
    content_type: &'a str,
    create_revision: u64,
    mod_revision: u64,
    version: u64,
    origin: &'a str,
    #[serde(borrow)]
    end: RecordEnd<'a>,
}

/// The last field of a stored record. The first three variants are an [`Expiry`], as before format 6.
/// The first two have the encoding of an `Option`, which this field was in format 3.
#[derive(Serialize, Deserialize)]
enum RecordEnd<'a> {
    Never,
    At(u64),
    Lease(LeaseId),
    Format6 {
        expiry: Expiry,
        #[serde(borrow)]
        modified_by: Option<&'a str>,
        modified_ms: u64,
    },
}

/// serde would write a slice byte by byte.
fn as_bytes<S: Serializer>(value: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_bytes(value)
}

impl Serialize for Record {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let form = RecordForm {
            value: &self.value,
            content_type: self.content_type(),
            create_revision: self.create_revision,
            mod_revision: self.mod_revision,
            version: self.version,
            origin: self.origin(),
            end: match (self.authorship(), self.expiry()) {
                (None, Expiry::Never) => RecordEnd::Never,
                (None, Expiry::At(at)) => RecordEnd::At(at),
                (None, Expiry::Lease(id)) => RecordEnd::Lease(id),
                (Some((modified_by, modified_ms)), expiry) => RecordEnd::Format6 {
                    expiry,
                    modified_by,
                    modified_ms,
                },
            },
        };
        form.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Record {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let form = RecordForm::deserialize(deserializer)?;
        let (expiry, author, modified_ms) = match form.end {
            RecordEnd::Never => (Expiry::Never, None, 0),
            RecordEnd::At(at) => (Expiry::At(at), None, 0),
            RecordEnd::Lease(id) => (Expiry::Lease(id), None, 0),
            RecordEnd::Format6 {
                expiry,
                modified_by,
                modified_ms,
            } => (expiry, modified_by, modified_ms),
        };
        let labels = Labels::with_author(form.content_type, form.origin, author);
        let stamps = Stamps {
            create_revision: form.create_revision,
            mod_revision: form.mod_revision,
            version: form.version,
        };
        Ok(Self::new(form.value.into(), labels, stamps, expiry).written_at(modified_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::interner::MAX_INTERNED_VALUES;

    #[test]
    fn a_record_and_its_reference_counts_fit_in_80_bytes() {
        assert!(size_of::<Record>() + 2 * size_of::<usize>() <= 80);
    }

    #[test]
    fn equal_labels_are_shared_and_others_keep_their_texts() {
        let first = Labels::shared("text/plain", "n1");
        assert!(Arc::ptr_eq(&first, &Labels::shared("text/plain", "n1")));
        // More pairs than the table holds.
        for number in 0..2 * MAX_INTERNED_VALUES {
            let (content_type, origin) = ((number / 32).to_string(), (number % 32).to_string());
            let labels = Labels::shared(&content_type, &origin);
            assert_eq!(*labels.content_type, *content_type);
            assert_eq!(*labels.origin, *origin);
        }
    }
}
