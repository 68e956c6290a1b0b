//! Sorts a verdict into what the trouble panel shows: a headline, its consequence and one next step.
//!
//! The verdict's sentences are those of `conclave status`, most serious problem first. Causes, ids
//! and the steps for further problems go to the details.

use conclave_shared::{
    ClusterStatus, MemberStatus,
    verdict::{HealthVerdict, Tone},
};

use crate::model::{prose::sentences, text::age};

/// Starts of the sentences that say what a problem means for requests.
const EFFECTS: [&str; 7] = [
    "One more failure",
    "One failure",
    "Writes may",
    "Writes wait",
    "No majority can",
    "No majority is",
    "A node that is alone",
];
/// Starts of the sentences that say what a stranger can do. Each needs the problem before it.
const THREATS: [&str; 2] = ["The second node can", "Both clusters may"];
const ALL_WORKS: &str = "Reads and writes work.";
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
        let names: Vec<&str> = members.iter().map(|it| &*it.address.node).collect();
        let mut story = Self::default();
        story.sort_problems(verdict, &names);
        let mut advice = sentences(&verdict.advice, &names);
        match verdict.kind {
            "no-quorum" => story.tell_lost_majority(&mut advice, since),
            // Differing secrets replace the advice, and waiting does not help then.
            "electing" if verdict.advice.starts_with("An election") => {
                advice.insert(0, "Wait for the election.");
            }
            "suspended" => {
                // The reason's first sentence has the ids of clusters. Its second is the way out.
                story.details.push(verdict.advice.clone());
                advice = vec![advice.get(1).unwrap_or(&"Wait for the node's check.")];
            }
            _ => {}
        }
        // Recovery stops a node, and one without a disk would lose its copy of the data.
        let mut statuses = members.iter().flat_map(|it| &it.status);
        story.offers_recovery &= statuses.any(|it| it.disk.is_some());
        story.choose_step(&advice);
        if verdict.kind == "degraded" {
            story.tell_absence(members);
        }
        // In these cases the node's view of the others says nothing about them.
        if !matches!(verdict.kind, "cut-off" | "electing" | "removed") {
            story.details.extend_from_slice(&verdict.details);
        }
        story
    }

    fn sort_problems(&mut self, verdict: &HealthVerdict, names: &[&str]) {
        let mut works = verdict.works.as_str();
        let mut effects = Vec::new();
        for sentence in sentences(&verdict.headline, names) {
            if EFFECTS.iter().any(|start| sentence.starts_with(start)) {
                if sentence.starts_with("Writes may") && works == ALL_WORKS {
                    works = "";
                }
                effects.push(sentence.to_owned());
            } else if THREATS.iter().any(|start| sentence.starts_with(start)) {
                match self.others.as_mut_slice() {
                    [_, .., problem] => *problem = format!("{problem} {sentence}"),
                    _ => effects.push(sentence.to_owned()),
                }
            } else if sentence.ends_with("the cluster works.") {
                effects.push(sentence.replace(", the cluster", ", and the cluster"));
            } else if let Some(spare) = spare_voters(sentence) {
                let plural = if spare == "1" { "" } else { "s" };
                effects.push(format!(
                    "The cluster survives {spare} more failure{plural}."
                ));
            } else if !is_noise(sentence) {
                let problem = self.without_secret_id(sentence);
                self.others.push(problem);
            }
        }
        if !self.others.is_empty() {
            // Differing secrets come first, but a lost majority is worse.
            let worst = self
                .others
                .iter()
                .position(|it| it.starts_with("No majority: "));
            self.headline = self.others.remove(worst.unwrap_or(0));
            self.headline.pop();
        }
        if verdict.kind == "secrets-differ" && works.is_empty() {
            works = ALL_WORKS;
        }
        // An outage's effect matters more than what still works.
        let at = match verdict.tone == Tone::Warn && verdict.kind == "degraded" {
            true => 0,
            false => effects.len(),
        };
        effects.insert(at, works.to_owned());
        self.consequence = effects.join(" ").trim().to_owned();
    }

    fn without_secret_id(&mut self, sentence: &str) -> String {
        let parts = sentence.split_once(" signs with the secret ");
        match parts.and_then(|(node, rest)| Some((node, rest.split_once(", which ")?.1))) {
            Some((node, rest)) => {
                self.details.push(sentence.to_owned());
                format!("The secret of {node} {rest}")
            }
            None => sentence.to_owned(),
        }
    }

    fn tell_lost_majority(&mut self, advice: &mut Vec<&str>, since: &str) {
        let count = self.headline.trim_start_matches("No majority: ");
        self.details.insert(0, format!("{count}."));
        "No majority: writes are refused".clone_into(&mut self.headline);
        self.consequence = match since {
            "" => "Only".to_owned(),
            _ => format!("{since}, only"),
        } + " stale reads and multi-master keys work.";
        if let Some(at) = advice
            .iter()
            .position(|it| it.starts_with("If the other nodes"))
        {
            self.if_running =
                advice
                    .remove(at)
                    .replacen("If the other nodes are running,", "Then", 1);
        }
        self.offers_recovery = !self.if_running.is_empty()
            || advice
                .first()
                .is_some_and(|it| it.starts_with("The data of "));
        // Some advice gives its reason before the step.
        let is_step = |it: &&str| it.starts_with("Check ") || it.starts_with("First check ");
        if advice.get(1).is_some_and(is_step) {
            advice.swap(0, 1);
        }
    }

    fn choose_step(&mut self, advice: &[&str]) {
        let Some((step, rest)) = advice.split_first() else {
            return;
        };
        (*step).clone_into(&mut self.step);
        // With several problems, the rest has the steps for the others.
        let is_own = |it: &&&str| self.others.is_empty() || **it == "One is enough.";
        let (own, other) = rest.split_at(rest.iter().take_while(is_own).count());
        self.step_note = own.join(" ");
        if !other.is_empty() {
            self.details
                .push(format!("Further steps: {}", other.join(" ")));
        }
    }

    /// Adds the duration and the address, if the headline is about one unreachable member.
    fn tell_absence(&mut self, members: &[MemberStatus]) {
        let Some(subject) = self.headline.strip_suffix(" is unreachable") else {
            return;
        };
        let name = subject
            .trim_start_matches("Read replica ")
            .trim_start_matches("Learner ");
        let is_absent = |it: &&MemberStatus| it.address.node == name && it.status.is_none();
        let Some(member) = members.iter().find(is_absent) else {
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
        if let Some(silent_ms) = acks.chain([member.last_heard_ms]).flatten().min() {
            self.headline = format!("{subject} has been unreachable for {}", age(silent_ms));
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

/// Returns the number in `4 of 5 voters up, 1 more may fail.`
fn spare_voters(sentence: &str) -> Option<&str> {
    sentence.strip_suffix(" more may fail.")?.rsplit(' ').next()
}

/// Returns true for a sentence that adds nothing to the problem beside it.
fn is_noise(sentence: &str) -> bool {
    sentence == "Writes are refused."
        || sentence.starts_with("Single ")
        || sentence.ends_with(" voters up.")
        || sentence.ends_with(" may fail.")
}

#[cfg(test)]
#[path = "story_tests.rs"]
mod tests;
