//! The cluster's data format, which decides the commands that may be in the log.
//!
//! An empty state has [`FIRST_FORMAT`]. `Op::RaiseFormat` raises it for ever, once every member can
//! read the newer format. A new cluster's log begins with that command.

use super::{Key, LeaseId, Op, Put, TxnCondition, TxnOp};

/// The format of version 0.2.0.
pub const FIRST_FORMAT: u8 = 3;
/// Adds leases, batches, compaction and keys with a leading slash.
pub const LEASE_FORMAT: u8 = 4;
/// The highest format that this version reads and writes.
pub const HIGHEST_FORMAT: u8 = LEASE_FORMAT;

impl Key {
    /// Returns true if only a cluster with [`LEASE_FORMAT`] may have this key.
    #[must_use]
    pub fn has_leading_slash(&self) -> bool {
        self.starts_with('/')
    }
}

impl Op {
    /// Returns a lease that the operation needs.
    #[must_use]
    pub fn lease(&self) -> Option<LeaseId> {
        match self {
            Self::Put { put, .. } => put.lease(),
            Self::Transaction(transaction) => transaction.operations().find_map(|op| match op {
                TxnOp::Put { put, .. } => put.lease(),
                TxnOp::Get { .. } | TxnOp::Delete { .. } | TxnOp::DeletePrefix { .. } => None,
            }),
            Self::RevokeLease(access) => Some(access.id),
            _ => None,
        }
    }

    /// Returns true if the operation may be proposed only in a cluster with [`LEASE_FORMAT`].
    #[must_use]
    pub fn needs_lease_format(&self) -> bool {
        match self {
            Self::Put { put, .. } => is_new(put),
            Self::PutMany { puts } => puts.iter().any(is_new),
            Self::Delete { key, .. } => key.has_leading_slash(),
            Self::DeletePrefix { prefix } => prefix.starts_with('/'),
            Self::Transaction(transaction) => {
                let mut conditions = transaction.conditions.iter();
                conditions.any(
                    |it| matches!(it, TxnCondition::Key { key, .. } if key.has_leading_slash()),
                ) || transaction.operations().any(is_new_operation)
            }
            Self::GrantLease { .. }
            | Self::RenewLeases { .. }
            | Self::RevokeLease(_)
            | Self::Batch(_)
            | Self::Compact { .. } => true,
            Self::AllocateNode { .. }
            | Self::SettleRequest { .. }
            | Self::AcquireLock { .. }
            | Self::RenewLock { .. }
            | Self::KeepClaims { .. }
            | Self::ReleaseLock { .. }
            | Self::Tick
            | Self::RaiseFormat { .. } => false,
        }
    }
}

fn is_new(put: &Put) -> bool {
    put.key.has_leading_slash() || put.lease().is_some()
}

fn is_new_operation(op: &TxnOp) -> bool {
    match op {
        TxnOp::Get { key } | TxnOp::Delete { key, .. } => key.has_leading_slash(),
        TxnOp::Put { put, .. } => is_new(put),
        TxnOp::DeletePrefix { prefix } => prefix.starts_with('/'),
    }
}
