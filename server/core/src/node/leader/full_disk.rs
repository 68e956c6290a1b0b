//! A leader with a full disk transfers leadership to a voter with space.

use super::transfer::rank;
use crate::node::Node;
use crate::node::consensus::Facts;
use crate::raft::NodeId;

impl Node {
    /// If this leader's disk is full, transfers leadership to a voter with free space.
    pub(in crate::node) async fn make_way(&self, facts: &Facts) {
        // A diverged leader has just tried to hand over.
        if self.0.consensus.has_room(self.0.consensus.id()) || self.has_diverged() {
            return;
        }
        let Some(successor) = self.successor_with_room(facts) else {
            return;
        };
        tracing::warn!(
            "the disk of this leader is full: transferring leadership to `{}`",
            facts.name_of(successor)
        );
        let handed = match self.turn().await {
            Ok(_turn) => self.hand_over(facts, successor).await,
            Err(error) => Err(error),
        };
        if let Err(error) = handed {
            tracing::warn!(
                %error,
                "leadership transfer failed, so this node remains leader with a full disk: {error}"
            );
        }
    }

    /// Returns the most up-to-date voter that has disk space.
    pub(in crate::node) fn successor_with_room(&self, facts: &Facts) -> Option<NodeId> {
        let consensus = &self.0.consensus;
        if !self.quorum_has_room(facts) {
            return None;
        }
        self.member_health()
            .followers()
            .filter_map(|(follower, health)| health.is_caught_up.then_some(follower))
            .filter(|it| facts.voters.contains(&it.id) && consensus.has_room(it.id))
            .filter(|it| !self.has_failed_to_take_over(it.id) && !self.is_diverged_member(it.id))
            .max_by_key(rank)
            .map(|it| it.id)
    }
}
