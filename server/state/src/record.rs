//! One version of a key: its value and metadata.
//!
//! Records take most of a node's memory. With its reference counts, a record fills an 80-byte block
//! of the allocator, and its value is a second block.

use std::cell::RefCell;
use std::sync::Arc;

use bytes::Bytes;
use conclave_shared::plan::PlanRecord;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::{ContentType, LeaseId, texts};

/// Number of labels cached per thread.
const CACHED_LABELS: usize = 256;

thread_local! {
    static LABELS: RefCell<[Option<Arc<Labels>>; CACHED_LABELS]> = const { RefCell::new([const { None }; CACHED_LABELS]) };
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
    pub expiry: Expiry,
}

/// A record's content type and origin. Many records share one such pair.
#[derive(Debug, PartialEq, Eq)]
pub struct Labels {
    content_type: ContentType,
    origin: Arc<str>,
}

impl Labels {
    /// Returns the pair, from a per-thread cache if possible.
    #[must_use]
    pub fn shared(content_type: &str, origin: &str) -> Arc<Self> {
        let hash = xxh3_64_with_seed(origin.as_bytes(), xxh3_64(content_type.as_bytes()));
        LABELS.with_borrow_mut(|cache| match &mut cache[hash as usize % CACHED_LABELS] {
            Some(known) if *known.content_type == *content_type && *known.origin == *origin => {
                known.clone()
            }
            slot => Arc::clone(slot.insert(Arc::new(Self {
                content_type: texts::shared(content_type),
                origin: texts::shared(origin),
            }))),
        })
    }
}

/// When a key ends. The first two variants have the encoding of an `Option`, which this field was
/// in format 3.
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
        match self.expiry {
            Expiry::At(at) => Some(at.saturating_sub(now_ms)),
            Expiry::Never | Expiry::Lease(_) => None,
        }
    }

    /// Returns the lease that the key ends with.
    #[must_use]
    pub const fn lease(&self) -> Option<LeaseId> {
        match self.expiry {
            Expiry::Lease(id) => Some(id),
            Expiry::Never | Expiry::At(_) => None,
        }
    }
}

impl PlanRecord for Record {
    fn content(&self) -> (&[u8], &str) {
        (&self.value, self.content_type())
    }

    fn is_temporary(&self) -> bool {
        self.expiry != Expiry::Never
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
    expiry: Expiry,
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
            expiry: self.expiry,
        };
        form.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Record {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let form = RecordForm::deserialize(deserializer)?;
        Ok(Self {
            value: form.value.into(),
            labels: Labels::shared(form.content_type, form.origin),
            create_revision: form.create_revision,
            mod_revision: form.mod_revision,
            version: form.version,
            expiry: form.expiry,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_and_its_reference_counts_fit_in_80_bytes() {
        assert!(size_of::<Record>() + 2 * size_of::<usize>() <= 80);
    }

    #[test]
    fn equal_labels_are_shared_and_others_keep_their_texts() {
        let first = Labels::shared("text/plain", "n1");
        assert!(Arc::ptr_eq(&first, &Labels::shared("text/plain", "n1")));
        // More pairs than cache slots.
        for number in 0..4 * CACHED_LABELS {
            let (content_type, origin) = ((number / 32).to_string(), (number % 32).to_string());
            let labels = Labels::shared(&content_type, &origin);
            assert_eq!(*labels.content_type, *content_type);
            assert_eq!(*labels.origin, *origin);
        }
    }
}
