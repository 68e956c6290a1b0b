//! Renders the report: one table of guarantee, result and command.

use super::{
    CheckVerdict,
    figures::{labelled, reaches, shortfall},
    record::{CheckResult, Measurements},
    table::{ELSEWHERE, PromiseRow, ROWS},
};
use crate::mutants::MUTANTS;

const OPENING: &str = "\
# Reliability

`cargo xtask reliability N` runs row N at full length, and writes this page. A guarantee is *met* when its tests pass and their
figures reach the target. [The results](../tests/measure/results/reliability.json) have each check's figures, command, random seed, date and machine.
Checks that overlap in time shared the machine, which lengthens the times that they measure.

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
    pub(super) fn text(&self) -> String {
        let elsewhere = ELSEWHERE.map(|(promise, place)| format!("- {promise}: {place}\n"));
        let (summary, elsewhere) = (self.summary(), elsewhere.concat());
        format!(
            "{OPENING}{summary}{}\n## Tested elsewhere\n\n{elsewhere}{}",
            self.explanations(),
            self.mutants()
        )
    }

    /// Returns the table, with one row per guarantee.
    pub(super) fn summary(&self) -> String {
        let line = |row: &PromiseRow| {
            let origins = self.measured(row).map(|check| &check.origin);
            let oldest = origins.min_by_key(|origin| &origin.date);
            let run = oldest.map(|it| format!("{:.10}, {:.7}", it.date, it.commit));
            let (id, promise, aim) = (row.id, row.promise, row.aim);
            let (result, run) = (self.verdict(row).shown(), run.unwrap_or_default());
            let lines = self.lines_of(row);
            let figures = row.bars.iter().filter_map(|bar| labelled(*bar, &lines));
            let figures = figures.collect::<Vec<_>>().join("; ");
            let missed: String = row
                .bars
                .iter()
                .filter_map(|bar| shortfall(*bar, &lines))
                .collect();
            format!("| {id} | {promise} | {aim} | {figures} | {result}{missed} | {run} |\n")
        };
        let head = "| N | Guarantee | Target | Measured | Result | Oldest run, commit |\n\
            |---|---|---|---|---|---|\n";
        head.to_owned() + &ROWS.iter().map(line).collect::<String>()
    }

    /// Returns a paragraph for each check with an explanation.
    fn explanations(&self) -> String {
        let of_row = |row: &'static PromiseRow| {
            let texts = self.measured(row).filter_map(|it| it.explanation.as_ref());
            texts.map(|text| format!("\n**Row {}.** {text}\n", row.id))
        };
        ROWS.iter().flat_map(of_row).collect()
    }

    pub(super) fn verdict(&self, row: &PromiseRow) -> CheckVerdict {
        let Some(worst) = self.measured(row).map(|check| check.verdict).max() else {
            return CheckVerdict::Missing;
        };
        if self.measured(row).count() < row.figures.len() {
            return worst.max(CheckVerdict::Partly);
        }
        let lines = self.lines_of(row);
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

    /// Returns the output lines that hold a row's figures.
    fn lines_of(&self, row: &PromiseRow) -> Vec<&'a str> {
        let figures = row.figures.iter();
        figures
            .flat_map(|(name, words)| self.lines(name, words))
            .collect()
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

    fn mutants(&self) -> String {
        let rows = self.record.mutants.iter();
        let caught = rows
            .clone()
            .filter(|row| row.ends_with("| caught |"))
            .count();
        let run = rows.filter(|row| row.starts_with("| M")).count();
        format!(
            "- The tests find defects: `cargo xtask mutants` has {} deliberate ones. The recorded \
             run tried {run}, and caught {caught}.\n",
            MUTANTS.len()
        )
    }
}

#[cfg(test)]
mod tests {
    use crate::reliability::record::Provenance;

    use super::*;

    fn measured(verdict: CheckVerdict, line: &str) -> CheckResult {
        CheckResult {
            verdict,
            seconds: 7,
            lines: vec![line.to_owned()],
            seeds: vec!["9".to_owned()],
            origin: Provenance {
                command: "`chaos::x`".to_owned(),
                date: "2026-02-03 04:05 UTC".to_owned(),
                commit: "0123456789ab".to_owned(),
                server: "debug 456789".to_owned(),
                machine: "two cores".to_owned(),
            },
            explanation: None,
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
        let said = "300 kills of the leader, 300 of another node and 300 of all at once, 0 of \
                    1000000 acknowledged writes lost";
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
    fn an_explanation_follows_the_table_and_leaves_the_result() {
        let mut failed = measured(CheckVerdict::Failed, "not ready");
        failed.explanation = Some("A restart was slow.".to_owned());
        let text = ReliabilityReport::of(&record([("kills", failed)])).text();
        assert!(
            text.contains("|\n\n**Row 1.** A restart was slow.\n"),
            "{text}"
        );
        assert!(text.contains("| FAILED |"), "{text}");
    }

    #[test]
    fn every_row_says_when_and_of_what_it_was_measured_or_that_it_was_not() {
        let said = "chaos: equal states at most 1.0 s after the last fault";
        let record = record([("chaos", measured(CheckVerdict::Met, said))]);
        let text = ReliabilityReport::of(&record).text();
        let of_row = |id: &str| {
            let start = format!("| {id} |");
            text.lines().find(|line| line.starts_with(&start)).unwrap()
        };
        assert!(
            of_row("15").ends_with("| at most 1 s | met | 2026-02-03, 0123456 |"),
            "{text}"
        );
        assert!(of_row("9").ends_with("| not measured yet |  |"), "{text}");
        assert!(text.contains("tried 0, and caught 0"), "{text}");
    }
}
