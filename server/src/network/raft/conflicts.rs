//! Keeps a leader's requests from Raft if they contradict what this node has committed. openraft assumes
//! that every leader has all committed entries, which a majority that was restored from older copies
//! breaks. The node then has no leader, asks for the proof, and heals (`identity/leaderless.rs`).
//!
//! To the leader, a refused request is a lost message, so a wrong refusal cannot break Raft's safety.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use conclave_core::node::Contact;
use conclave_core::raft::EntryId;
use conclave_core::storage::LogStore;

use crate::network::wire::AppendRequest;

/// Compares heartbeats and appends with a node's log; clones share it.
#[derive(Clone)]
pub(crate) struct ConflictGuard {
    log: LogStore,
    contact: Contact,
    has_warned: Arc<AtomicBool>,
}

impl std::fmt::Debug for ConflictGuard {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ConflictGuard").finish_non_exhaustive()
    }
}

/// Returns true if the request has a later term at or before the index of `committed`. Terms never fall
/// along a log, so its leader lacks that entry. openraft would take such an entry for one that it has.
fn replaces(request: &AppendRequest, committed: EntryId) -> bool {
    let named = request.prev_log_id.into_iter().chain(request.leader_commit);
    let sent = request.entries.iter().map(|entry| entry.log_id);
    let mut entries = named.chain(sent).map(EntryId::from);
    entries.any(|entry| entry.index <= committed.index && entry.term > committed.term)
}

impl ConflictGuard {
    #[must_use]
    pub(crate) fn new(log: LogStore, contact: Contact) -> Self {
        Self {
            log,
            contact,
            has_warned: Arc::default(),
        }
    }

    /// Returns true if Raft must not see this heartbeat or append.
    pub(super) fn refuses(&self, request: &AppendRequest) -> bool {
        let Some(committed) = self.log.committed() else {
            return false;
        };
        let term = request.vote.leader_id.term;
        let is_refused = if term < committed.term {
            // This leader is deposed and has no quorum, or else it leads a restored cluster. Raft's
            // reply would depose that one, and this node would win the election.
            self.contact.since_last_contact().is_none()
        } else {
            term > committed.term && replaces(request, committed)
        };
        if is_refused && !self.has_warned.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                "refusing the leader of term {term}, which lacks this node's committed entry {} of \
                 term {}. If that leader has a quorum, its cluster was restored from older copies. \
                 This node then heals, or needs `conclave reset`",
                committed.index,
                committed.term
            );
        }
        is_refused
    }
}
