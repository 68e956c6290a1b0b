//! Evaluates a transaction's conditions and runs the chosen branch atomically.

use std::collections::BTreeMap;

use conclave_shared::limits;

use super::{ApplyContext, holds};
use crate::{Key, Outcome, Put, Rejection, State, TxnCommand, TxnCondition, TxnOp, TxnResult};

impl State {
    pub(super) fn transact(
        &mut self,
        step: &mut ApplyContext<'_>,
        transaction: &TxnCommand,
    ) -> Outcome {
        let failed = transaction
            .conditions
            .iter()
            .position(|condition| !self.condition_holds(condition));
        let ops = match (failed, &transaction.or_else) {
            (None, _) => &transaction.then,
            (Some(_), Some(ops)) => ops,
            (Some(at), None) => {
                return Outcome::Rejected(Rejection::ConditionFailed { at: at as u64 });
            }
        };
        // For atomicity, all checks come before the first change.
        if let Some(rejection) = self.too_many(prefixes(ops)) {
            return Outcome::Rejected(rejection);
        }
        let puts = ops.iter().filter_map(|op| match op {
            TxnOp::Put { put, .. } => Some(put),
            TxnOp::Get { .. } | TxnOp::Delete { .. } | TxnOp::DeletePrefix { .. } => None,
        });
        if let Err(rejection) = self.check_leases(puts.clone()) {
            return Outcome::Rejected(rejection);
        }
        let bytes = self.returned_bytes(ops, puts);
        if bytes > limits::TXN_RESULT_BYTES as u64 {
            return Outcome::Rejected(Rejection::ResultsTooLong { bytes });
        }
        let before = step.changes.len();
        let results = ops.iter().map(|op| self.operate(step, op)).collect();
        let is_changed = step.changes.len() > before;
        Outcome::Transaction {
            succeeded: failed.is_none(),
            revision: if is_changed {
                step.index
            } else {
                self.revision
            },
            results,
        }
    }

    /// Returns an upper bound on the size of the values that a branch with these puts returns.
    fn returned_bytes<'a>(
        &self,
        ops: &[TxnOp],
        puts: impl DoubleEndedIterator<Item = &'a Put>,
    ) -> u64 {
        // The content types of a long transaction's results could exceed a peer message.
        let is_long = ops.len() > limits::OPS_PER_REQUEST;
        let size = |value: &[u8], kind: &str| value.len() + if is_long { kind.len() } else { 0 };
        let stored = |key: &Key| {
            self.get(key)
                .map_or(0, |it| size(&it.value, it.content_type()))
        };
        let mut written = BTreeMap::new();
        if ops.iter().any(|op| matches!(op, TxnOp::Get { .. })) {
            written.extend(
                puts.rev()
                    .map(|put| (&put.key, size(&put.value, &put.content_type))),
            );
        }
        let each = ops.iter().map(|op| match op {
            // A get may return a value put by the same transaction.
            TxnOp::Get { key } => written.get(key).copied().unwrap_or(0).max(stored(key)),
            TxnOp::Put {
                put: Put { key, .. },
                return_previous: true,
            }
            | TxnOp::Delete {
                key,
                return_previous: true,
            } => stored(key),
            TxnOp::Put { .. } | TxnOp::Delete { .. } | TxnOp::DeletePrefix { .. } => 0,
        });
        each.map(|bytes| bytes as u64).sum()
    }

    fn condition_holds(&self, condition: &TxnCondition) -> bool {
        match condition {
            TxnCondition::Key { key, condition } => {
                holds(condition, self.get(key).map(AsRef::as_ref))
            }
            TxnCondition::Lock { lock, token } => self
                .locks
                .get(lock)
                .is_some_and(|lock| lock.holder_of_token(*token).is_some()),
        }
    }

    fn operate(&mut self, step: &mut ApplyContext<'_>, op: &TxnOp) -> TxnResult {
        match op {
            TxnOp::Get { key } => TxnResult::Got(self.get(key).cloned()),
            TxnOp::Put {
                put,
                return_previous,
            } => {
                let (record, previous) = self.put(step, put);
                TxnResult::Put {
                    stamps: record.stamps(),
                    previous: previous.filter(|_| *return_previous),
                }
            }
            TxnOp::Delete {
                key,
                return_previous,
            } => {
                let old = self.delete(step, key);
                TxnResult::Deleted {
                    keys: u64::from(old.is_some()),
                    previous: old.filter(|_| *return_previous),
                }
            }
            TxnOp::DeletePrefix { prefix } => TxnResult::Deleted {
                keys: self.delete_prefix(step, prefix),
                previous: None,
            },
        }
    }
}

fn prefixes(ops: &[TxnOp]) -> impl Iterator<Item = &str> {
    ops.iter().filter_map(|op| match op {
        TxnOp::DeletePrefix { prefix } => Some(prefix.as_str()),
        TxnOp::Get { .. } | TxnOp::Put { .. } | TxnOp::Delete { .. } => None,
    })
}
