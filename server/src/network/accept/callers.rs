//! The nodes that have dialled this node for Raft, of any cluster. A node whose files are lost or
//! outdated finds its cluster through them.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use conclave_base::runtime::clock;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::network::PeerAddress;
use crate::network::wire::{FirstFrame, Handshake};

/// Maximum callers kept; the least recently seen is evicted.
const MAX_CALLERS: usize = 16;
/// Upper bound of `host:port`, since anyone can dial a node without a secret.
const ADDRESS_BYTES: usize = 300;

/// Returns the Raft address in a caller's handshake, unless it is too long to be one.
pub(super) fn advertised_raft(first: &FirstFrame<Handshake>) -> Option<String> {
    let raft = first.sender.raft.as_ref()?;
    (raft.len() <= ADDRESS_BYTES).then(|| raft.clone())
}

/// The latest callers, newest first.
#[derive(Debug, Default)]
pub(crate) struct RaftCallers {
    seen: Mutex<VecDeque<(PeerAddress, Instant)>>,
    has_new: Notify,
}

impl RaftCallers {
    pub(super) fn note(&self, first: &FirstFrame<Handshake>) {
        let hello = &first.message;
        let Some(raft) = advertised_raft(first).filter(|_| hello.purpose.is_raft()) else {
            return;
        };
        let caller = PeerAddress {
            cluster: hello.cluster,
            id: hello.from,
            raft,
        };
        let mut seen = self.seen.lock();
        let before = seen.len();
        seen.retain(|(old, _)| *old != caller);
        if seen.len() == before {
            self.has_new.notify_one();
        }
        seen.truncate(MAX_CALLERS - 1);
        seen.push_front((caller, clock::now()));
    }

    /// Returns the nodes that have opened a connection within `age`.
    #[must_use]
    pub(crate) fn within(&self, age: Duration) -> Vec<PeerAddress> {
        let seen = self.seen.lock();
        let recent = seen.iter().filter(|(_, at)| clock::since(*at) <= age);
        recent.map(|(caller, _)| caller.clone()).collect()
    }

    /// Waits for a node that has not called before. Serves one waiter. Cancel safe.
    pub(crate) async fn next_new(&self) {
        self.has_new.notified().await;
    }
}
