//! Actions on several keys: what their preview shows, and what they have written.

mod outline;
mod progress;
#[cfg(test)]
mod tests;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use conclave_shared::{
    Envelope,
    plan::{Difference, PlanValue},
};

use super::{key_id, news::LiveEvent, text::count, value::record::KeyRecord};

pub use outline::{PlanOutline, PlanStep, RollbackReply, RollbackScope};
pub use progress::PlanProgress;

/// Maximum number of keys in a list of changes. Further ones are only counted.
pub const MAX_LISTED_KEYS: usize = 1_000;

/// Where one side of a key's diff comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ValueSource {
    Absent,
    /// The history, at this revision.
    At(u64),
    Known(PlanValue),
}

/// One key in a list of changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangedKey {
    pub id: String,
    pub change: Difference,
    pub old: ValueSource,
    pub new: ValueSource,
}

impl ChangedKey {
    /// Returns the change of a key from one revision to another.
    #[must_use]
    pub fn between(id: String, change: Difference, from: u64, to: u64) -> Self {
        let (old, new) = match change {
            Difference::Added => (ValueSource::Absent, ValueSource::At(to)),
            Difference::Changed => (ValueSource::At(from), ValueSource::At(to)),
            Difference::Removed => (ValueSource::At(from), ValueSource::Absent),
        };
        Self {
            id,
            change,
            old,
            new,
        }
    }

    /// Returns `None` unless the event is that of a key.
    #[must_use]
    pub fn of_event(event: &LiveEvent) -> Option<Self> {
        let LiveEvent::Key(_, event) = event else {
            return None;
        };
        let change = match (event.previous_revision, event.bytes) {
            (_, None) => Difference::Removed,
            (None, _) => Difference::Added,
            _ => Difference::Changed,
        };
        Some(Self::between(
            key_id::of_change(event),
            change,
            event.revision - 1,
            event.revision,
        ))
    }
}

/// Returns a listed record as a plan needs it.
#[must_use]
pub fn value_of(record: Envelope) -> PlanValue {
    PlanValue {
        bytes: match record.value_base64 {
            Some(encoded) => BASE64_STANDARD.decode(encoded).unwrap_or_default(),
            None => record.value.unwrap_or_default().into_bytes(),
        },
        content_type: record.content_type,
        revision: record.mod_revision,
        is_temporary: record.ttl_ms.is_some() || record.lease.is_some(),
    }
}

impl KeyRecord {
    #[must_use]
    pub fn plan_value(&self) -> PlanValue {
        PlanValue {
            bytes: self.bytes.clone(),
            content_type: self.content_type.clone(),
            revision: self.revision,
            is_temporary: self.ttl_ms.is_some() || self.lease.is_some(),
        }
    }
}

/// Formats a key count.
#[must_use]
pub fn counted(keys: u64) -> String {
    count(keys, "key", "keys")
}
