//! The verdict of a node that has no working leader, and the way back to a majority.

use super::{
    HealthVerdict, MemberProblem, MemberViews, ProblemKind, Tone, is_confirmed_leader, listed,
};
use crate::api::cluster::NodeStatus;

impl MemberViews<'_> {
    pub(super) fn without_majority(
        self,
        problems: &[MemberProblem],
        direct: &[&NodeStatus],
    ) -> HealthVerdict {
        let (node, all, up) = (&self.status.node, self.voters(), self.voters_up());
        let works = format!("On {node}, only stale reads and multi-master keys work.");
        if let Some(leader) = direct.iter().find(|other| is_confirmed_leader(other)) {
            let leader = &leader.node;
            let headline = format!("{node} is cut off. {leader} is the leader, the cluster works.");
            let advice = format!("Use another node, and check the network of {node}.");
            return HealthVerdict::new("cut-off", Tone::Warn, "Cut off", headline)
                .advising(&works, &advice);
        }
        if up >= self.majority() {
            let headline =
                format!("No leader: {up} of {all} voters are electing one. Writes wait.");
            let advice = "An election takes about a second. If it lasts, run conclave doctor on \
                          a voter's machine, with the flags of that node.";
            return HealthVerdict::new("electing", Tone::Warn, "No leader", headline)
                .advising(&works, advice);
        }
        let headline =
            format!("No majority: {node} reaches {up} of {all} voters. Writes are refused.");
        let mut advice = self.way_to_majority(problems, direct);
        // A majority of the replaced cluster would be a second cluster.
        let is_moved = |it: &&MemberProblem| it.kind == ProblemKind::OtherCluster;
        if let Some(moved) = problems.iter().find(is_moved) {
            advice = format!(
                "{advice} But if {} was recovered or restored to replace this cluster, stop and \
                 disable this cluster's services instead.",
                moved.node
            );
        }
        HealthVerdict::new("no-quorum", Tone::Danger, "No majority", headline)
            .advising(&works, &advice)
    }

    /// The advice for a node that reaches no majority.
    fn way_to_majority(self, problems: &[MemberProblem], direct: &[&NodeStatus]) -> String {
        let node = &self.status.node;
        if self.voters() == 0 {
            return format!("{node} has not received the list of members yet. Check its network.");
        }
        let (mut lost, mut running, mut stopped) = (Vec::new(), Vec::new(), Vec::new());
        for problem in problems.iter().filter(|it| it.costs_a_vote) {
            let names = match problem.kind {
                ProblemKind::LostData | ProblemKind::OtherCluster | ProblemKind::Rejoining => {
                    &mut lost
                }
                ProblemKind::VoterDown | ProblemKind::OtherSecret => {
                    if direct.iter().any(|other| other.id == problem.id) {
                        &mut running
                    } else {
                        &mut stopped
                    }
                }
                _ => continue,
            };
            names.push(problem.node.as_str());
        }
        // No start helps, and these nodes cannot heal without a leader.
        if self.voters() - lost.len() < self.majority() {
            return format!(
                "The data of {} is missing or outdated. First check that the right volumes are \
                 mounted. If the data is gone, stop and disable all nodes, and compare their \
                 directories with conclave recover --dry-run.",
                listed(&lost, "and")
            );
        }
        match self
            .majority()
            .saturating_sub(self.voters_up() + running.len())
        {
            0 => format!(
                "{node} cannot reach {}, although {} running. Check the network between the nodes.",
                listed(&running, "and"),
                if running.len() == 1 {
                    "it is"
                } else {
                    "they are"
                },
            ),
            needed => format!(
                "{} If the other nodes are running, {node} is cut off from them: check the network.",
                start(&stopped, needed)
            ),
        }
    }
}

/// Asks to start `needed` of these nodes.
fn start(names: &[&str], needed: usize) -> String {
    match needed {
        _ if needed >= names.len() => format!("Start {}.", listed(names, "and")),
        1 => format!("Start {}. One is enough.", listed(names, "or")),
        _ => format!("Start {needed} of {}.", listed(names, "and")),
    }
}
