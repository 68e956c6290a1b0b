//! Evaluates a transaction's conditions and runs the chosen branch atomically.

use conclave_shared::limits;

use super::{ApplyContext, holds};
use crate::state::{Outcome, Put, Rejection, State, TxnCommand, TxnCondition, TxnOp, TxnResult};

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
        if let Err(rejection) = self.check_leases(puts) {
            return Outcome::Rejected(rejection);
        }
        let bytes: u64 = ops.iter().map(|op| self.returned_bytes(ops, op)).sum();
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

    /// Returns an upper bound on the size of the value that `op` returns. `ops` is the branch that
    /// contains `op`.
    fn returned_bytes(&self, ops: &[TxnOp], op: &TxnOp) -> u64 {
        let stored = |key| self.get(key).map_or(0, |record| record.value.len());
        let bytes = match op {
            // A get may return a value put by the same transaction.
            TxnOp::Get { key } => {
                let put = ops.iter().find_map(|op| match op {
                    TxnOp::Put { put, .. } if put.key == *key => Some(put.value.len()),
                    _ => None,
                });
                put.unwrap_or(0).max(stored(key))
            }
            TxnOp::Put {
                put: Put { key, .. },
                return_previous: true,
            }
            | TxnOp::Delete {
                key,
                return_previous: true,
            } => stored(key),
            TxnOp::Put { .. } | TxnOp::Delete { .. } | TxnOp::DeletePrefix { .. } => 0,
        };
        bytes as u64
    }

    fn condition_holds(&self, condition: &TxnCondition) -> bool {
        match condition {
            TxnCondition::Key { key, condition } => {
                holds(condition, self.get(key).map(AsRef::as_ref))
            }
            TxnCondition::Lock { lock, token } => self
                .locks
                .get(lock)
                .is_some_and(|lock| lock.token == *token),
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
