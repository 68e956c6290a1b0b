//! `conclave doctor`: checks this machine and the configuration for problems.

mod backups;
mod directory;
mod disk;
mod members;
mod memory;
mod multicast;
mod network;
mod paths;
mod probe;
mod replicas;
mod security;

use clap::Parser;
use serde::Serialize;

use super::tool::Report;
use crate::config::Config;
use crate::config::cli::Flags;

/// Checks this machine and the configuration for problems that would affect a node.
///
/// Prints one line per check: `ok`, `warn` or `FAIL`, the result, and what to do. Pass the same
/// flags as to the node. Safe to run while the node is running: nothing is changed, and the disk
/// test uses an unnamed temporary file.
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

    /// The node to examine if -haddr is not set. Of several addresses, the first is used.
    #[arg(long, short = 'a', env = "CONCLAVE_ADDR", value_name = "HOST:PORT")]
    pub(super) addr: Option<String>,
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
pub(super) struct Findings {
    node: String,
    checks: Vec<Finding>,
    warnings: usize,
    failures: usize,
}

impl Findings {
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

/// Runs all checks without changing anything.
pub(super) async fn examine(config: &Config) -> Findings {
    let mut config = config.clone();
    config.derive_addresses(None).await;
    let config = &config;
    let (dir_info, mut checks) = directory::examine(config);
    checks.extend(disk::examine(&dir_info));
    checks.push(memory::examine(config));
    checks.extend(network::names(config).await);
    let (client, findings) = security::examine(config, &dir_info);
    checks.extend(findings);
    let running = members::running_here(&client, config).await;
    checks.extend(security::custom_certificate(config, running.as_ref()));
    checks.extend(security::client_authority(config));
    checks.extend(running.as_ref().and_then(security::fallback));
    checks.extend(running.as_ref().and_then(disk::of_node));
    checks.extend(running.as_ref().and_then(memory::of_node));
    checks.extend(running.as_ref().and_then(replicas::of_node));
    checks.push(backups::examine(config, running.as_ref()));
    checks.extend(network::ports(config, running.as_ref(), &dir_info).await);
    checks.extend(members::examine(&client, config, running.as_ref(), &dir_info).await);
    checks.extend(multicast::examine(config).await);
    Findings::of(&config.name, checks)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_is_counted_and_shown_in_both_forms() {
        let found = |checks| Findings::of("n", checks);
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
