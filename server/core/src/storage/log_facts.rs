//! What the durable and the in-memory log have in common.

use crate::raft::encoded::Encodable as _;
use crate::raft::{LogId, Payload, Vote};

/// The ids of a log's last purged, last appended and last committed entries.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct LogBounds {
    pub(super) purged: Option<LogId>,
    pub(super) last: Option<LogId>,
    pub(super) committed: Option<LogId>,
}

impl LogBounds {
    pub(super) fn first(&self) -> u64 {
        self.purged.map_or(0, |id| id.index() + 1)
    }

    pub(super) fn next(&self) -> u64 {
        self.last.map_or(self.first(), |id| id.index() + 1)
    }

    /// Drops the entries up to `upto`. Log ids compare by term first, but entries that were never
    /// committed can have a higher term than a snapshot beyond them.
    pub(super) fn purge(&mut self, upto: LogId) {
        self.purged = self.purged.max(Some(upto));
        if self.last < Some(upto) || self.last.is_some_and(|last| last.index() <= upto.index()) {
            self.last = Some(upto);
        }
    }

    /// Returns the index of the first entry that is not marked as committed.
    pub(super) fn uncommitted(&self) -> u64 {
        self.committed.map_or(0, |id| id.index() + 1)
    }
}

/// Returns whether Raft must wait until `vote` is durable. Learning who won the stored term needs
/// no sync: a node that forgets it still knows the term, and its own vote in that term.
#[must_use]
pub fn must_sync_vote(stored: Option<Vote>, vote: &Vote) -> bool {
    !vote.committed || stored.is_none_or(|stored| stored.leader_id.term != vote.leader_id.term)
}

/// Returns the bytes of an entry's payload in the log and in a frame. Copies no key or value.
pub fn encoded_size(payload: &Payload) -> usize {
    let counter = postcard::ser_flavors::Size::default();
    // A payload that cannot be encoded stops the node when it is written.
    postcard::serialize_with_flavor(&payload.to_form(), counter).unwrap_or_default()
}
