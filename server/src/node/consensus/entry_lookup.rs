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
    /// Only a snapshot covers that index, so its term is unknown.
    Purged,
    /// The log ends before that index, or has another term there.
    Missing,
}

fn find(state: &RaftState<TypeConfig>, entry: EntryId) -> EntryPresence {
    let log = &state.log_ids;
    if log.purged().is_some_and(|it| entry.index <= it.index()) {
        EntryPresence::Purged
    } else if log.get(entry.index).map(EntryId::from) == Some(entry) {
        EntryPresence::Present
    } else {
        EntryPresence::Missing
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
