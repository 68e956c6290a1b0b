//! A leader whose state has diverged transfers leadership. It refuses what its followers forward, and
//! would send its wrong state to a new member.

use super::transfer::rank;
use crate::node::Node;
use crate::node::consensus::Facts;
use crate::raft::NodeId;

impl Node {
    /// If this leader has diverged, transfers leadership to a voter of the majority.
    pub(in crate::node) async fn hand_over_if_diverged(&self, facts: &Facts) {
        if !self.has_diverged() {
            return;
        }
        let Some(successor) = self.successor_of_majority(facts) else {
            return;
        };
        tracing::warn!(
            "this leader has diverged: transferring leadership to `{}`",
            facts.name_of(successor)
        );
        // A transfer logs its own failure, and the next run of the background tasks repeats it.
        if let Ok(_turn) = self.turn().await {
            drop(self.hand_over(facts, successor).await);
        }
    }

    /// A voter that has just failed to take over is the last choice, but still one: this leader
    /// serves nothing that another attempt could interrupt.
    fn successor_of_majority(&self, facts: &Facts) -> Option<NodeId> {
        self.member_health()
            .followers()
            .filter_map(|(follower, health)| health.is_responsive.then_some(follower))
            .filter(|it| facts.voters.contains(&it.id) && !self.is_diverged_member(it.id))
            .max_by_key(|it| {
                let has_room = self.0.consensus.has_room(it.id);
                (!self.has_failed_to_take_over(it.id), has_room, rank(it))
            })
            .map(|it| it.id)
    }
}
