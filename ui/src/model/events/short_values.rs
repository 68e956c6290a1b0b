//! A change of a short value as `40 → 1`.

use conclave_shared::{KeyVersion, api::events::KeyChange};

use crate::model::{folder::rows::value_start, plan::value_of, value::secret::is_secret};

/// Longest value that a row shows, bytes.
const MAX_SHOWN_BYTES: u64 = 24;

/// Returns whether the values of a change are worth reading for its row.
#[must_use]
pub fn are_short(change: &KeyChange) -> bool {
    change.bytes.max(change.previous_bytes) <= Some(MAX_SHOWN_BYTES) && !is_secret(&change.key, b"")
}

/// Returns `None` unless both values are text, and among `versions`.
#[must_use]
pub fn describe(change: &KeyChange, versions: &[KeyVersion]) -> Option<String> {
    let at = |revision| {
        let record = versions
            .iter()
            .find(|it| it.revision == revision)?
            .record
            .clone()?;
        match value_start(&change.key, &value_of(record).bytes) {
            Err("empty") => Some("(empty)".to_owned()),
            text => text.ok(),
        }
    };
    Some(match (change.previous_revision, change.bytes) {
        (Some(old), Some(_)) => format!("{} → {}", at(old)?, at(change.revision)?),
        (Some(old), None) => format!("was {}", at(old)?),
        (None, _) => at(change.revision)?,
    })
}
