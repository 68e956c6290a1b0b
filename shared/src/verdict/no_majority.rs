//! The verdict of a node that has no working leader, and the way back to a majority.

use super::{
    HealthVerdict, MemberProblem, MemberViews, ProblemKind, Reader, Statement, StatementKind, Tone,
    is_confirmed_leader, listed,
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
            let problem = Statement::problem(&format!("{node} is cut off."))
                .noting(&led_elsewhere(&leader.node));
            let step = Statement::step(&format!(
                "Use another node, and check the network of {node}."
            ));
            return HealthVerdict::new("cut-off", Tone::Warn, "Cut off", problem)
                .advising(&works, step);
        }
        if up >= self.majority() {
            let problem = Statement::problem(&format!("{up} of {all} voters are electing one."))
                .after("No leader: ")
                .noting("Writes wait.");
            let advice = "An election takes about a second. If it lasts, run conclave doctor on \
                          a voter's machine, with the flags of that node.";
            let step = match self.reader {
                Reader::Terminal => Statement::step(advice),
                Reader::Dashboard => Statement::step("Wait for the election.").noting(advice),
            };
            return HealthVerdict::new("electing", Tone::Warn, "No leader", problem)
                .advising(&works, step);
        }
        let count = format!("{node} reaches {up} of {all} voters.");
        let problem = Statement::new(StatementKind::LostMajority, &count)
            .after("No majority: ")
            .noting("Writes are refused.");
        let mut verdict = HealthVerdict::new("no-quorum", Tone::Danger, "No majority", problem);
        verdict.works = works;
        verdict.steps = self.way_to_majority(problems, direct).into();
        // A majority of the replaced cluster would be a second cluster.
        let is_moved = |it: &&MemberProblem| it.kind == ProblemKind::OtherCluster;
        if let Some(moved) = problems.iter().find(is_moved) {
            verdict.steps.push(Statement::step(&format!(
                "But if {} was recovered or restored to replace this cluster, stop and disable this \
                 cluster's services instead.",
                moved.node
            )));
        }
        verdict
    }

    /// The advice for a node that reaches no majority.
    fn way_to_majority(self, problems: &[MemberProblem], direct: &[&NodeStatus]) -> [Statement; 2] {
        let node = &self.status.node;
        let because = |text: &str| Statement::new(StatementKind::Background, text);
        if self.voters() == 0 {
            let why = because(&format!("{node} has not received the list of members yet."));
            return [why, Statement::step("Check its network.")];
        }
        let too_old = problems.iter().filter(|it| it.kind == ProblemKind::TooOld);
        let too_old: Vec<_> = too_old.map(|it| it.node.as_str()).collect();
        if !too_old.is_empty() {
            let words = ProblemKind::TooOld.words(&too_old);
            return [because(&words.summary.text), words.advice];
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
            let lost = listed(&lost, "and");
            let check = "First check that the right volumes are mounted.";
            return [
                because(&format!("The data of {lost} is missing or outdated.")),
                Statement::new(StatementKind::Recovery, check).noting(
                    "If the data is gone, stop and disable all nodes, and compare their directories \
                     with conclave recover --dry-run.",
                ),
            ];
        }
        let reachable = self.voters_up() + running.len();
        if reachable >= self.majority() {
            let names = listed(&running, "and");
            let subject = if running.len() == 1 {
                "it is"
            } else {
                "they are"
            };
            let why = because(&format!(
                "{node} cannot reach {names}, although {subject} running."
            ));
            return [why, Statement::step("Check the network between the nodes.")];
        }
        let cut_off = format!("{node} is cut off from them: check the network.");
        [
            start(&stopped, self.majority() - reachable),
            Statement::new(StatementKind::IfRunning, &cut_off)
                .after("If the other nodes are running, "),
        ]
    }
}

/// Says that the cluster works without the node that the reader uses.
#[must_use]
pub fn led_elsewhere(leader: &str) -> String {
    format!("{leader} is the leader, and the cluster works.")
}

/// Asks to start `needed` of these nodes.
fn start(names: &[&str], needed: usize) -> Statement {
    let (text, note) = match needed {
        _ if needed >= names.len() => (format!("Start {}.", listed(names, "and")), ""),
        1 => (format!("Start {}.", listed(names, "or")), "One is enough."),
        _ => (format!("Start {needed} of {}.", listed(names, "and")), ""),
    };
    Statement::step(&text).noting(note)
}
