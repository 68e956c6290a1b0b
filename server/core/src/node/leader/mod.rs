//! Changes of the leader, and the leader's expiry of keys and locks.
//!
//! A leader gives up in four ways:
//!
//! | file | when | how |
//! |---|---|---|
//! | `transfer` | on request, before its removal, at a stop | it hands over |
//! | `full_disk` | its disk has no room | it hands over |
//! | `divergence` | its state differs from the majority's | it hands over |
//! | `fitness` | its disk or its commits are stalled, or its quorum is lost or late | it pauses (`pause`) |

mod divergence;
pub(super) mod expiry;
mod failover;
mod fitness;
mod full_disk;
mod pause;
mod quorum_rounds;
mod stalled_apply;
mod stalled_commits;
mod transfer;

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::time::Instant;

use parking_lot::Mutex;

use crate::raft::NodeId;

pub(super) use fitness::Fitness;

/// The state of leadership transfers.
#[derive(Default)]
pub(super) struct TransferState {
    /// The term in which this leader started a transfer, or 0.
    begun_in: AtomicU64,
    /// When the latest transfer to each voter has failed.
    failed: Mutex<BTreeMap<NodeId, Instant>>,
}
