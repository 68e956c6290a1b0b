//! The results of the checks, which are kept between runs as JSON. The report is made from them.

use std::{collections::BTreeMap, fs, io::ErrorKind, path::Path};

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use super::CheckVerdict;

/// The result of a check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct CheckResult {
    pub(super) verdict: CheckVerdict,
    pub(super) seconds: u64,
    /// The check's figures, or the reason why there are none.
    pub(super) lines: Vec<String>,
    pub(super) seeds: Vec<String>,
    pub(super) origin: Provenance,
    /// The cause of a failure or a missed target. It is added by hand, and the next run removes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) explanation: Option<String>,
}

/// How, when and where a check ran.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Provenance {
    /// The command that ran.
    pub(super) command: String,
    pub(super) date: String,
    pub(super) commit: String,
    /// The server binary's cargo profile and hash.
    pub(super) server: String,
    pub(super) machine: String,
}

/// The latest result of every check, accumulated across runs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Measurements {
    /// Results, keyed by check name.
    pub(super) checks: BTreeMap<String, CheckResult>,
    /// Lines of the report of the mutants, without its heading.
    pub(super) mutants: Vec<String>,
}

impl Measurements {
    /// Reads the results. A missing file has none.
    pub(super) fn read(file: &Path) -> Result<Self> {
        let read = match fs::read(file) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Self::default()),
            read => read.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)),
        };
        read.with_context(|| file.display().to_string())
    }

    /// Replaces the file atomically.
    pub(super) fn write(&self, file: &Path) -> Result<()> {
        let part = file.with_extension("part");
        fs::write(&part, serde_json::to_string_pretty(self)? + "\n")
            .and_then(|()| fs::rename(&part, file))
            .with_context(|| file.display().to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reliability::{REPORT, RESULTS, render::ReliabilityReport};

    fn committed(name: &str) -> std::path::PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("../..")
            .join(name)
    }

    #[test]
    fn the_committed_report_matches_the_generator() {
        let record = Measurements::read(&committed(RESULTS)).unwrap();
        let text = ReliabilityReport::of(&record).text();
        let is_current = text == fs::read_to_string(committed(REPORT)).unwrap();
        assert!(
            is_current,
            "{REPORT} is out of date: run `cargo xtask reliability none`"
        );
        assert!(text.len() <= 8_000, "{} bytes", text.len());
    }

    #[test]
    fn results_are_read_back_and_a_damaged_file_is_named() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("results.json");
        assert_eq!(Measurements::read(&file).unwrap(), Measurements::default());
        let record = Measurements::read(&committed(RESULTS)).unwrap();
        assert!(!record.checks.is_empty());
        for record in [Measurements::default(), record] {
            record.write(&file).unwrap();
            assert_eq!(Measurements::read(&file).unwrap(), record);
        }
        let text = fs::read_to_string(&file).unwrap();
        for damaged in [
            "",
            &text[..text.len() / 2],
            &text.replace("\"met\"", "\"fine\""),
        ] {
            fs::write(&file, damaged).unwrap();
            let error = Measurements::read(&file).unwrap_err();
            assert!(format!("{error:#}").contains(&file.display().to_string()));
        }
    }
}
