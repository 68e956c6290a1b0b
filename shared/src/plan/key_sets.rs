//! Plans that a client makes from listed keys: apply, copy and move.

use std::collections::BTreeMap;

use super::{PlanAction, PlanRecord, PlanSummary, is_reserved, join_by_key};

/// Limits what the guards add to the log entry of a small change.
const MAX_GUARDS: usize = 1_000;
/// A guard compares a value up to this size, so that writing it again is no conflict.
const GUARD_VALUE_BYTES: usize = 256;

/// A stored or wanted value.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PlanValue {
    pub bytes: Vec<u8>,
    pub content_type: String,
    /// The revision of a stored key's last write.
    pub revision: u64,
    /// The key has a TTL or a lease.
    pub is_temporary: bool,
}

impl PlanRecord for PlanValue {
    fn value_and_type(&self) -> (&[u8], &str) {
        (&self.bytes, &self.content_type)
    }

    fn is_temporary(&self) -> bool {
        self.is_temporary
    }
}

/// Values by the whole names of their keys.
pub type KeySet = BTreeMap<Vec<u8>, PlanValue>;

/// One key of a plan.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlanEntry {
    pub key: Vec<u8>,
    /// `Keep` only for a guard, and for the target of a move that has the value already.
    pub action: PlanAction,
    pub before: Option<PlanValue>,
    pub after: Option<PlanValue>,
    /// The entry deletes the source of a move, and shares a transaction with the entry before it.
    pub(super) ends_move: bool,
    /// The condition is on the value of `before`, instead of its revision.
    pub(super) compares_value: bool,
}

impl PlanEntry {
    fn new(key: Vec<u8>, before: Option<PlanValue>, after: Option<PlanValue>) -> Self {
        let action = PlanAction::of(&key, before.as_ref(), after.as_ref());
        Self {
            key,
            action,
            before,
            after,
            ends_move: false,
            compares_value: false,
        }
    }

    /// Returns guards for the first keys that have their wanted values already. A guard writes
    /// nothing, but fails its transaction if the key has changed.
    #[must_use]
    pub fn guards(current: &KeySet, wanted: &KeySet) -> Vec<Self> {
        let equal = current.iter().filter(|(key, value)| {
            !value.is_temporary
                && !is_reserved(key)
                && PlanAction::of(key, Some(*value), wanted.get(*key)) == PlanAction::Keep
        });
        let guards = equal.take(MAX_GUARDS).map(|(key, value)| {
            let small = Some(&value.bytes).filter(|it| it.len() <= GUARD_VALUE_BYTES);
            let before = PlanValue {
                bytes: small.cloned().unwrap_or_default(),
                revision: value.revision,
                ..PlanValue::default()
            };
            Self {
                action: PlanAction::Keep,
                compares_value: small.is_some(),
                ..Self::new(key.clone(), Some(before), None)
            }
        });
        guards.collect()
    }
}

/// The keys to write, and those that are skipped.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Plan {
    pub entries: Vec<PlanEntry>,
}

impl Plan {
    /// Returns the plan that gives the keys their wanted values. With `prunes`, it deletes the others.
    #[must_use]
    pub fn between(current: KeySet, wanted: KeySet, prunes: bool) -> Self {
        let entries = join_by_key(current, wanted)
            .filter(|(_, (_, after))| prunes || after.is_some())
            .map(|(key, (before, after))| PlanEntry::new(key, before, after))
            .filter(|entry| entry.action != PlanAction::Keep);
        Self {
            entries: entries.collect(),
        }
    }

    /// Returns the plan that copies each source to the key that `target_of` names. With `moves`, it
    /// deletes each source whose target then has its value. No target may be a source.
    #[must_use]
    pub fn copy(
        sources: KeySet,
        mut targets: KeySet,
        target_of: impl Fn(&[u8]) -> Vec<u8>,
        moves: bool,
    ) -> Self {
        let mut entries = Vec::new();
        for (key, value) in sources {
            let target = target_of(&key);
            if is_reserved(&key) || is_reserved(&target) {
                continue;
            }
            let before = targets.remove(&target);
            let write = PlanEntry::new(target, before, Some(value.clone()));
            let removal = PlanEntry::new(key, Some(value), None);
            match (removal.action, write.action) {
                (PlanAction::Skip(_), _) => entries.push(removal),
                (_, PlanAction::Keep | PlanAction::Write(_)) if moves => {
                    entries.extend([
                        write,
                        PlanEntry {
                            ends_move: true,
                            ..removal
                        },
                    ]);
                }
                (_, PlanAction::Keep) => {}
                _ => entries.push(write),
            }
        }
        Self { entries }
    }

    /// Counts the entries. `shown` gives a key's name for display.
    #[must_use]
    pub fn summary(&self, shown: impl Fn(&[u8]) -> String) -> PlanSummary {
        let mut summary = PlanSummary::default();
        for entry in &self.entries {
            summary.count(entry.action, || shown(&entry.key));
        }
        summary
    }
}
