//! The cluster's data format, which decides the commands that may be in the log.
//!
//! An empty state has [`FIRST_FORMAT`]. `Op::RaiseFormat` raises it for ever, once every member can
//! read the newer format. A new cluster's log begins with that command.

use conclave_shared::limits;

use super::{Key, LeaseId, Op, Put, Step, TxnCondition, TxnOp};

/// The format of version 0.2.0.
pub const FIRST_FORMAT: u8 = 3;
/// Adds leases, batches, compaction and keys with a leading slash.
pub const LEASE_FORMAT: u8 = 4;
/// Adds binary and long keys, longer transactions, and larger deletes in batches.
pub const BINARY_FORMAT: u8 = 5;
/// The highest format that this version reads and writes.
pub const HIGHEST_FORMAT: u8 = BINARY_FORMAT;
/// Ends the refusal of a request that only [`BINARY_FORMAT`] allows.
pub const BINARY_FORMAT_ADVICE: &str = "needs data format 5. Switch with `conclave format 5`: after \
    that, no member can go back to version 0.3.0";

impl Key {
    /// Returns true if only a cluster with [`LEASE_FORMAT`] may have this key.
    #[must_use]
    pub fn has_leading_slash(&self) -> bool {
        self.starts_with("/")
    }

    /// Returns true if only a cluster with [`BINARY_FORMAT`] may have this key.
    #[must_use]
    pub fn needs_binary_format(&self) -> bool {
        self.as_text()
            .is_none_or(|text| text.len() > limits::KEY_BYTES)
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

    /// Returns true if the operation names a key that [needs](Key::needs_binary_format) format 5.
    #[must_use]
    pub fn needs_binary_format(&self) -> bool {
        match self {
            Self::Put {
                put: Put { key, .. },
                ..
            }
            | Self::Delete { key, .. } => key.needs_binary_format(),
            Self::PutMany { puts } => puts.iter().any(|put| put.key.needs_binary_format()),
            Self::Transaction(transaction) => transaction.keys().any(Key::needs_binary_format),
            // Spans are bytes in every format.
            Self::Batch(batch) => batch
                .steps()
                .iter()
                .any(|step| matches!(step, Step::Put(it) if it.put.key.needs_binary_format())),
            _ => false,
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
