//! Transactions: conditions, and two lists of operations, one of which runs atomically.

use std::sync::Arc;

use conclave_shared::limits;
use serde::{Deserialize, Serialize};

use super::{Key, KeyCondition, LockName, Put, Record, Stamps};

/// Runs `then` if all conditions hold, and `or_else` otherwise. The branch is applied atomically,
/// at one revision.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TxnCommand {
    pub conditions: Vec<TxnCondition>,
    pub then: Vec<TxnOp>,
    /// If `None`, a failed condition rejects the transaction.
    pub or_else: Option<Vec<TxnOp>>,
}

/// A condition of a transaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TxnCondition {
    Key {
        key: Key,
        condition: KeyCondition,
    },
    /// The lock is held under this token.
    Lock {
        lock: LockName,
        token: u64,
    },
}

/// One operation. Each sees the effects of the preceding operations.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TxnOp {
    Get {
        key: Key,
    },
    Put {
        put: Put,
        return_previous: bool,
    },
    /// Deleting an absent key is not an error.
    Delete {
        key: Key,
        return_previous: bool,
    },
    DeletePrefix {
        prefix: String,
    },
}

/// The result of one operation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TxnResult {
    Got(Option<Arc<Record>>),
    Put {
        stamps: Stamps,
        previous: Option<Arc<Record>>,
    },
    Deleted {
        keys: u64,
        previous: Option<Arc<Record>>,
    },
}

/// Returns the size of the entries of a long transaction without their keys and values. Limits on
/// the size of proposals and of peer messages must count it.
pub(super) const fn entry_bytes(entries: usize) -> usize {
    const ENTRY_BYTES: usize = 128;
    entries.saturating_sub(limits::OPS_PER_REQUEST) * ENTRY_BYTES
}

impl TxnOp {
    /// Returns `None` for an operation on a prefix.
    #[must_use]
    pub const fn key(&self) -> Option<&Key> {
        match self {
            Self::Get { key }
            | Self::Put {
                put: Put { key, .. },
                ..
            }
            | Self::Delete { key, .. } => Some(key),
            Self::DeletePrefix { .. } => None,
        }
    }
}

impl TxnCommand {
    /// Returns the number of conditions and operations.
    pub(super) fn entries(&self) -> usize {
        self.conditions.len() + self.operations().count()
    }

    /// Returns the operations of both branches.
    pub fn operations(&self) -> impl Iterator<Item = &TxnOp> {
        self.then.iter().chain(self.or_else.iter().flatten())
    }

    /// Returns an upper bound on the number of key operations.
    #[must_use]
    pub fn work(&self) -> usize {
        let of = |ops: &[TxnOp]| {
            let each = ops.iter().map(|op| match op {
                TxnOp::DeletePrefix { .. } => limits::RECURSIVE_DELETE_KEYS,
                TxnOp::Get { .. } | TxnOp::Put { .. } | TxnOp::Delete { .. } => 1,
            });
            each.sum::<usize>()
        };
        let or_else = self.or_else.as_deref().map_or(0, of);
        self.conditions.len() + of(&self.then).max(or_else)
    }

    /// Returns the size of the transaction's keys and values, in bytes.
    pub(super) fn bytes(&self) -> usize {
        let conditions = self.conditions.iter().map(|condition| match condition {
            TxnCondition::Key { key, condition } => key.len() + condition.bytes(),
            TxnCondition::Lock { lock, .. } => lock.len(),
        });
        let ops = self.operations().map(|op| match op {
            TxnOp::Get { key } | TxnOp::Delete { key, .. } => key.len(),
            TxnOp::Put { put, .. } => put.bytes(),
            TxnOp::DeletePrefix { prefix } => prefix.len(),
        });
        conditions.chain(ops).sum::<usize>() + entry_bytes(self.entries())
    }
}
