//! When a leader has caught up with its predecessors.
//!
//! A new leader's log has every committed entry, but its commit index and its state may be behind the
//! last leader's. An entry of its own term follows all those entries (Raft §5.4.2, §8).

use conclave_state::Position;

use crate::raft::LogId;

/// Returns the commit index, or `None` unless the last committed entry is of `term`.
pub(super) fn committed_in_term(committed: Option<LogId>, term: u64) -> Option<u64> {
    let committed = committed?;
    (committed.leader_id.term == term).then_some(committed.index())
}

/// Returns whether the last entry that a state has applied is of `term`.
pub(in crate::node) const fn is_state_of_term(state: Position, term: u64) -> bool {
    state.applied_term == term
}
