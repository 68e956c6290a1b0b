//! The record at the end of the report, which persists each check's figures and
//! the mutant table between runs.
//!
//! The report is generated solely from the record. Its last line is a checksum,
//! so an edited report is rejected rather than partly read.

use std::{collections::BTreeMap, fmt::Write as _, fs, io::ErrorKind, path::Path, time::Duration};

use anyhow::{Context, Result, bail};

use super::CheckVerdict;

/// The text that introduces the record in the report.
const START: &str = "\n## Record\n\nThe raw results from which this report is generated. Do not \
                     edit this file: the command refuses\na report whose checksum does not match. \
                     `cargo xtask reliability none` regenerates the report\nwithout running any \
                     test.\n\n```text\n";
const END: &str = "```\n\n";
const SUM: (&str, &str) = ("<!-- checksum ", " -->");

/// The result of a check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct CheckResult {
    pub(super) verdict: CheckVerdict,
    pub(super) took: Duration,
    /// The check's figures, or the reason why there are none.
    pub(super) lines: Vec<String>,
    pub(super) seeds: Vec<String>,
    pub(super) origin: Provenance,
}

/// How, when and where a check ran. Each field is one line.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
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
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Measurements {
    /// Results, keyed by check name.
    pub(super) checks: BTreeMap<String, CheckResult>,
    /// Lines of the report of the mutants, without its heading.
    pub(super) mutants: Vec<String>,
}

impl Measurements {
    /// Reads the record from a report. A missing file gives an empty record.
    ///
    /// # Errors
    ///
    /// The file cannot be read, was not written by [`Self::write`], or was changed since.
    pub(super) fn read(file: &Path) -> Result<Self> {
        let text = match fs::read_to_string(file) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Self::default()),
            read => read.with_context(|| file.display().to_string())?,
        };
        Self::parse(&text).with_context(|| {
            format!(
                "cannot update {}: move it away, or choose another file with --report",
                file.display()
            )
        })
    }

    /// Atomically writes the report's text followed by this record.
    ///
    /// # Errors
    ///
    /// The file cannot be written.
    pub(super) fn write(&self, text: &str, file: &Path) -> Result<()> {
        let mut part = file.as_os_str().to_owned();
        part.push(".part");
        fs::write(&part, self.print(text)?)
            .and_then(|()| fs::rename(&part, file))
            .with_context(|| file.display().to_string())
    }

    fn parse(text: &str) -> Result<Self> {
        let Some((above, sum)) = text.rsplit_once(SUM.0) else {
            bail!("the report has no checksum, so this command has not written it");
        };
        if sum.trim_end().strip_suffix(SUM.1) != Some(&checksum(above)) {
            bail!("checksum mismatch: the report was changed after it was written");
        }
        let lines = above.rsplit_once(START).map(|(_, lines)| lines);
        let lines = lines.and_then(|lines| lines.strip_suffix(END));
        let mut record = Self::default();
        let mut check: Option<(String, CheckResult)> = None;
        for line in lines.context("the report has no Record section")?.lines() {
            let (field, value) = line.split_once(' ').unwrap_or((line, ""));
            match field {
                "check" => {
                    record.checks.extend(check.take());
                    check = Some((value.to_owned(), CheckResult::nothing()));
                }
                "mutants" => record.mutants.push(value.to_owned()),
                _ => {
                    let measured = check.as_mut().map(|(_, measured)| measured);
                    let measured = measured.context("field before the first `check` line");
                    measured
                        .and_then(|measured| measured.set(field, value))
                        .with_context(|| format!("invalid record line `{line}`"))?;
                }
            }
        }
        record.checks.extend(check);
        Ok(record)
    }

    fn print(&self, text: &str) -> Result<String> {
        let mut all = format!("{text}{START}");
        let mut line = |field: &str, value: &str| match value {
            "" => writeln!(all, "{field}"),
            _ => writeln!(all, "{field} {value}"),
        };
        for (name, measured) in &self.checks {
            line("check", name)?;
            for (field, value) in measured.fields() {
                line(field, &value)?;
            }
        }
        for row in &self.mutants {
            line("mutants", row)?;
        }
        all.push_str(END);
        let sum = checksum(&all);
        writeln!(all, "{}{sum}{}", SUM.0, SUM.1)?;
        Ok(all)
    }
}

impl CheckResult {
    /// Returns the initial value, before any field is parsed.
    fn nothing() -> Self {
        Self {
            verdict: CheckVerdict::Missing,
            took: Duration::ZERO,
            lines: Vec::new(),
            seeds: Vec::new(),
            origin: Provenance::default(),
        }
    }

    fn fields(&self) -> Vec<(&'static str, String)> {
        let origin = &self.origin;
        let mut fields = vec![
            ("verdict", self.verdict.shown().to_owned()),
            ("seconds", format!("{:.0}", self.took.as_secs_f64())),
            ("command", origin.command.clone()),
            ("date", origin.date.clone()),
            ("commit", origin.commit.clone()),
            ("server", origin.server.clone()),
            ("machine", origin.machine.clone()),
        ];
        let seeds = self.seeds.iter().map(|seed| ("seed", seed.clone()));
        let lines = self.lines.iter().map(|line| ("line", line.clone()));
        fields.extend(seeds.chain(lines));
        fields
    }

    fn set(&mut self, field: &str, value: &str) -> Result<()> {
        let text = value.to_owned();
        match field {
            "verdict" => {
                let mut known = CheckVerdict::OF_CHECKS.into_iter();
                let named = known.find(|verdict| verdict.shown() == value);
                self.verdict = named.context("an unknown verdict")?;
            }
            "seconds" => self.took = Duration::from_secs(value.parse()?),
            "command" => self.origin.command = text,
            "date" => self.origin.date = text,
            "commit" => self.origin.commit = text,
            "server" => self.origin.server = text,
            "machine" => self.origin.machine = text,
            "seed" => self.seeds.push(text),
            "line" => self.lines.push(text),
            _ => bail!("an unknown field"),
        }
        Ok(())
    }
}

/// Returns the 64-bit FNV-1a hash of a text, in hexadecimal digits.
fn checksum(text: &str) -> String {
    let hash = text.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    });
    format!("{hash:016x}")
}

#[cfg(test)]
mod tests {
    use crate::reliability::render::ReliabilityReport;

    use super::*;

    fn record() -> Measurements {
        let chaos = CheckResult {
            verdict: CheckVerdict::Met,
            took: Duration::from_secs(3_601),
            lines: vec![
                "chaos: 5 kills".to_owned(),
                String::new(),
                "| a | b |".to_owned(),
            ],
            seeds: vec!["9".to_owned(), "10".to_owned()],
            origin: Provenance {
                command: "`chaos::x`".to_owned(),
                date: "2026-02-03 04:05 UTC".to_owned(),
                commit: "0123456789ab".to_owned(),
                server: "debug 012345".to_owned(),
                machine: "two cores".to_owned(),
            },
        };
        let late = CheckResult {
            verdict: CheckVerdict::Late,
            lines: vec!["```".to_owned()],
            ..chaos.clone()
        };
        let checks = [("chaos", chaos), ("cuts of one", late)];
        Measurements {
            checks: checks.map(|(name, one)| (name.to_owned(), one)).into(),
            mutants: vec![
                "| M1 | `x` |".to_owned(),
                String::new(),
                "1 of 1".to_owned(),
            ],
        }
    }

    #[test]
    fn the_committed_report_matches_the_generator() {
        let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reliability.md");
        let committed = fs::read_to_string(file).unwrap();
        let record = Measurements::parse(&committed).expect(
            "docs/reliability.md is invalid: undo manual edits, then run \
             `cargo xtask reliability none`",
        );
        let text = ReliabilityReport::of(&record).text().unwrap();
        let is_current = record.print(&text).unwrap() == committed;
        assert!(
            is_current,
            "docs/reliability.md is out of date: run `cargo xtask reliability none`"
        );
    }

    #[test]
    fn a_report_reads_back_what_was_measured() {
        for record in [record(), Measurements::default()] {
            let text = record.print("# What was measured\n").unwrap();
            assert!(
                text.starts_with("# What was measured\n\n## Record\n"),
                "{text}"
            );
            assert_eq!(Measurements::parse(&text).unwrap(), record);
            assert_eq!(Measurements::parse(&format!("{text}\n")).unwrap(), record);
        }
    }

    #[test]
    fn a_report_that_was_changed_is_refused() {
        let text = record().print("# What was measured\n\n5 kills\n").unwrap();
        for (old, new, why) in [
            ("\n5 kills", "\n6 kills", "was changed"),
            ("chaos: 5 kills", "chaos: 6 kills", "was changed"),
            ("verdict met\n", "", "was changed"),
            (" -->", "", "was changed"),
            ("<!-- checksum", "", "has not written it"),
        ] {
            let error = Measurements::parse(&text.replacen(old, new, 1)).unwrap_err();
            assert!(error.to_string().contains(why), "{old}: {error}");
        }
        let half = &text[..text.len() / 2];
        assert!(Measurements::parse(half).is_err());
        assert!(Measurements::parse("").is_err());
        assert!(Measurements::parse("# What was measured\n").is_err());
    }

    #[test]
    fn a_record_of_another_form_is_refused_with_its_line() {
        for line in [
            "verdict met",
            "check a\nverdict fine",
            "check a\ncolour red",
        ] {
            let above = format!("{START}{line}\n{END}");
            let sum = checksum(&above);
            let error =
                Measurements::parse(&format!("{above}{}{sum}{}\n", SUM.0, SUM.1)).unwrap_err();
            let last = line.lines().last().unwrap();
            assert!(format!("{error:#}").contains(last), "{error:#}");
        }
    }

    #[test]
    fn a_file_is_written_whole_and_one_that_is_missing_is_empty() {
        let name = format!("xtask-record-{}", std::process::id());
        let file = std::env::temp_dir().join(name);
        assert_eq!(Measurements::read(&file).unwrap(), Measurements::default());
        record().write("# a\n", &file).unwrap();
        record().write("# b\n", &file).unwrap();
        let read = Measurements::read(&file);
        fs::write(&file, "by hand").unwrap();
        let error = Measurements::read(&file).unwrap_err();
        fs::remove_file(&file).unwrap();
        assert_eq!(read.unwrap(), record());
        assert!(format!("{error:#}").contains(&file.display().to_string()));
    }
}
