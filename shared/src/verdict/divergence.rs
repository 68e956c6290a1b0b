//! The verdict on members whose states differ at the same log index.

use super::{HealthVerdict, MemberViews, ProblemKind, Statement, Tone, listed};
use crate::api::cluster::{ClusterStatus, MemberStatus, NodeStatus};

/// Returns the names of the members whose data may be wrong: those that differ from a majority, or
/// else all that differ from another member.
#[must_use]
pub fn differing_members<'a>(status: &'a NodeStatus, cluster: &'a ClusterStatus) -> Vec<&'a str> {
    let members = MemberViews::of(status, cluster);
    let diverged = members.diverged();
    if diverged.is_empty() {
        members.differing()
    } else {
        diverged
    }
}

impl<'a> MemberViews<'a> {
    /// Adds a difference between replicas to `other`. A verdict that requests fail stays first.
    pub(super) fn with_divergence(self, other: HealthVerdict) -> HealthVerdict {
        let Some(divergence) = self.divergence() else {
            return other;
        };
        let (mut first, mut second) = match other.kind {
            "healthy" => return divergence,
            "degraded" => (divergence, other),
            _ => (other, divergence),
        };
        first.tone = Tone::Danger;
        first.findings.append(&mut second.findings);
        first.steps.append(&mut second.steps);
        first
    }

    fn divergence(self) -> Option<HealthVerdict> {
        let verdict =
            |problem| HealthVerdict::new("diverged", Tone::Danger, "Replicas differ", problem);
        let diverged = self.diverged();
        if !diverged.is_empty() {
            let names = listed(&diverged, "and");
            let words = ProblemKind::Diverged.words(&diverged);
            return Some(verdict(words.summary).advising(
                &format!(
                    "Requests to {names} are refused, and earlier answers may have been wrong."
                ),
                words.advice,
            ));
        }
        let differing = self.differing();
        if differing.is_empty() {
            return None;
        }
        let names = listed(&differing, "and");
        let problem = Statement::problem(&format!("The data differs between {names}."))
            .noting("No majority is known to agree.");
        let step = "If this lasts with all voters up, copy every data directory before you replace a node.";
        let works = "Requests are served, but answers may be wrong.";
        Some(verdict(problem).advising(works, Statement::step(step)))
    }

    fn diverged(self) -> Vec<&'a str> {
        self.names(&|member| self.has_diverged(member))
    }

    pub(super) fn has_diverged(self, member: &MemberStatus) -> bool {
        self.any_status(&|status| status.diverged.contains(&member.address.id))
    }

    fn differing(self) -> Vec<&'a str> {
        let members = &self.cluster.members;
        self.names(&|one| members.iter().any(|other| self.differ(one, other)))
    }

    fn any_status(self, condition: &dyn Fn(&NodeStatus) -> bool) -> bool {
        let members = self.cluster.members.iter();
        members.filter_map(|it| self.status_of(it)).any(condition)
    }

    /// Returns true if either member reports a difference from the other.
    fn differ(self, one: &MemberStatus, other: &MemberStatus) -> bool {
        let (one, other) = (one.address.id, other.address.id);
        let pairs = [(one, other), (other, one)];
        self.any_status(&|status| {
            let mut comparisons = status.state_comparisons.iter();
            comparisons.any(|it| !it.equal && pairs.contains(&(status.id, it.id)))
        })
    }
}
