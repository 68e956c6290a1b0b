//! Renders the report: the summary table, each row's figures, unmeasured
//! guarantees, and bugs found.

use std::{collections::BTreeMap, fmt::Write as _, time::Duration};

use anyhow::Result;

use crate::mutants::MUTANTS;

use super::{
    CAMPAIGN, CheckVerdict,
    figures::reaches,
    findings::FINDINGS,
    record::{CheckResult, Measurements},
    shown,
    table::{CHECKS, ELSEWHERE, PromiseRow, ROWS},
};

const OPENING: &str = "\
# Reliability

`cargo xtask reliability` generates this report. Every figure is output from a test in `tests/it`,
the simulation or the benchmark.

A guarantee is *met* when its tests pass and the figures reach the target. It is *not met* when the
tests pass but the figures miss the target. A run replaces only the results that it measures, so
each result lists its date, commit and server build.

";

/// Renders stored measurements as Markdown.
pub(super) struct ReliabilityReport<'a> {
    record: &'a Measurements,
}

impl<'a> ReliabilityReport<'a> {
    pub(super) const fn of(record: &'a Measurements) -> Self {
        Self { record }
    }

    /// Returns the full report text.
    pub(super) fn text(&self) -> Result<String> {
        let mut text = String::from(OPENING);
        self.machines(&mut text)?;
        text.push_str(&self.summary()?);
        for row in &ROWS {
            self.details(row, &mut text)?;
        }
        text.push_str("\n## Guarantees tested elsewhere\n\n");
        for (id, promise, place) in ELSEWHERE {
            writeln!(text, "- **{id}. {promise}.** {place}")?;
        }
        self.mutants(&mut text)?;
        findings(&mut text)?;
        Ok(text)
    }

    /// Returns the summary table, with one row per guarantee.
    pub(super) fn summary(&self) -> Result<String> {
        let mut text = String::from(
            "| # | Guarantee | Target | Seconds | Last run | Result |\n|---|---|---|---:|---|---|\n",
        );
        for row in &ROWS {
            let took: Duration = self.measured(row).map(|check| check.took).sum();
            let mut origins: Vec<_> = self
                .measured(row)
                .map(|check| format!("{}, commit {}", check.origin.date, check.origin.commit))
                .collect();
            origins.sort();
            origins.dedup();
            writeln!(
                text,
                "| {} | {} | {} | {:.0} | {} | {} |",
                row.id,
                row.promise,
                row.aim,
                took.as_secs_f64(),
                origins.join("; "),
                self.verdict(row).shown()
            )?;
        }
        Ok(text)
    }

    pub(super) fn verdict(&self, row: &PromiseRow) -> CheckVerdict {
        let Some(worst) = self.measured(row).map(|check| check.verdict).max() else {
            return CheckVerdict::Missing;
        };
        if self.measured(row).count() < row.figures.len() {
            return worst.max(CheckVerdict::Partly);
        }
        let lines: Vec<_> = row
            .figures
            .iter()
            .flat_map(|(name, words)| self.lines(name, words))
            .collect();
        match worst {
            CheckVerdict::Met if row.bars.iter().all(|bar| reaches(*bar, &lines)) => {
                CheckVerdict::Met
            }
            CheckVerdict::Met => CheckVerdict::NotMet,
            worst => worst,
        }
    }

    /// Returns the checks of a row that have run.
    fn measured(&self, row: &PromiseRow) -> impl Iterator<Item = &'a CheckResult> {
        let checks = &self.record.checks;
        row.figures
            .iter()
            .filter_map(move |(name, _)| checks.get(*name))
    }

    /// Returns the check's output lines that contain one of `words`, or all lines if it did not
    /// pass.
    fn lines(&self, check: &str, words: &[&str]) -> Vec<&'a str> {
        let Some(measured) = self.record.checks.get(check) else {
            return Vec::new();
        };
        let all = measured.lines.iter().map(String::as_str);
        let is_wanted = |line: &&str| {
            measured.verdict != CheckVerdict::Met || words.iter().any(|word| line.contains(word))
        };
        all.filter(is_wanted).collect()
    }

    /// Lists the machines used and, if there are several, the checks that ran on each.
    fn machines(&self, text: &mut String) -> Result<()> {
        let mut machines = BTreeMap::<_, Vec<_>>::new();
        for (name, measured) in &self.record.checks {
            let machine = measured.origin.machine.as_str();
            machines.entry(machine).or_default().push(name.as_str());
        }
        if !machines.is_empty() {
            text.push_str("Test machines:\n\n");
        }
        for (machine, checks) in &machines {
            match machines.len() {
                1 => writeln!(text, "- {machine}")?,
                _ => writeln!(text, "- {machine} ({})", checks.join(", "))?,
            }
        }
        if !machines.is_empty() {
            text.push('\n');
        }
        Ok(())
    }

    fn details(&self, row: &PromiseRow, text: &mut String) -> Result<()> {
        let verdict = self.verdict(row).shown();
        write!(
            text,
            "\n## {}. {}\n\nTarget: {}. Result: **{verdict}**\n",
            row.id, row.promise, row.aim
        )?;
        for (name, words) in row.figures {
            let Some(check) = CHECKS.iter().find(|check| check.name == *name) else {
                continue;
            };
            let Some(measured) = self.record.checks.get(*name) else {
                writeln!(text, "\n{}: not measured yet", shown(check, CAMPAIGN))?;
                continue;
            };
            let origin = &measured.origin;
            let seeds = match measured.seeds.is_empty() {
                true => String::new(),
                false => format!(", seed {}", measured.seeds.join(", ")),
            };
            writeln!(
                text,
                "\n{} ({:.0} s{seeds}; {}, commit {}, server {}):\n",
                origin.command,
                measured.took.as_secs_f64(),
                origin.date,
                origin.commit,
                origin.server
            )?;
            for line in self.lines(name, words) {
                match line.starts_with('|') {
                    true => writeln!(text, "    {line}")?,
                    false => writeln!(text, "- {line}")?,
                }
            }
        }
        Ok(())
    }

    fn mutants(&self, text: &mut String) -> Result<()> {
        text.push_str(
            "\n## Mutants\n\nA mutant is a server with one deliberate defect. `cargo xtask \
             mutants` checks that a test\ncatches each mutant within a time limit.\n\n",
        );
        let mut missing: Vec<_> = MUTANTS.iter().map(|mutant| mutant.id).collect();
        for line in &self.record.mutants {
            let mut cells: Vec<_> = line.split(" | ").collect();
            if let [first, what, ..] = cells.as_mut_slice()
                && let Some(id) = first.strip_prefix("| ")
                && let Some(mutant) = MUTANTS.iter().find(|mutant| mutant.id == id)
            {
                // Rewording a description must not require a new measurement.
                *what = mutant.what;
                missing.retain(|other| *other != id);
            }
            writeln!(text, "{}", cells.join(" | "))?;
        }
        if self.record.mutants.is_empty() {
            text.push_str("Not measured yet.\n");
        } else if !missing.is_empty() {
            writeln!(text, "\nNot included in this run: {}.", missing.join(", "))?;
        }
        Ok(())
    }
}

/// Appends the list of bugs found so far.
fn findings(text: &mut String) -> Result<()> {
    text.push_str("\n## Bugs found and fixed\n\n");
    text.push_str("| Bug | Found by | Regression test |\n|---|---|---|\n");
    for finding in &FINDINGS {
        let guards: Vec<_> = finding
            .guards
            .iter()
            .map(|guard| format!("`{guard}`"))
            .collect();
        writeln!(
            text,
            "| {} | {} | {} |",
            finding.what,
            finding.found_by,
            match guards.is_empty() {
                true => "none".to_owned(),
                false => guards.join(", "),
            }
        )?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::reliability::record::Provenance;

    use super::*;

    fn measured(verdict: CheckVerdict, line: &str) -> CheckResult {
        CheckResult {
            verdict,
            took: Duration::from_secs(7),
            lines: vec![line.to_owned()],
            seeds: vec!["9".to_owned()],
            origin: Provenance {
                command: "`chaos::x`".to_owned(),
                date: "2026-02-03 04:05 UTC".to_owned(),
                commit: "0123456789ab".to_owned(),
                server: "debug 456789".to_owned(),
                machine: "two cores".to_owned(),
            },
        }
    }

    fn record<const N: usize>(checks: [(&str, CheckResult); N]) -> Measurements {
        Measurements {
            checks: checks.map(|(name, check)| (name.to_owned(), check)).into(),
            ..Measurements::default()
        }
    }

    fn row(id: &str) -> &'static PromiseRow {
        ROWS.iter().find(|row| row.id == id).unwrap()
    }

    #[test]
    fn a_row_is_met_only_when_its_checks_pass_and_its_figures_reach_the_bars() {
        let verdict = |check: CheckResult| {
            ReliabilityReport::of(&record([("chaos", check)])).verdict(row("15"))
        };
        let said =
            |seconds| format!("chaos: equal states at most {seconds} s after the last fault");
        assert_eq!(
            verdict(measured(CheckVerdict::Met, &said("29.9"))),
            CheckVerdict::Met
        );
        assert_eq!(
            verdict(measured(CheckVerdict::Met, &said("31.0"))),
            CheckVerdict::NotMet
        );
        assert_eq!(
            verdict(measured(CheckVerdict::Met, "nothing")),
            CheckVerdict::NotMet
        );
        assert_eq!(
            verdict(measured(CheckVerdict::Failed, &said("1"))),
            CheckVerdict::Failed
        );
    }

    #[test]
    fn a_row_of_which_checks_are_missing_is_not_met() {
        let verdict = |record: &Measurements| ReliabilityReport::of(record).verdict(row("1"));
        let said =
            "300 kills of the leader, 300 of all at once, 0 of 1000000 acknowledged writes lost";
        let met = || measured(CheckVerdict::Met, said);
        assert_eq!(verdict(&Measurements::default()), CheckVerdict::Missing);
        assert_eq!(verdict(&record([("kills", met())])), CheckVerdict::Partly);
        let failed = measured(CheckVerdict::Failed, "lost");
        assert_eq!(verdict(&record([("kills", failed)])), CheckVerdict::Failed);
        let both = record([
            ("kills", met()),
            ("chaos", measured(CheckVerdict::Met, "-")),
        ]);
        assert_eq!(verdict(&both), CheckVerdict::Met);
    }

    #[test]
    fn every_row_says_when_and_of_what_it_was_measured_or_that_it_was_not() {
        let said = "chaos: equal states at most 1.0 s after the last fault";
        let record = record([("chaos", measured(CheckVerdict::Met, said))]);
        let text = ReliabilityReport::of(&record).text().unwrap();
        let of_row = |id: &str| {
            let start = format!("| {id} |");
            text.lines().find(|line| line.starts_with(&start)).unwrap()
        };
        let origin = "| 7 | 2026-02-03 04:05 UTC, commit 0123456789ab | met |";
        assert!(of_row("15").ends_with(origin), "{text}");
        assert!(
            of_row("9").ends_with("| 0 |  | not measured yet |"),
            "{text}"
        );
        let details = "`chaos::x` (7 s, seed 9; 2026-02-03 04:05 UTC, commit 0123456789ab, server debug 456789):";
        assert!(text.contains(details), "{text}");
        assert!(
            text.contains("granted_to_the_next`: not measured yet"),
            "{text}"
        );
        assert!(text.contains("\n- two cores\n"), "{text}");
        assert!(text.contains("## Mutants\n\nA mutant") && text.contains("\nNot measured yet."));
    }

    #[test]
    fn machines_are_named_with_their_checks_when_there_are_several() {
        let mut record = record([
            ("chaos", measured(CheckVerdict::Met, "")),
            ("kills", measured(CheckVerdict::Met, "")),
        ]);
        record.checks.get_mut("kills").unwrap().origin.machine = "one core".to_owned();
        let text = ReliabilityReport::of(&record).text().unwrap();
        assert!(
            text.contains("\n- one core (kills)\n- two cores (chaos)\n"),
            "{text}"
        );
    }
}
