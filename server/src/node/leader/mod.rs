//! Changes of the leader, and the leader's expiry of keys and locks.

pub(super) mod expiry;
mod failover;
mod transfer;

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::time::Instant;

use parking_lot::Mutex;

use crate::raft::NodeId;

/// The state of leadership transfers.
#[derive(Default)]
pub(super) struct TransferState {
    /// The term in which this leader started a transfer, or 0.
    begun_in: AtomicU64,
    /// When the latest transfer to each voter has failed.
    failed: Mutex<BTreeMap<NodeId, Instant>>,
}
