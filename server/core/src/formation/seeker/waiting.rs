//! The texts that tell an operator what an empty node waits for.

use std::time::Instant;

use super::{PledgeStore, Seeker};
use crate::formation::{FormationState, Group, Pledge, Reply};

impl<L: PledgeStore> Seeker<L> {
    pub(super) fn waits_for_leader(&self, what: &str) -> String {
        let Pledge { name, raft, .. } = &self.kept.pledge;
        format!(
            "{what} to `{name}` at {raft} as a founding member: waiting for that node to form the \
             cluster or give up. If its disk is lost, empty this node's data directory, which \
             holds no data yet"
        )
    }

    pub(super) fn waits_for_pledges(&self, replies: &[Reply], now: Instant) -> String {
        let names: Vec<String> = self
            .fresh(now)
            .map(|(_, member)| format!("`{}`", member.name))
            .collect();
        let here = match names.as_slice() {
            [] => "no other node is ready yet".to_owned(),
            names => format!("ready: {}", names.join(", ")),
        };
        match &self.group {
            Group::List(list) if !self.is_first_founder(list, &self.me) => {
                let first = self.founders_of(list).first().map_or("", |it| it.as_str());
                format!(
                    "{first}, first in the sorted list, forms the cluster once all nodes are up"
                )
            }
            Group::List(_) => {
                format!("a cluster is formed when all listed nodes are empty and ready; {here}")
            }
            Group::Environment { name, expect } => {
                let may_vote = |it: &&Reply| !matches!(it.state, FormationState::NonVoter);
                let seen = replies.iter().filter(may_vote).count();
                format!(
                    "environment `{name}` needs {expect} empty nodes to form a cluster; {here}; \
                     {seen} other nodes are reachable"
                )
            }
        }
    }
}
