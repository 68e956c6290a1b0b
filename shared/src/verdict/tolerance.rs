//! How many more voters may fail in a cluster that takes writes.

use super::{HealthVerdict, MemberProblem, MemberViews, Reader, Statement, StatementKind, Tone};

impl MemberViews<'_> {
    pub(super) fn add_failure_tolerance(
        self,
        problems: &[MemberProblem],
        verdict: &mut HealthVerdict,
    ) {
        let is_out = |id| problems.iter().any(|it| it.id == id && it.costs_a_vote);
        let able = self.names(&|it| it.address.voter && !is_out(it.address.id));
        let (all, spare) = (self.voters(), able.len().saturating_sub(self.majority()));
        let up = format!("{} of {all} voters up", self.voters_up());
        let plural = if spare == 1 { "" } else { "s" };
        let mut add = |kind, lead_in, text: &str| {
            verdict
                .findings
                .push(Statement::new(kind, text).after(lead_in));
        };
        if able.len() < self.majority() {
            add(StatementKind::Effect, "", "Writes may be slow or fail.");
            verdict.works.clear();
            return;
        }
        if able.len() < all {
            let effect = match (spare, self.reader) {
                (0, _) => "One more failure stops all writes.".to_owned(),
                (_, Reader::Terminal) => format!("{up}, {spare} more may fail."),
                (_, Reader::Dashboard) => {
                    format!("The cluster survives {spare} more failure{plural}.")
                }
            };
            add(StatementKind::Effect, "", &effect);
            return;
        }
        let (tone, label) = match (self.cluster.members.len(), all, spare) {
            (1, ..) => {
                add(StatementKind::Aside, "Single node: ", "no replicas yet.");
                (Tone::Calm, "Single node")
            }
            (_, 1, _) => {
                add(
                    StatementKind::Aside,
                    "Single voter: ",
                    "writes stop if it fails.",
                );
                (Tone::Calm, "Single voter")
            }
            (.., 0) => {
                add(StatementKind::Aside, "", &format!("{up}."));
                add(StatementKind::Effect, "", "One failure stops all writes.");
                (Tone::Warn, "No spare voter")
            }
            _ => {
                let text = match self.reader {
                    Reader::Terminal => format!("{up}, {spare} may fail."),
                    Reader::Dashboard => format!(
                        "All {all} voters are up. The cluster survives {spare} failure{plural}."
                    ),
                };
                add(StatementKind::Healthy, "Healthy: ", &text);
                (Tone::Calm, "Healthy")
            }
        };
        verdict.tone = tone;
        label.clone_into(&mut verdict.label);
    }
}
