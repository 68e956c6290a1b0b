//! Plans: the difference between two sets of keys, written as transactions with a condition on the
//! revision of every key.
//!
//! This module has the rules, which [`Plan`] applies to the keys that a client has listed. Only a
//! rollback writes keys with a TTL, because only a node has their deadlines.

#[cfg(feature = "dotenv")]
pub mod dotenv;
pub mod export;
mod key_sets;
mod nested_json;
pub mod source;
#[cfg(test)]
mod tests;
mod transactions;

use std::cmp::Ordering;

use crate::api::access::ADMIN_KEYS;
pub use crate::api::folders::{Difference, PlanSummary};
use crate::limits;

pub use key_sets::{KeySet, Plan, PlanEntry, PlanValue};
pub use nested_json::JsonSlice;
pub use transactions::PlanPart;

/// What a plan needs to know of a key's record.
pub trait PlanRecord {
    /// Returns the value and its content type.
    fn value_and_type(&self) -> (&[u8], &str);

    /// Returns true if the key has a TTL or a lease, and so belongs to a running program.
    fn is_temporary(&self) -> bool;
}

/// What a plan does with one key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PlanAction {
    Keep,
    /// The key differs, but is temporary on one side.
    Skip(Difference),
    Write(Difference),
}

impl PlanAction {
    /// Returns the action that leads from `before` to `after`.
    #[must_use]
    pub fn of<R: PlanRecord>(key: &[u8], before: Option<&R>, after: Option<&R>) -> Self {
        let difference = match (before, after) {
            _ if is_reserved(key) => return Self::Keep,
            (None, Some(_)) => Difference::Added,
            (Some(_), None) => Difference::Removed,
            // A key that is equal now but will expire must be named too.
            (Some(old), Some(new))
                if old.value_and_type() != new.value_and_type()
                    || old.is_temporary() != new.is_temporary() =>
            {
                Difference::Changed
            }
            _ => return Self::Keep,
        };
        if before.into_iter().chain(after).any(R::is_temporary) {
            Self::Skip(difference)
        } else {
            Self::Write(difference)
        }
    }
}

/// Returns true for the keys of Conclave itself, which are never part of a plan.
#[must_use]
pub fn is_reserved(key: &[u8]) -> bool {
    key.starts_with(ADMIN_KEYS.as_bytes())
}

/// Joins two sequences that are sorted by key.
pub fn join_by_key<K: Ord, A, B>(
    left: impl IntoIterator<Item = (K, A)>,
    right: impl IntoIterator<Item = (K, B)>,
) -> impl Iterator<Item = (K, (Option<A>, Option<B>))> {
    let (mut left, mut right) = (left.into_iter().peekable(), right.into_iter().peekable());
    std::iter::from_fn(move || {
        let order = match (left.peek(), right.peek()) {
            (Some((one, _)), Some((other, _))) => one.cmp(other),
            (Some(_), None) => Ordering::Less,
            (None, _) => Ordering::Greater,
        };
        let (left_key, one) = left.next_if(|_| order.is_le()).unzip();
        let (right_key, other) = right.next_if(|_| order.is_ge()).unzip();
        Some((left_key.or(right_key)?, (one, other)))
    })
}

impl PlanSummary {
    /// Counts the action for one key.
    pub fn count(&mut self, action: PlanAction, name: impl FnOnce() -> String) {
        match action {
            PlanAction::Keep => {}
            PlanAction::Write(Difference::Added) => self.added += 1,
            PlanAction::Write(Difference::Changed) => self.changed += 1,
            PlanAction::Write(Difference::Removed) => self.removed += 1,
            PlanAction::Skip(_) => {
                self.skipped += 1;
                if self.skipped_keys.len() < limits::PAGE_ENTRIES {
                    self.skipped_keys.push(name());
                }
            }
        }
    }

    /// Returns the number of keys that are written or deleted.
    #[must_use]
    pub const fn writes(&self) -> u64 {
        self.added + self.changed + self.removed
    }
}

/// The room that is left in one transaction.
#[derive(Debug, Clone, Copy)]
pub struct PartRoom {
    /// A moved key counts once here, and twice in `operations`.
    pub keys: usize,
    pub operations: usize,
    pub bytes: usize,
}

impl PartRoom {
    /// The room of an empty transaction.
    pub const EMPTY: Self = Self {
        keys: limits::PLAN_KEYS,
        operations: limits::TXN_OPERATIONS,
        bytes: limits::BODY_BYTES,
    };

    /// Takes the room for one key. Returns false if it does not fit.
    pub const fn take(&mut self, operations: usize, bytes: usize) -> bool {
        let fits = self.keys > 0 && operations <= self.operations && bytes <= self.bytes;
        if fits {
            self.keys -= 1;
            self.operations -= operations;
            self.bytes -= bytes;
        }
        fits
    }
}
