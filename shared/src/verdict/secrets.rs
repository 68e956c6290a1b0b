//! The verdict on members that refuse each other's secret.

use super::{HealthVerdict, MemberViews, Tone, listed};
use crate::api::access::SecurityMode;
use crate::api::cluster::NodeStatus;

/// Parts of a member's `error` after a handshake that failed on a secret. Such a member reports no
/// status, and released nodes give the cause only as text.
const REFUSALS: [&str; 4] = [
    "has another secret",
    "has no secret",
    "has a secret",
    "does not trust the first secret",
];

/// Returns true for a member's `error` that names a secret as the cause.
pub(super) fn is_refusal(error: &str) -> bool {
    REFUSALS.iter().any(|it| error.contains(it))
}

impl MemberViews<'_> {
    /// Puts a refused secret first. It replaces the advice, which would blame the network.
    pub(super) fn report_distrust(self, verdict: &mut HealthVerdict) {
        let Some(problem) = self.distrust().or_else(|| self.refused_handshakes()) else {
            return;
        };
        if matches!(verdict.kind, "healthy" | "degraded") {
            verdict.kind = "secrets-differ";
        }
        verdict.withdraw_healthy();
        verdict.tone = Tone::Danger;
        verdict.label = "Secrets differ".to_owned();
        verdict.headline = format!("{problem} {}", verdict.headline);
        verdict.advice = "Give all members the same -secret file, and first restart those that \
                          have a wrong one. Keep -securing until every member has it."
            .to_owned();
    }

    /// Names the first member whose signing secret another member does not trust.
    fn distrust(self) -> Option<String> {
        self.cluster.members.iter().find_map(|member| {
            let signer = self.status_of(member)?;
            let (node, id) = (&signer.node, signer.secret_id.as_ref()?);
            let names = self.reporting(&|other| !trusts(other, signer));
            (!names.is_empty()).then(|| {
                format!("{node} signs with the secret {id}, which is not trusted by {names}.")
            })
        })
    }

    fn refused_handshakes(self) -> Option<String> {
        let names = self.names(&|member| member.error.as_deref().is_some_and(is_refusal));
        let (node, names) = (&self.status.node, listed(&names, "and"));
        (!names.is_empty())
            .then(|| format!("{node} cannot connect to {names}: their secrets differ."))
    }
}

fn trusts(member: &NodeStatus, signer: &NodeStatus) -> bool {
    if member.secret_id.is_none() {
        return signer.security == Some(SecurityMode::Securing);
    }
    // Versions before 0.4.0 report only `secret_id`.
    let mut trusted = member.secret_id.iter().chain(&member.secret_ids);
    trusted.any(|id| Some(id) == signer.secret_id.as_ref())
}
