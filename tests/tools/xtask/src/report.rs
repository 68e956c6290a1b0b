//! The summary of `cargo xtask test`: counts per step, parsed from the test runners' output.

use std::{fmt, time::Duration};

/// Counts of passed, failed and skipped checks.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Tally {
    pub(crate) passed: u64,
    pub(crate) failed: u64,
    /// Checks that this machine cannot run. They fail CI.
    pub(crate) skipped: u64,
    /// Tests that only another command runs. They are shown as skipped, but do not fail CI.
    pub(crate) ignored: u64,
}

impl Tally {
    /// One check that passed.
    pub(crate) const PASS: Self = Self {
        passed: 1,
        failed: 0,
        skipped: 0,
        ignored: 0,
    };
    /// One check that failed.
    pub(crate) const FAIL: Self = Self {
        passed: 0,
        failed: 1,
        skipped: 0,
        ignored: 0,
    };

    /// One check that this machine cannot run.
    pub(crate) const SKIP: Self = Self {
        passed: 0,
        failed: 0,
        skipped: 1,
        ignored: 0,
    };

    /// Adds the counts of another tally.
    pub(crate) fn add(&mut self, other: Self) {
        self.passed += other.passed;
        self.failed += other.failed;
        self.skipped += other.skipped;
        self.ignored += other.ignored;
    }

    /// Adds the counts from a `node --test` summary line in `spec` format; ignores other lines.
    pub(crate) fn read_node(&mut self, line: &str) {
        let Some(summary) = line.strip_prefix("ℹ ") else {
            return;
        };
        match summary.split_once(' ') {
            Some(("pass", number)) => self.passed += number.parse().unwrap_or(0),
            Some(("fail" | "cancelled", number)) => self.failed += number.parse().unwrap_or(0),
            Some(("skipped" | "todo", number)) => self.skipped += number.parse().unwrap_or(0),
            _ => (),
        }
    }
}

/// The steps that ran, in order.
#[derive(Debug, Default)]
pub(crate) struct StepReport {
    steps: Vec<(String, Tally, Duration)>,
    /// Total elapsed time.
    whole: Duration,
}

impl StepReport {
    /// Records a finished step.
    pub(crate) fn note(&mut self, step: &str, tally: Tally, took: Duration) {
        self.steps.push((step.to_owned(), tally, took));
    }

    /// Sets the total elapsed time.
    pub(crate) fn set_whole(&mut self, took: Duration) {
        self.whole = took;
    }

    /// Returns true when nothing failed and something passed.
    pub(crate) fn is_green(&self) -> bool {
        let total = self.total();
        total.failed == 0 && total.passed > 0
    }

    fn total(&self) -> Tally {
        self.steps
            .iter()
            .fold(Tally::default(), |mut sum, (_, tally, _)| {
                sum.add(*tally);
                sum
            })
    }
}

impl fmt::Display for StepReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = self.steps.iter().map(|(step, ..)| step.len());
        let width = names.fold(12, usize::max);
        for (step, tally, took) in &self.steps {
            let verdict = if tally.failed == 0 { "ok  " } else { "FAIL" };
            let Tally {
                passed,
                failed,
                skipped,
                ignored,
            } = tally;
            let skipped = skipped + ignored;
            let seconds = took.as_secs_f64();
            writeln!(
                f,
                "{verdict} {step:<width$} {seconds:>7.1} s  {passed:>5} passed {failed:>3} failed {skipped:>3} skipped"
            )?;
        }
        let total = self.total();
        writeln!(
            f,
            "\ntotal time: {:.1} min",
            self.whole.as_secs_f64() / 60.0
        )?;
        write!(
            f,
            "\n{} passed, {} failed, {} skipped",
            total.passed,
            total.failed,
            total.skipped + total.ignored
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summaries_of_node_are_added_up() {
        let mut tally = Tally::default();
        for line in [
            "ℹ tests 4",
            "ℹ pass 2",
            "ℹ fail 1",
            "ℹ cancelled 1",
            "ℹ skipped 0",
        ] {
            tally.read_node(line);
        }
        assert_eq!(
            tally,
            Tally {
                passed: 2,
                failed: 2,
                ..Tally::default()
            }
        );
    }

    #[test]
    fn the_last_line_stands_alone() {
        let mut report = StepReport::default();
        report.note("fmt", Tally::PASS, Duration::from_millis(1_500));
        report.note(
            "test",
            Tally {
                passed: 7,
                failed: 2,
                skipped: 1,
                ignored: 2,
            },
            Duration::ZERO,
        );
        assert_eq!(
            report.to_string().lines().last(),
            Some("8 passed, 2 failed, 3 skipped")
        );
        assert!(!report.is_green());
    }

    #[test]
    fn a_report_of_nothing_is_not_green() {
        assert!(!StepReport::default().is_green());
    }
}
