//! Tracks nodes of other clusters that dial this node. Usually an address was reused, so the status
//! only lists them. `identity/second_cluster.rs` asks them whether their cluster claims this node.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use conclave_base::runtime::clock;
use conclave_shared::api::cluster::ForeignPeer;
use parking_lot::Mutex;

use crate::node::Node;
use crate::raft::{ClusterId, NodeId};

/// Maximum foreign nodes kept; the least recently seen is evicted.
const MAX_FOREIGN_NODES: usize = 16;
/// How long a foreign node is listed after its last connection attempt.
const MAX_ATTEMPT_AGE: Duration = Duration::from_secs(60 * 60);

/// A node of another cluster that has been refused here.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForeignNode {
    pub name: String,
    pub id: NodeId,
    pub cluster: ClusterId,
    /// The source of its connection.
    pub address: SocketAddr,
    /// The Raft address that it advertises, if its handshake has one.
    pub raft: Option<String>,
}

/// Recently refused foreign nodes, newest first.
#[derive(Debug, Default)]
pub(in crate::node) struct ForeignPeers(Mutex<VecDeque<(ForeignNode, Instant)>>);

impl ForeignPeers {
    pub(in crate::node) fn note(&self, stranger: ForeignNode) {
        let mut seen = self.0.lock();
        seen.retain(|(old, _)| (old.cluster, old.id) != (stranger.cluster, stranger.id));
        seen.truncate(MAX_FOREIGN_NODES - 1);
        seen.push_front((stranger, clock::now()));
    }

    pub(in crate::node) fn shown(&self) -> Vec<ForeignPeer> {
        let seen = self.0.lock();
        seen.iter()
            .filter(|(_, at)| clock::since(*at) < MAX_ATTEMPT_AGE)
            .map(|(stranger, at)| ForeignPeer {
                node: stranger.name.clone(),
                address: stranger.address.to_string(),
                cluster_id: stranger.cluster.to_string(),
                age_ms: clock::millis(clock::since(*at)),
            })
            .collect()
    }
}

impl Node {
    /// Returns the nodes of other clusters that have dialled this node within `age`, each with the
    /// time of its last call.
    #[must_use]
    pub fn foreign_callers(&self, age: Duration) -> Vec<(ForeignNode, Instant)> {
        let seen = self.0.foreign_peers.0.lock();
        let recent = seen.iter().filter(|(_, at)| clock::since(*at) <= age);
        recent.cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stranger_is_shown_once_and_not_more_than_a_few_are_kept() {
        let peers = ForeignPeers::default();
        for id in 0..40 {
            peers.note(ForeignNode {
                name: format!("n{}", id % 20),
                id: id % 20,
                cluster: ClusterId([1; 16]),
                address: "127.0.0.1:1".parse().unwrap(),
                raft: None,
            });
        }
        let shown = peers.shown();
        assert_eq!(shown.len(), MAX_FOREIGN_NODES);
        assert_eq!((&*shown[0].node, &*shown[15].node), ("n19", "n4"));
    }
}
