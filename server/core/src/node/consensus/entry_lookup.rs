//! Looks up a log entry by its index and term.

use openraft::RaftState;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use super::Consensus;
use crate::raft::{EntryId, TypeConfig};

/// Whether a log has an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum EntryPresence {
    Present,
    /// Only a snapshot covers that index, and it may have had that term.
    Purged,
    /// The log ends before that index, or has another term there.
    Missing,
}

fn find(state: &RaftState<TypeConfig>, entry: EntryId) -> EntryPresence {
    let log = &state.log_ids;
    let purged = log.purged().copied().map(EntryId::from);
    compare(entry, purged, log.get(entry.index).map(EntryId::from))
}

/// Compares `entry` with a log's last purged entry, and with the one `found` at its index.
fn compare(entry: EntryId, purged: Option<EntryId>, found: Option<EntryId>) -> EntryPresence {
    match purged.filter(|last| entry.index <= last.index) {
        // Terms never fall along a log, so no purged entry had a later term than the last one.
        Some(last) if last.term < entry.term => EntryPresence::Missing,
        Some(_) => EntryPresence::Purged,
        None if found == Some(entry) => EntryPresence::Present,
        None => EntryPresence::Missing,
    }
}

impl Consensus {
    /// Reads the log inside Raft's task, because the metrics lag. `None` if Raft has stopped. Has no
    /// timeout: Raft's task may be waiting for the sync of a vote.
    pub(in crate::node) async fn find_entry(&self, entry: EntryId) -> Option<EntryPresence> {
        let (sender, receiver) = oneshot::channel();
        let queued = self.raft.external_request(move |state| {
            // The asking node may have given up.
            sender.send(find(state, entry)).ok();
        });
        queued.await.ok()?;
        receiver.await.ok()
    }
}

#[cfg(test)]
mod tests {
    use super::EntryPresence::{Missing, Present, Purged};
    use super::*;

    #[test]
    fn a_purged_entry_is_missing_only_if_its_term_was_never_reached() {
        let id = |index, term| EntryId { index, term };
        for (entry, found, presence) in [
            (id(5, 2), None, Purged),
            (id(10, 3), Some(id(10, 3)), Purged),
            (id(5, 4), None, Missing),
            (id(11, 3), Some(id(11, 3)), Present),
            (id(11, 3), Some(id(11, 4)), Missing),
            (id(99, 3), None, Missing),
        ] {
            assert_eq!(
                compare(entry, Some(id(10, 3)), found),
                presence,
                "{entry:?}"
            );
        }
    }
}
