//! Detects that this node's data directory is an older copy, for example after a virtual machine was set back to a
//! snapshot.
//!
//! The leader remembers which entries this node has confirmed. While some of them are missing here, it sends no others.
//! The votes and confirmations that this node has given since the copy are unknown, so the node is treated like one that
//! has lost its disk.

use std::time::Duration;

use super::Node;
use crate::raft::NodeId;
use crate::runtime;

/// Interval between checks.
const LOOK: Duration = Duration::from_secs(2);

/// Entries that this node has confirmed to the leader, and that its log does not have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct MissingEntries {
    /// Last log index that this node has confirmed.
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
    /// Waits until this node's log is found to lack entries that it has already confirmed to the leader.
    pub(crate) async fn older_copy(&self) -> MissingEntries {
        let mut before: Option<LeaderSample> = None;
        loop {
            runtime::sleep(LOOK).await;
            let now = self.look().await;
            // The index in the status may lag behind the log for a moment, but not for the whole pause.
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

    /// Asks the leader which entries this node has confirmed; `None` on the leader itself.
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
