//! Checks the secret and the certificate, and warns of an open node that other machines can reach.

use super::Finding;
use super::directory::DirectoryInfo;
use super::probe::MemberProbe;
use crate::clock;
use crate::config::{Config, SecretPlan};
use crate::security::{CustomCertificate, missing_from_certificate};

const WHAT: &str = "security";

/// Returns the findings, and a client for the member checks that logs in with the node's secret.
pub(super) fn examine(config: &Config, dir_info: &DirectoryInfo) -> (MemberProbe, Vec<Finding>) {
    let (mut warnings, mut own_secret) = (Vec::new(), None);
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
            let finding = Finding::ok(WHAT, format!("secured by the secret {}", secret.id()));
            own_secret = Some(secret);
            Some(finding)
        }
    };
    let warnings = warnings
        .into_iter()
        .map(|warning| Finding::warn(WHAT, warning));
    (
        MemberProbe(own_secret),
        finding.into_iter().chain(warnings).collect(),
    )
}

/// Reports a file of `-etcd-client-ca` with which the node would not start.
pub(super) fn client_authority(config: &Config) -> Option<Finding> {
    Some(Finding::fail(WHAT, config.clients.authority().err()?))
}

/// Checks the files of `-tls-cert` and `-tls-key`.
pub(super) fn custom_certificate(config: &Config) -> Option<Finding> {
    const WHAT: &str = "certificate";
    let (certificate, key) = config.tls_files.as_ref()?;
    let now_s = clock::wall_ms() / 1_000;
    Some(match CustomCertificate::read(certificate, key) {
        Err(error) => Finding::fail(WHAT, error),
        Ok(custom) => match custom.expiry_warning(now_s) {
            Some(text) if custom.expires < now_s => Finding::fail(WHAT, text),
            Some(text) => Finding::warn(WHAT, text),
            None => Finding::ok(
                WHAT,
                format!("`{}` and its key can be used", certificate.display()),
            ),
        },
    })
}
