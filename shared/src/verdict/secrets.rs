//! The verdict on members that refuse each other's secret.

use super::{HealthVerdict, MemberViews, Reader, Statement, StatementKind, Tone, listed};
use crate::api::access::SecurityMode;
use crate::api::cause::Cause;
use crate::api::cluster::NodeStatus;

impl MemberViews<'_> {
    /// Puts a refused secret first. It replaces the advice, which would blame the network.
    pub(super) fn report_distrust(self, verdict: &mut HealthVerdict) {
        let Some(mut findings) = self.distrust().or_else(|| self.refused_handshakes()) else {
            return;
        };
        // The panel always says what works, which a healthy verdict leaves out.
        if verdict.kind == "healthy" && self.reader == Reader::Dashboard {
            "Reads and writes work.".clone_into(&mut verdict.works);
        }
        if matches!(verdict.kind, "healthy" | "degraded") {
            verdict.kind = "secrets-differ";
        }
        verdict.withdraw_healthy();
        verdict.tone = Tone::Danger;
        verdict.label = "Secrets differ".to_owned();
        findings.append(&mut verdict.findings);
        verdict.findings = findings;
        let step = "Give all members the same -secret file, and first restart those that have a wrong one.";
        verdict.steps =
            vec![Statement::step(step).noting("Keep -securing until every member has it.")];
    }

    /// Names the first member whose signing secret another member does not trust.
    fn distrust(self) -> Option<Vec<Statement>> {
        self.cluster.members.iter().find_map(|member| {
            let signer = self.status_of(member)?;
            let (node, id) = (&signer.node, signer.secret_id.as_ref()?);
            let names = self.reporting(&|other| !trusts(other, signer));
            if names.is_empty() {
                return None;
            }
            let text =
                format!("{node} signs with the secret {id}, which is not trusted by {names}.");
            Some(match self.reader {
                Reader::Terminal => vec![Statement::problem(&text)],
                Reader::Dashboard => vec![
                    Statement::problem(&format!("The secret of {node} is not trusted by {names}.")),
                    Statement::new(StatementKind::Detail, &text),
                ],
            })
        })
    }

    fn refused_handshakes(self) -> Option<Vec<Statement>> {
        let names = self.names(&|member| member.cause == Some(Cause::OtherSecret));
        if names.is_empty() {
            return None;
        }
        let (node, names) = (&self.status.node, listed(&names, "and"));
        let text = format!("{node} cannot connect to {names}: their secrets differ.");
        Some(vec![Statement::problem(&text)])
    }
}

fn trusts(member: &NodeStatus, signer: &NodeStatus) -> bool {
    if member.secret_id.is_none() {
        return signer.security == SecurityMode::Securing;
    }
    let mut trusted = member.secret_ids.iter();
    trusted.any(|id| Some(id) == signer.secret_id.as_ref())
}
