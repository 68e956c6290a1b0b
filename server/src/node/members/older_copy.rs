//! Detects that this node's data directory is an older copy, for example after a virtual machine
//! was rolled back to a snapshot.
//!
//! The leader tracks which entries this node has acknowledged. If this node has lost some of them,
//! replication to it stalls. It has also lost any votes that it cast after the copy was made, so it
//! is treated like a node that has lost its disk.

use std::time::Duration;

use crate::node::Node;
use crate::raft::NodeId;
use crate::runtime;

/// Interval between checks.
const LOOK: Duration = Duration::from_secs(2);

/// Entries that this node acknowledged to the leader but that are missing from its log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct MissingEntries {
    /// The leader's match index for this node.
    pub(crate) confirmed: u64,
    /// Last index in this node's log.
    pub(crate) last: u64,
}

/// The part of the leader's status that concerns this node.
#[derive(Debug, Clone, Copy)]
struct LeaderSample {
    leader: NodeId,
    term: u64,
    confirmed: u64,
}

impl Node {
    /// Waits until this node's log is found to lack entries that it has already acknowledged to the
    /// leader.
    pub(crate) async fn older_copy(&self) -> MissingEntries {
        let mut before: Option<LeaderSample> = None;
        loop {
            runtime::sleep(LOOK).await;
            let now = self.look().await;
            // `last_log_index` may briefly lag behind the log, so compare it with the match index
            // from the previous check.
            let last = self.status().last_log_index;
            if let (Some(before), Some(now)) = (before, now)
                && (before.leader, before.term) == (now.leader, now.term)
                && self.facts().term == now.term
                && before.confirmed > last
            {
                let confirmed = now.confirmed;
                return MissingEntries { confirmed, last };
            }
            before = now;
        }
    }

    /// Asks the leader for this node's match index. Returns `None` on the leader itself, or if the
    /// query fails.
    async fn look(&self) -> Option<LeaderSample> {
        let leader = self.facts().leader.as_ref()?.id;
        let id = self.0.consensus.id();
        if leader == id {
            return None;
        }
        let status = self.ask_peer(leader).await.ok()?;
        let mut followers = status.followers.iter();
        let own = followers.find(|follower| follower.id == id)?;
        Some(LeaderSample {
            leader,
            term: status.term,
            confirmed: own.match_index,
        })
    }
}
