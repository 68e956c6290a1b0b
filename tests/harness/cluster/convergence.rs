//! The check that ends every cluster test: equal states, and no fault in any node's log.

use serde_json::Value;

use super::{Cluster, SETTLED_WITHIN, summary};
use crate::wait::wait_for;

impl Cluster {
    /// Waits until all running nodes have the same applied index and state hash, and checks that
    /// none has panicked or reported a different state. Every cluster test ends with this call.
    ///
    /// # Panics
    ///
    /// The nodes differ, or one has panicked, healed or reported a difference.
    pub async fn assert_converged(&self) {
        self.assert_converged_after_healing(&[]).await;
    }

    /// As [`Self::assert_converged`], but the node `damaged` may have healed.
    pub async fn assert_converged_after_damage(&self, damaged: Option<usize>) {
        self.assert_converged_after_healing(damaged.as_slice())
            .await;
    }

    /// As [`Self::assert_converged`], but the nodes `healed` may have healed.
    ///
    /// # Panics
    ///
    /// As that function.
    pub async fn assert_converged_after_healing(&self, healed: &[usize]) {
        wait_for("equal states on all nodes", SETTLED_WITHIN, async || {
            let statuses = self.statuses().await?;
            let state = |status: &Value| {
                (
                    status["applied_index"].clone(),
                    status["state_hash"].clone(),
                )
            };
            let first = statuses.first().map(state);
            let hashed = statuses
                .iter()
                .all(|status| status["state_hash"]["hash"].is_string());
            let equal = statuses.iter().all(|status| Some(state(status)) == first);
            if hashed && equal {
                Ok(())
            } else {
                Err(summary(&statuses))
            }
        })
        .await;
        // Until it heals, a node that is ahead of its cluster does have another state.
        let mut ahead = healed.to_vec();
        ahead.retain(|it| self.nodes[*it].stderr().contains("is ahead of its cluster"));
        let names_ahead = |line: &str| {
            let mut names = ahead.iter().map(|it| self.nodes[*it].name());
            names.any(|name| line.contains(&format!("the state of `{name}`")))
        };
        for (index, node) in self.nodes.iter().enumerate() {
            let log = node.stderr();
            assert!(
                healed.contains(&index) || !log.contains("does not vote or serve until"),
                "{} has healed without need:\n{log}",
                node.name()
            );
            assert!(
                !log.contains("panicked at"),
                "{} has panicked:\n{log}",
                node.name()
            );
            let mut differences = log
                .lines()
                .filter(|line| line.contains("differs from this node's at log index"));
            assert!(
                ahead.contains(&index) || differences.all(names_ahead),
                "{} has reported a different state:\n{log}",
                node.name()
            );
        }
    }
}
