//! A read-only view of the state at one revision.

use super::{SessionId, State};

/// One revision of the key space, with the log index it was taken at. Cloning takes constant time.
/// Later writes copy the parts that they change, so a clone is unaffected.
#[derive(Debug, Clone, Default)]
pub struct StateView {
    pub state: State,
    /// Last applied log index; at least `state.revision()`.
    pub applied_index: u64,
    /// Term of the entry at `applied_index`.
    pub applied_term: u64,
    /// Digest of the request table at that index.
    pub requests_hash: u64,
    /// Log index of the oldest outcome in the request table.
    pub oldest_outcome: Option<u64>,
}

/// A view's position in the log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Position {
    pub revision: u64,
    pub applied_index: u64,
    pub applied_term: u64,
    pub log_time_ms: u64,
}

impl StateView {
    /// Returns the view's log position.
    #[must_use]
    pub const fn position(&self) -> Position {
        Position {
            revision: self.state.revision(),
            applied_index: self.applied_index,
            applied_term: self.applied_term,
            log_time_ms: self.state.log_time_ms(),
        }
    }

    /// Returns true if the entry that made the session, if any did, comes after this view. No session
    /// is below the index of its entry, and from format 6 on none is above the state's last number.
    #[must_use]
    pub const fn is_older_than(&self, session: SessionId) -> bool {
        self.applied_index < session.0 && self.state.last_number() < session.0
    }

    /// Returns the digest of the whole replicated state; equal on nodes that have applied the same
    /// entries.
    #[must_use]
    pub fn hash(&self) -> u64 {
        self.state.hash().wrapping_add(self.requests_hash)
    }
}
