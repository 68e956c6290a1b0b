//! `conclave doctor`: checks this machine and the configuration for problems.

mod directory;
mod disk;
mod members;
mod memory;
mod multicast;
mod network;
mod paths;
mod security;

use serde::Serialize;

use super::Report;
use crate::config::Config;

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
    let (dir_info, mut checks) = directory::examine(config);
    checks.extend(disk::examine(&dir_info));
    checks.push(memory::examine(config));
    checks.extend(network::names(config).await);
    let (client, findings) = security::examine(config, &dir_info);
    checks.extend(findings);
    checks.extend(security::custom_certificate(config));
    let running = members::running_here(&client, config).await;
    checks.extend(running.as_ref().and_then(disk::of_node));
    checks.extend(running.as_ref().and_then(memory::of_node));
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
