//! The keys that differ between two folders, or between two revisions of one.

use std::sync::Arc;

use conclave_shared::{
    api::folders::KeyDiff,
    plan::{KeySet, Plan, PlanAction, PlanValue},
};

use super::names::moved;
use crate::model::{key_id, plan::value_of};

/// Differences that are listed at a time.
pub const PAGE_DIFFERENCES: usize = 100;

/// One key with its two values.
#[derive(Debug, PartialEq, Eq)]
pub struct ComparedValues {
    pub id: String,
    pub old: Option<PlanValue>,
    pub new: Option<PlanValue>,
    /// The key has a TTL or a lease on one side, so no plan writes it.
    pub is_skipped: bool,
}

impl From<KeyDiff> for ComparedValues {
    fn from(diff: KeyDiff) -> Self {
        Self {
            id: key_id::of_fields(&diff.key, diff.key_base64.as_deref()),
            old: diff.before.map(value_of),
            new: diff.after.map(value_of),
            is_skipped: diff.skipped,
        }
    }
}

/// What has changed in a folder after the revision `from`.
#[derive(Debug, Default)]
pub struct ChangesSince {
    pub from: u64,
    pub to: u64,
    pub keys: Vec<Arc<ComparedValues>>,
    /// The comparison ended before the folder's last key.
    pub is_partial: bool,
}

/// Returns the plan that makes `folder` equal to `other`.
#[must_use]
pub fn equalize(folder: &str, own: KeySet, other: &str, others: KeySet) -> Plan {
    let mut wanted = KeySet::new();
    for (key, value) in others {
        wanted.insert(moved(&key, other, folder), value);
    }
    Plan::between(own, wanted, true)
}

#[must_use]
pub fn differences(plan: Plan) -> Vec<Arc<ComparedValues>> {
    plan.entries
        .into_iter()
        .map(|entry| {
            Arc::new(ComparedValues {
                id: key_id::of(&entry.key),
                old: entry.before,
                new: entry.after,
                is_skipped: matches!(entry.action, PlanAction::Skip(_)),
            })
        })
        .collect()
}
