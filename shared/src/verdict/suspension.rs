//! The verdict of a node that is suspended.

use super::{HealthVerdict, MemberViews, Reader, Statement, StatementKind, Tone};

impl MemberViews<'_> {
    pub(super) fn suspension(self) -> Option<HealthVerdict> {
        let (node, reason) = (&self.status.node, self.status.suspended.as_ref()?);
        let problem = Statement::problem(&format!(
            "{node} is suspended, and serves no keys or locks."
        ));
        let reason = Statement::new(StatementKind::Detail, reason).after("The reason: ");
        let mut verdict = HealthVerdict::new("suspended", Tone::Danger, "Suspended", problem)
            .advising("Status, backups and joins work.", reason);
        // The reason has all steps, but the dashboard shows it only on request.
        if self.reader == Reader::Dashboard {
            let step = self.status.suspended_advice.as_deref();
            let step = Statement::step(step.unwrap_or("Wait for the node's check."));
            verdict.steps.push(step);
        }
        Some(verdict)
    }
}
