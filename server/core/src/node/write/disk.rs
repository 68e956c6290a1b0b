//! How the leader handles full disks. A write needs space on the leader and on a majority. A leader
//! with a full disk transfers leadership to a voter with space. If that is impossible, nothing is
//! proposed and TTLs pause until space is freed.
//!
//! Followers report low disk space in heartbeat replies, long before they refuse entries. So the
//! leader refuses writes first, and entries that it has already proposed still replicate.

use std::collections::BTreeSet;
use std::sync::Arc;

use conclave_shared::majority;
use parking_lot::RwLock;

use crate::node::consensus::Facts;
use crate::node::{Node, ServiceError};
use crate::raft::NodeId;

/// Members whose last heartbeat reply reported a full disk. Clones share the set.
#[derive(Debug, Clone, Default)]
pub struct FullDisks(Arc<RwLock<BTreeSet<NodeId>>>);

impl FullDisks {
    /// Records a member's report.
    pub fn note(&self, id: NodeId, is_full: bool) {
        if self.has(id) == is_full {
            return;
        }
        let mut members = self.0.write();
        match is_full {
            true => members.insert(id),
            false => members.remove(&id),
        };
    }

    /// Returns whether a member has reported a full disk.
    #[must_use]
    pub fn has(&self, id: NodeId) -> bool {
        self.0.read().contains(&id)
    }
}

impl Node {
    /// Checks that this leader and a majority of voters have disk space for a proposal.
    ///
    /// # Errors
    ///
    /// `DiskFull`, or `NoLeader` while another node is about to take over. Nothing was proposed.
    pub(in crate::node) fn check_disk_space(&self, facts: &Facts) -> Result<(), ServiceError> {
        if !self.quorum_has_room(facts) {
            return Err(ServiceError::DiskFull);
        }
        if self.0.consensus.has_room(self.0.consensus.id()) {
            return Ok(());
        }
        match self.successor_with_room(facts) {
            Some(_) => {
                Err(self.no_leader("the leader's disk is full, and another voter is taking over"))
            }
            None => Err(ServiceError::DiskFull),
        }
    }

    /// Returns whether a majority of voters has disk space for new entries.
    pub(in crate::node) fn quorum_has_room(&self, facts: &Facts) -> bool {
        majority::meets(&facts.voters, |id| self.0.consensus.has_room(id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_word_of_a_member_counts() {
        let full = FullDisks::default();
        for (id, is_full) in [(1, true), (2, true), (1, true), (2, false), (3, false)] {
            full.note(id, is_full);
        }
        assert_eq!([1, 2, 3].map(|id| full.has(id)), [true, false, false]);
    }
}
