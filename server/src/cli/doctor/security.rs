//! Checks the secret and the certificate.

use conclave_base::runtime::clock;
use conclave_security::security::{CustomCertificate, missing_from_certificate};
use conclave_shared::NodeStatus;
use conclave_shared::api::access::SecurityMode;
use conclave_shared::api::cluster::CertificateValidity;

use super::Finding;
use super::directory::DirectoryInfo;
use super::probe::MemberProbe;
use crate::config::{Config, SecretPlan};

const WHAT: &str = "security";
const STILL_SECURING: &str = "runs with -securing, so it still admits clients without a token";

/// Returns the findings, and a client for the member checks that logs in with the node's secret.
pub(super) fn examine(
    config: &Config,
    running: Option<&NodeStatus>,
    dir_info: &DirectoryInfo,
) -> (MemberProbe, Vec<Finding>) {
    let (mut warnings, mut probe) = (Vec::new(), MemberProbe::default());
    let finding = match config.secret_plan(dir_info.identity.is_none(), &mut warnings) {
        Err(error) => Some(Finding::fail(WHAT, error.to_string())),
        Ok(SecretPlan::Open) => config.insecure.then(|| {
            Finding::warn(WHAT, "-insecure is set: anyone who reaches this node can read, change and delete everything")
        }),
        Ok(SecretPlan::Create) => Some(Finding::ok(WHAT, "the node creates the cluster's secret at its first start")),
        Ok(SecretPlan::Use(secret)) => {
            let host = &config.http.host;
            if config.data_dir.as_ref().is_some_and(|directory| missing_from_certificate(directory, host)) {
                warnings.push(format!("the node's certificate is not valid for {host}: restart the node with this -haddr"));
            }
            probe.is_securing = config.securing;
            let others = secret.ids()[1..].join(" and ");
            if !others.is_empty() {
                warnings.push(format!("the change of secret is not finished: this node also trusts {others}"));
            }
            let state = if probe.is_securing { "being secured" } else { "secured" };
            let finding = Finding::ok(WHAT, format!("{state} by the secret {}", secret.id()));
            probe.secret = Some(secret);
            Some(finding)
        }
    };
    let warnings = warnings
        .into_iter()
        .map(|warning| Finding::warn(WHAT, warning));
    let mut findings: Vec<_> = finding.into_iter().chain(warnings).collect();
    // An operator checks a new secret or -securing before the restart that applies it.
    if running.is_some_and(|node| !has_security_of(node, &probe, config)) {
        for finding in &mut findings {
            finding.what = format!("{WHAT} after a restart with these settings");
        }
    }
    (probe, findings)
}

fn has_security_of(node: &NodeStatus, probe: &MemberProbe, config: &Config) -> bool {
    let has_same_secrets = match &probe.secret {
        Some(secret) => secret.ids() == node.secret_ids,
        None => node.secret_id.is_none() && !config.secure && config.secret_file.is_none(),
    };
    has_same_secrets && config.securing == is_securing(node)
}

pub(super) fn is_securing(node: &NodeStatus) -> bool {
    node.security == SecurityMode::Securing
}

/// Warns of a node that reports that it runs with `-securing`.
pub(super) fn exposure(node: &NodeStatus) -> Option<Finding> {
    let text = format!("node `{}` {STILL_SECURING}", node.node);
    is_securing(node).then(|| Finding::warn(WHAT, text))
}

/// Reports a member at which a change of security is not finished.
pub(super) fn of_node(probe: &MemberProbe, status: &NodeStatus) -> Option<Finding> {
    let ids = status.secret_ids.as_slice();
    let text = match probe.secret.as_ref().map(|it| it.ids()) {
        _ if is_securing(status) => STILL_SECURING.to_owned(),
        Some(_) if ids.is_empty() => {
            "has no secret yet: keep -securing until every member has it".to_owned()
        }
        Some(own) if own != ids => format!(
            "has {}, and this node has {}: give every member the same secrets before the next round",
            ids.join(" then "),
            own.join(" then ")
        ),
        _ => return None,
    };
    Some(Finding::warn(
        WHAT,
        format!("node `{}` {text}", status.node),
    ))
}

/// Reports a file of `-etcd-client-ca` with which the node would not start.
pub(super) fn client_authority(config: &Config) -> Option<Finding> {
    Some(Finding::fail(WHAT, config.clients.authority().err()?))
}

/// Reports a node that cannot use the files of `-tls-cert` and `-tls-key`.
fn unused_certificate(node: &NodeStatus) -> Option<Finding> {
    let error = node.certificate_error.as_ref()?;
    let text =
        format!("the running node does not use the files, and tries again every 10 s: {error}");
    Some(Finding::fail("certificate", text))
}

/// Reports what a node's status says against its `-tls-cert`.
pub(super) fn reported_certificate(node: &NodeStatus) -> Option<Finding> {
    unused_certificate(node).or_else(|| invalid_certificate(node.certificate?, node.now_ms))
}

fn invalid_certificate(validity: CertificateValidity, now_ms: u64) -> Option<Finding> {
    let state = if now_ms < validity.not_before_ms {
        "is not valid yet"
    } else if now_ms > validity.not_after_ms {
        "has expired"
    } else {
        return None;
    };
    let text =
        format!("the running node's -tls-cert {state}, so clients that check it cannot connect");
    Some(Finding::fail("certificate", text))
}

/// Checks the files of `-tls-cert` and `-tls-key`, and that the running node can use them.
pub(super) fn custom_certificate(config: &Config, running: Option<&NodeStatus>) -> Option<Finding> {
    const WHAT: &str = "certificate";
    if let Some(finding) = running.and_then(unused_certificate) {
        return Some(finding);
    }
    let Some((certificate, key)) = &config.tls_files else {
        return running.and_then(reported_certificate);
    };
    let now_s = clock::wall_ms() / 1_000;
    Some(match CustomCertificate::read(certificate, key) {
        Err(error) => Finding::fail(WHAT, error),
        Ok(custom) => match (custom.invalidity(now_s), custom.expiry_warning(now_s)) {
            (Some(text), _) => Finding::fail(WHAT, text),
            (None, Some(text)) => Finding::warn(WHAT, text),
            (None, None) => Finding::ok(
                WHAT,
                format!("`{}` and its key can be used", certificate.display()),
            ),
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reported_certificate_fails_only_outside_its_validity() {
        let validity = CertificateValidity {
            not_before_ms: 10,
            not_after_ms: 20,
        };
        let fails = |now_ms| invalid_certificate(validity, now_ms).is_some();
        assert_eq!([9, 10, 20, 21].map(fails), [true, false, false, true]);
    }
}
