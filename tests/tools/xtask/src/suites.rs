//! Runs Rust tests with nextest, and counts their results. In CI, a skipped test is a failure.

use std::{
    collections::BTreeSet,
    env, fs,
    process::{Command, Output},
    sync::Mutex,
};

use anyhow::{Context, Result};

use crate::{
    lints::linting_cargo,
    process::{path_with, run_reading, wrap},
    report::Tally,
    tools,
    workspace::Workspace,
};

/// The variable that chooses the length of the tests: `ci`, `long` or `full`.
pub const TIER: &str = "CONCLAVE_TEST_TIER";
/// Lines of a failed test's panic that are repeated at the end of the output.
const PANIC_LINES: usize = 6;

static PANICS: Mutex<String> = Mutex::new(String::new());

/// Returns why tests have failed in all steps so far. A CI service may show only the end of a log.
pub(crate) fn panics() -> String {
    PANICS.lock().expect("no panic").clone()
}

/// Adds a line to [`panics`].
pub(crate) fn repeat_at_end(line: &str) {
    PANICS
        .lock()
        .expect("no panic")
        .extend(line.chars().take(300).chain(['\n']));
}

/// Returns whether this is a CI run, which must have everything that the tests need.
pub(crate) fn is_ci() -> bool {
    env::var("CI").is_ok_and(|value| !matches!(value.as_str(), "" | "0" | "false"))
}

/// Counts skipped checks as failed in CI.
pub(crate) fn fail_on_skips(mut tally: Tally, is_ci: bool) -> Tally {
    if is_ci && tally.skipped > 0 {
        println!(
            "    {} skipped, which CI does not allow: see the lines with `skipped:`",
            tally.skipped
        );
        tally.failed += std::mem::take(&mut tally.skipped);
    }
    tally
}

/// Makes a long command's tests draw new random seeds, unless the user has named one.
pub fn draw_seeds(tests: &mut Command) {
    const SEED: &str = "CONCLAVE_TEST_SEED";
    if env::var_os(SEED).is_none() {
        tests.env(SEED, "new");
    }
}

/// Returns `cargo nextest run` with a profile of `.config/nextest.toml`. Its report goes to stdout.
pub(crate) fn nextest(workspace: &Workspace, profile: &str) -> Result<Command> {
    let mut cargo = linting_cargo(
        workspace,
        &["nextest", "run", "--color=never", "--profile", profile],
    );
    cargo.env(
        "PATH",
        path_with(tools::ensure_nextest(workspace)?.as_slice())?,
    );
    let mut shell = Command::new("sh");
    shell.args(["-c", "exec \"$@\" 2>&1", "sh"]);
    Ok(wrap(shell, &cargo))
}

/// Runs a command of [`nextest`], and returns its counts.
pub(crate) fn run(workspace: &Workspace, nextest: Command) -> Result<Tally> {
    run_and_notify(workspace, nextest, || ())
}

/// As [`run`], and calls `on_start` when cargo has finished and the tests begin.
pub(crate) fn run_and_notify(
    workspace: &Workspace,
    mut nextest: Command,
    mut on_start: impl FnMut(),
) -> Result<Tally> {
    let log = workspace.target().join("skipped-tests.log");
    fs::write(&log, "").context("the log of skipped tests")?;
    nextest.env("CONCLAVE_TEST_SKIP_LOG", &log);
    let mut output = String::new();
    let ended = run_reading(nextest, |line| {
        if line.trim_start().starts_with("Starting ") {
            on_start();
        }
        output.extend([line, "\n"]);
    });
    let mut tally = count(&output, ended.is_ok());
    count_skips(&mut tally, &fs::read_to_string(log)?);
    Ok(tally)
}

/// Counts each test that has a line `NAME: REASON` in `log` as skipped. nextest has counted it as
/// passed. A test may give several reasons.
fn count_skips(tally: &mut Tally, log: &str) {
    let mut tests = BTreeSet::new();
    for notice in BTreeSet::from_iter(log.lines()) {
        repeat_at_end(&format!("skipped: {notice}"));
        if tests.insert(notice.split(": ").next()) {
            tally.passed = tally.passed.saturating_sub(1);
            tally.skipped += 1;
        }
    }
}

/// Prints the output of tests that ran in the background, and returns their counts.
pub(crate) fn count_finished(output: &Output) -> Tally {
    let text = String::from_utf8_lossy(&output.stdout);
    print!("{text}");
    count(&text, output.status.success())
}

/// Reads nextest's summary, such as `Summary [1.0s] 3 tests run: 2 passed, 1 timed out`.
fn count(output: &str, is_success: bool) -> Tally {
    let (_, end) = output.split_once(" Summary [").unwrap_or_default();
    let lines = Vec::from_iter(end.lines());
    for (at, line) in lines.iter().enumerate() {
        let length = if line.contains("panicked at") {
            PANIC_LINES
        } else {
            usize::from(line.contains("TIMEOUT ["))
        };
        lines[at..]
            .iter()
            .take(length)
            .for_each(|it| repeat_at_end(it));
    }
    let number_after = |text: &str| {
        end.split_once(text)
            .and_then(|it| it.1.split(' ').next()?.parse().ok())
            .unwrap_or(0_u64)
    };
    let passed = number_after("run: ");
    // A compile error has no summary.
    let failed = number_after("] ")
        .saturating_sub(passed)
        .max(u64::from(!is_success || passed == 0));
    Tally {
        passed,
        failed,
        ..Tally::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tests_pass_only_with_a_summary_and_exit_code_zero() {
        for (output, is_success, wanted) in [
            (
                " Summary [ 1s] 3 tests run: 3 passed, 2 skipped",
                true,
                (3, 0),
            ),
            (" Summary [ 1s] 1 test run: 1 passed", false, (1, 1)),
            (
                " Summary [ 1s] 3 tests run: 1 passed, 2 timed out",
                false,
                (1, 2),
            ),
            ("", true, (0, 1)),
        ] {
            let tally = count(output, is_success);
            assert_eq!((tally.passed, tally.failed), wanted, "{output}");
        }
        assert_eq!(fail_on_skips(Tally::SKIP, true), Tally::FAIL);
    }

    #[test]
    fn a_test_with_several_skips_counts_once_and_not_as_passed() {
        let mut tally = count(" Summary [ 1s] 3 tests run: 3 passed", true);
        count_skips(&mut tally, "a::b: no zsh\na::c: no zsh\na::b: no fish\n");
        assert_eq!((tally.passed, tally.skipped), (1, 2));
    }

    #[test]
    fn a_test_that_another_command_runs_does_not_fail_ci() {
        let tally = Tally {
            ignored: 1,
            ..Tally::PASS
        };
        assert_eq!(fail_on_skips(tally, true), tally);
    }
}
