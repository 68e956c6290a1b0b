//! The verdict on two leaders of one term, which Raft allows only if a node has lost data.

use super::{HOW_TO_REJOIN, HealthVerdict, MemberViews, Statement, Tone};
use crate::api::cluster::{NodeStatus, Role};

impl MemberViews<'_> {
    pub(super) fn two_leaders(self, direct: &[&NodeStatus]) -> Option<HealthVerdict> {
        let members = self.cluster.members.iter().flat_map(|it| &it.status);
        let leaders: Vec<&NodeStatus> = members
            .chain([self.status])
            .chain(direct.iter().copied())
            .filter(|it| it.role == Role::Leader && it.cluster_id == self.status.cluster_id)
            .collect();
        let both = leaders.iter().find_map(|first| {
            let mut others = leaders.iter();
            let second = others.find(|it| it.term == first.term && it.id > first.id)?;
            Some(format!(
                "{} and {} both lead term {}.",
                first.node, second.node, first.term
            ))
        })?;
        let problem = Statement::problem(&both).after("Two leaders: ");
        let step = Statement::step("Stop the node that runs on an older copy of its data.");
        let verdict = HealthVerdict::new("two-leaders", Tone::Danger, "Two leaders", problem);
        Some(verdict.advising(
            "They may grant the same lock, and do not see each other's writes.",
            step.noting(HOW_TO_REJOIN),
        ))
    }
}
