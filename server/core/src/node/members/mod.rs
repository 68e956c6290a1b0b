//! Membership: adding, promoting and removing members. The leader makes one change at a time.

pub(super) mod add;
mod entry_query;
mod own_entry;
pub(super) mod read_replicas;
mod removal;
mod removed;
mod rules;
pub(super) mod tasks;

use std::sync::atomic::AtomicBool;

use tokio::sync::Mutex;

/// The state of membership changes.
#[derive(Default)]
pub(super) struct MembershipState {
    /// Serializes membership changes.
    turn: Mutex<()>,
    /// This node was removed from the cluster, which is permanent.
    is_removed: AtomicBool,
    /// This node must not ask the leader to change its address yet.
    holds_address_change: AtomicBool,
}
