//! `conclave doctor`: checks this machine and the configuration for problems.

mod backups;
mod command;
mod directory;
mod disk;
mod members;
mod memory;
mod multicast;
mod network;
mod paths;
mod probe;
mod replicas;
mod running;
mod security;

use clap::Parser;
use conclave_commands::tool::Report;
use conclave_shared::NodeStatus;
use serde::Serialize;

use self::directory::DirectoryInfo;
use self::probe::ProbeFailure;
use self::running::ProbedNode;
use crate::config::cli::Flags;
use crate::config::{Config, FormationMode, HostPort};

/// Checks this machine and the configuration for problems that would affect a node.
///
/// Prints one line per check: `ok`, `warn` or `FAIL`, the result, and what to do. Pass the same
/// flags as to the node. Without them, a running node is checked only by its own reports. Safe to
/// run while the node is running: nothing is changed, and the disk test uses an unnamed temporary
/// file.
#[derive(Debug, Parser)]
#[command(
    name = "conclave doctor",
    override_usage = "conclave doctor [--json] [FLAGS] [DATA_DIR]",
    max_term_width = 100,
    after_help = "\
Examples:
  conclave doctor -c node1.toml
  conclave doctor -id node1 -haddr n1:11000 -raddr n1:12000 -join n0:11000 /var/lib/conclave
  conclave doctor --json ./data | jq '.checks[] | select(.verdict != \"ok\")'

Exit codes: 0 no check failed, 1 a check failed, 64 invalid command line,
78 invalid configuration file."
)]
pub(super) struct DoctorFlags {
    #[command(flatten)]
    pub(super) flags: Flags,

    /// Print one JSON object instead of lines.
    #[arg(long)]
    pub(super) json: bool,

    /// The running node to examine if -haddr is not set. Of several addresses, the first is used.
    #[arg(long, short = 'a', env = "CONCLAVE_ADDR", value_name = "HOST:PORT")]
    pub(super) addr: Option<String>,
}

/// How the command line selects the node.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum NodeSelection {
    /// Its name, addresses or directory are set.
    Settings,
    /// `--addr` or `CONCLAVE_ADDR` names a node, which must be running.
    Address(HostPort),
    /// Nothing selects a node, so the default addresses apply.
    Default,
}

/// How bad a finding is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(super) enum Severity {
    #[serde(rename = "ok")]
    Ok,
    #[serde(rename = "warn")]
    Warn,
    #[serde(rename = "FAIL")]
    Fail,
}

impl Severity {
    const fn as_str(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Warn => "warn",
            Self::Fail => "FAIL",
        }
    }
}

/// The result of one check: the measurement and, if there is a problem, the remedy.
#[derive(Debug, Serialize)]
pub(super) struct Finding {
    verdict: Severity,
    what: String,
    detail: String,
}

impl Finding {
    fn new(verdict: Severity, what: impl Into<String>, detail: impl Into<String>) -> Self {
        Self {
            verdict,
            what: what.into(),
            detail: detail.into(),
        }
    }

    fn ok(what: impl Into<String>, detail: impl Into<String>) -> Self {
        Self::new(Severity::Ok, what, detail)
    }

    fn warn(what: impl Into<String>, detail: impl Into<String>) -> Self {
        Self::new(Severity::Warn, what, detail)
    }

    fn fail(what: impl Into<String>, detail: impl Into<String>) -> Self {
        Self::new(Severity::Fail, what, detail)
    }
}

/// How findings are printed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum OutputFormat {
    Lines,
    Json,
}

/// All findings, in the order of the checks.
#[derive(Debug, Serialize)]
pub(super) struct DoctorFindings {
    node: String,
    checks: Vec<Finding>,
    warnings: usize,
    failures: usize,
}

impl DoctorFindings {
    fn of(node: &str, checks: Vec<Finding>) -> Self {
        let count = |verdict| checks.iter().filter(|one| one.verdict == verdict).count();
        Self {
            node: node.to_owned(),
            warnings: count(Severity::Warn),
            failures: count(Severity::Fail),
            checks,
        }
    }

    pub(super) fn report(&self, form: OutputFormat) -> Report {
        let text = match form {
            OutputFormat::Json => serde_json::to_string_pretty(self).unwrap_or_default(),
            OutputFormat::Lines => self.lines(),
        };
        Report {
            has_findings: self.failures > 0,
            ..Report::new(text)
        }
    }

    fn lines(&self) -> String {
        let mut text = String::new();
        for Finding {
            verdict,
            what,
            detail,
        } in &self.checks
        {
            text.push_str(&format!("{:<4}  {what}: {detail}\n", verdict.as_str()));
        }
        let (warnings, failures) = (self.warnings, self.failures);
        text.push_str(&match (failures, warnings) {
            (0, 0) => "no problems found".to_owned(),
            (0, _) => format!("warnings: {warnings}"),
            _ => format!("failures: {failures}, warnings: {warnings}"),
        });
        text
    }
}

/// Runs the checks without changing anything.
pub(super) async fn examine(config: &Config, selection: &NodeSelection) -> DoctorFindings {
    let mut config = config.clone();
    let (dir_info, mut checks) = directory::examine(&config);
    let recorded = dir_info.address.as_ref().map(ToString::to_string);
    config.derive_addresses(recorded.as_deref()).await;
    let probed = match selection {
        NodeSelection::Address(address) => ProbedNode::with(address, &config).await,
        NodeSelection::Settings | NodeSelection::Default => {
            ProbedNode::by_settings(&config, &dir_info).await
        }
    };
    let running = probed.status.as_ref().ok();
    let name = running.map_or(&config.name, |node| &node.node).clone();
    if let Some(node) = running {
        members::adopt_distance(&mut config, node);
    }
    let config = &config;

    if probed.has_storage_of(config, &dir_info) {
        checks.extend(disk::examine(&dir_info));
        checks.extend(own_node(config, &probed, &dir_info).await);
    } else if let Some(finding) = other_node(config, selection, &probed, &dir_info).await {
        checks = vec![finding];
        checks.extend(by_reports(config, &probed).await);
    } else {
        let mut text = format!(
            "no node responds at {}, so the checks are for a start with these settings",
            config.http
        );
        if *selection == NodeSelection::Default {
            text += &format!(
                ". If the node has other settings, {}",
                command::general_advice()
            );
        }
        checks.insert(0, Finding::ok("settings", text));
        checks.extend(disk::examine(&dir_info));
        checks.extend(by_settings(config, None, &dir_info).await);
    }
    DoctorFindings::of(&name, checks)
}

/// Checks the node that runs on the configured storage.
async fn own_node(config: &Config, probed: &ProbedNode, dir_info: &DirectoryInfo) -> Vec<Finding> {
    let address = &probed.address;
    let advice = async || command::advice(address, config.data_dir.as_deref()).await;
    let differences = probed.differences(config).await;
    if !differences.is_empty() {
        let text = format!(
            "the running node was started with other values for {}, so its ports and secret are \
             not checked. For the checks with its values, {}",
            differences.join(", "),
            advice().await
        );
        let mut checks = vec![Finding::warn("settings", text)];
        checks.extend(by_reports(config, probed).await);
        return checks;
    }
    let mut checks = Vec::new();
    if let Err(failure) = &probed.status {
        let text = format!(
            "a process uses the directory, but {address} gives no status ({failure}), so the \
             checks are for a start with these settings. If the node has other settings, {}",
            advice().await
        );
        checks.push(Finding::warn("settings", text));
    }
    checks.extend(by_settings(config, probed.status.as_ref().ok(), dir_info).await);
    checks
}

/// Returns a finding if the command line leads to a node that the settings do not describe.
async fn other_node(
    config: &Config,
    selection: &NodeSelection,
    probed: &ProbedNode,
    dir_info: &DirectoryInfo,
) -> Option<Finding> {
    let address = &probed.address;
    // A node that hangs does not respond, but its process holds the port.
    let is_expected = matches!(selection, NodeSelection::Address(_));
    if !is_expected && !probed.is_node() && command::of_listener(address).await.is_none() {
        return None;
    }
    let advice = format!(
        "To examine that node, {}. For the cluster, run `conclave status`",
        command::advice(address, None).await
    );
    let what = format!("node {address}");
    Some(match (&probed.status, selection) {
        (_, NodeSelection::Settings) if dir_info.is_denied => Finding::fail(
            what,
            format!("a node runs here, and this user may not read the data directory. {advice}"),
        ),
        (status, NodeSelection::Settings) => {
            let holder = status.as_ref().map_or_else(
                |failure| format!("a running node that gives no status ({failure})"),
                |node| {
                    format!(
                        "node `{}` of cluster {}, which has other settings",
                        node.node, node.cluster_id
                    )
                },
            );
            let text = format!("held by {holder}. A second node needs other ports. {advice}");
            Finding::fail(format!("port -haddr {address}"), text)
        }
        (Ok(node), _) => {
            let name = &node.node;
            let text = format!(
                "`{name}` runs here. Without its settings, its directory, ports and secret are not \
                 checked. {advice}"
            );
            Finding::warn(what, text)
        }
        (Err(ProbeFailure::Secret(_)), _) if config.secret_file.is_none() => Finding::fail(
            what,
            format!(
                "a secured node runs here, which cannot be checked without its settings. {advice}"
            ),
        ),
        (Err(failure), _) => {
            Finding::fail(what, format!("cannot read its status: {failure}. {advice}"))
        }
    })
}

/// Checks the settings of a node that is stopped, or that runs with them.
async fn by_settings(
    config: &Config,
    running: Option<&NodeStatus>,
    dir_info: &DirectoryInfo,
) -> Vec<Finding> {
    // A node that runs and gives no status may have settings that were not passed.
    let is_unknown = running.is_none() && dir_info.is_in_use;
    let mut checks = Vec::from_iter((!is_unknown).then(|| memory::examine(config, running)));
    checks.extend(network::names(config, dir_info).await);
    let (client, findings) = security::examine(config, running, dir_info);
    checks.extend(findings);
    checks.extend(security::custom_certificate(config, running));
    checks.extend(security::client_authority(config));
    checks.extend(running.into_iter().flat_map(problems_of));
    if !is_unknown || config.backups.is_some() {
        checks.push(backups::examine(config, running));
    }
    checks.extend(network::ports(config, running, dir_info).await);
    checks.extend(members::examine(&client, config, running, dir_info).await);
    checks.extend(multicast::examine(config).await);
    checks
}

/// Checks a running node and the other members by their statuses alone.
async fn by_reports(config: &Config, probed: &ProbedNode) -> Vec<Finding> {
    let Ok(node) = &probed.status else {
        return Vec::new();
    };
    let mut checks = Vec::from_iter(problems_of(node));
    checks.extend(security::exposure(node));
    checks.extend(security::reported_certificate(node));
    checks.extend(backups::of_node(node));
    // The members come from the status, and not from the settings.
    let mut config = config.clone();
    let own = running::own_member(node).and_then(|member| member.http.parse().ok());
    config.http = own.unwrap_or_else(|| probed.address.clone());
    config.name.clone_from(&node.node);
    config.join.clear();
    config.forming = FormationMode::Alone;
    let no_directory = DirectoryInfo::default();
    checks.extend(members::examine(&probed.client, &config, Some(node), &no_directory).await);
    checks
}

fn problems_of(node: &NodeStatus) -> impl Iterator<Item = Finding> {
    let findings = [
        disk::of_node(node),
        memory::of_node(node),
        replicas::of_node(node),
    ];
    findings.into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_is_counted_and_shown_in_both_forms() {
        let found = |checks| DoctorFindings::of("n", checks);
        let good = found(vec![Finding::ok("a", "1"), Finding::warn("b", "2")]);
        assert_eq!(
            good.report(OutputFormat::Lines).text,
            "ok    a: 1\nwarn  b: 2\nwarnings: 1"
        );
        assert!(!good.report(OutputFormat::Lines).has_findings);
        let bad = found(vec![Finding::fail("c", "3: do this")]);
        assert!(bad.report(OutputFormat::Lines).has_findings);
        let json: serde_json::Value =
            serde_json::from_str(&bad.report(OutputFormat::Json).text).unwrap();
        assert_eq!(json["checks"][0]["verdict"], "FAIL");
        assert_eq!(json["failures"], 1);
    }
}
