//! Sorts a verdict into what the trouble panel shows: a headline, its consequence and one next step.
//!
//! The verdict has the most serious problem first. Causes, ids and the steps for further problems go
//! to the details.

use conclave_shared::{
    ClusterStatus, MemberStatus,
    verdict::{
        HealthVerdict, ProblemKind, Statement, StatementKind, UNREACHABLE_AFTER_MS, append_sentence,
    },
};

use crate::model::text::age;

const CHECK_THE_NETWORK: &str = "If it is running, check the network.";
const DEMO_KEYS: &str = "Press Enter in the demo's terminal, or c if you have cut it off.";

/// A problem as the panel tells it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TroubleStory {
    /// The most serious problem, without a full stop.
    pub headline: String,
    pub consequence: String,
    /// The further problems.
    pub others: Vec<String>,
    /// The next step, in one sentence.
    pub step: String,
    pub step_note: String,
    /// What to do if the nodes that the step asks to start are running.
    pub if_running: String,
    /// The majority may be lost for good.
    pub offers_recovery: bool,
    pub details: Vec<String>,
}

impl TroubleStory {
    /// `since` dates the loss of the majority, such as `Since 13:08`. It is empty if that is unknown.
    #[must_use]
    pub fn of(verdict: &HealthVerdict, cluster: Option<&ClusterStatus>, since: &str) -> Self {
        let members = cluster.map_or(&[][..], |it| &it.members);
        let mut story = Self::default();
        // Differing secrets come first, but a lost majority is worse.
        let mut problems = verdict.findings.iter().filter(|it| is_problem(it));
        let lost_majority = problems
            .clone()
            .find(|it| it.kind == StatementKind::LostMajority);
        let worst = lost_majority.or_else(|| problems.next());
        story.sort_findings(verdict, worst);
        let further = story.sort_steps(&verdict.steps);
        // Recovery stops a node, and one without a disk would lose its copy of the data.
        let mut statuses = members.iter().flat_map(|it| &it.status);
        story.offers_recovery &= statuses.any(|it| it.disk.is_some());
        if let Some(count) = lost_majority {
            story.tell_lost_majority(&count.text, since);
        }
        if let Some(StatementKind::Members(kind, Some(id))) = worst.map(|it| it.kind) {
            story.tell_absence(members, kind, id);
        }
        // In these cases the node's view of the others says nothing about them.
        if !matches!(verdict.kind, "cut-off" | "electing" | "removed") {
            story.details.extend_from_slice(&verdict.details);
        }
        story.details.extend(further);
        story
    }

    fn sort_findings(&mut self, verdict: &HealthVerdict, worst: Option<&Statement>) {
        // An outage's effect matters more than what still works.
        let limiting = limiting_problem(verdict).filter(|it| Some(*it) != worst);
        let (before, after) = match verdict.kind {
            _ if limiting.is_some() => ("", ""),
            "degraded" => (verdict.works.as_str(), ""),
            _ => ("", verdict.works.as_str()),
        };
        append_sentence(&mut self.consequence, before);
        for finding in &verdict.findings {
            match finding.kind {
                StatementKind::Effect => append_sentence(&mut self.consequence, &finding.text),
                StatementKind::Detail => self.details.push(finding.whole()),
                _ if Some(finding) == worst => {
                    self.headline = finding.sentence();
                    self.headline.pop();
                    append_sentence(&mut self.consequence, &finding.note);
                }
                _ if Some(finding) == limiting => {
                    let mut told = finding.whole();
                    append_sentence(&mut told, &verdict.works);
                    self.others.push(told);
                }
                _ if is_problem(finding) => self.others.push(finding.whole()),
                _ => {}
            }
        }
        append_sentence(&mut self.consequence, after);
    }

    /// Returns the steps for the further problems, each as a line of the details.
    fn sort_steps(&mut self, steps: &[Statement]) -> Vec<String> {
        let (mut further, mut reason) = (Vec::new(), String::new());
        for step in steps {
            self.offers_recovery |= matches!(
                step.kind,
                StatementKind::Recovery | StatementKind::IfRunning
            );
            match step.kind {
                StatementKind::Detail => self.details.push(step.whole()),
                StatementKind::IfRunning => self.if_running = format!("Then {}", step.text),
                // The reason for a further step stays with that step.
                StatementKind::Background if !self.step.is_empty() && !self.others.is_empty() => {
                    reason = format!("{} ", step.text);
                }
                StatementKind::Background => append_sentence(&mut self.step_note, &step.text),
                _ if self.step.is_empty() => {
                    self.step = step.sentence();
                    append_sentence(&mut self.step_note, &step.note);
                }
                _ if self.others.is_empty() => append_sentence(&mut self.step_note, &step.whole()),
                // With several problems, the rest has the steps for the others.
                _ => further.push(format!(
                    "Further step: {}{}",
                    std::mem::take(&mut reason),
                    step.whole()
                )),
            }
        }
        further
    }

    /// `count` says how many voters the node reaches.
    fn tell_lost_majority(&mut self, count: &str, since: &str) {
        self.details.insert(0, count.to_owned());
        "No majority: writes are refused".clone_into(&mut self.headline);
        self.consequence = match since {
            "" => "Only".to_owned(),
            _ => format!("{since}, only"),
        } + " stale reads and multi-master keys work.";
    }

    /// Adds the duration and the address, if the problem of member `id` is that it is unreachable.
    fn tell_absence(&mut self, members: &[MemberStatus], kind: ProblemKind, id: u64) {
        let role = match kind {
            ProblemKind::VoterDown => "",
            ProblemKind::LearnerDown => "Learner ",
            ProblemKind::ReplicaDown => "Read replica ",
            _ => return,
        };
        let Some(member) = members.iter().find(|it| it.address.id == id) else {
            return;
        };
        // Only the leader is in contact with every member.
        let progress = members
            .iter()
            .flat_map(|it| &it.status)
            .flat_map(|it| &it.followers);
        let acks = progress
            .filter(|it| it.is_of(&member.address))
            .map(|it| it.last_ack_ms);
        let ages = acks.chain([member.last_heard_ms]).flatten();
        // A recent contact contradicts the headline, so it comes from an outdated report.
        if let Some(silent_ms) = ages.filter(|ms| *ms > UNREACHABLE_AFTER_MS).min() {
            let (node, age) = (&member.address.node, age(silent_ms));
            self.headline = format!("{role}{node} has been unreachable for {age}");
        }
        let (step, note) = match member.address.voter {
            true => ("Start it again.", CHECK_THE_NETWORK),
            false => ("Start it again, or remove it.", ""),
        };
        step.clone_into(&mut self.step);
        let note = match members.iter().flat_map(|it| &it.status).any(|it| it.demo) {
            true => DEMO_KEYS.to_owned(),
            false => format!("Its address is {}. {note}", member.address.http),
        };
        note.trim_end().clone_into(&mut self.step_note);
    }
}

/// Returns the problem of which a working cluster's verdict says what still works, if it is about one.
fn limiting_problem(verdict: &HealthVerdict) -> Option<&Statement> {
    let of = |kind| {
        let mut findings = verdict.findings.iter();
        findings.find(|it| matches!(it.kind, StatementKind::Members(own, _) if own == kind))
    };
    let kinds = [
        ProblemKind::CertificateExpired,
        ProblemKind::CertificateNotYetValid,
        ProblemKind::DiskStalled,
    ];
    kinds
        .into_iter()
        .find_map(of)
        .filter(|_| verdict.kind == "degraded")
}

const fn is_problem(finding: &Statement) -> bool {
    matches!(
        finding.kind,
        StatementKind::Problem | StatementKind::Members(..) | StatementKind::LostMajority
    )
}

#[cfg(test)]
#[path = "story_tests.rs"]
mod tests;
