//! Runs Rust test programs and counts their results. In CI, a skipped test is a failure.

use std::{
    env,
    process::{Command, Output},
};

use crate::{process::run_reading, report::Tally};

/// Tests that skip themselves unless `CONCLAVE_TEST_FULL=1` is set. They are not counted.
const LONG_ONLY: [&str; 3] = [
    "guarantees::etcd::etcd_is_judged_as_its_documents_say",
    "disk::power::power_cuts_find_acknowledgements_before_the_sync",
    "guarantees::watch_gaps::a_watcher_that_does_not_read_for_half_a_minute_is_closed",
];

/// Returns whether this is a CI run, which must have everything that the tests need.
pub(crate) fn is_ci() -> bool {
    env::var("CI").is_ok_and(|value| !matches!(value.as_str(), "" | "0" | "false"))
}

/// Counts skipped checks as failed in CI.
pub(crate) fn fail_on_skips(mut tally: Tally, is_ci: bool) -> Tally {
    if is_ci && tally.skipped > 0 {
        println!(
            "    {} skipped, which CI does not allow: see `skipped` above",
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

/// Runs tests and returns their counts.
pub(crate) fn run(cargo: Command) -> Tally {
    run_and(cargo, || ())
}

/// As [`run`]. Calls `begun` once cargo has finished compiling and released its build lock.
pub(crate) fn run_and(cargo: Command, begun: impl FnOnce()) -> Tally {
    let mut begun = Some(begun);
    let mut lines = Vec::new();
    let ended = run_reading(cargo, |line| {
        if line.starts_with("running ")
            && let Some(begun) = begun.take()
        {
            begun();
        }
        lines.push(line.to_owned());
    });
    with_exit_status(count(&lines.join("\n")), ended.is_ok())
}

/// Prints the output of tests that ran in the background, and returns their counts.
pub(crate) fn count_finished(output: &Output) -> Tally {
    let text = String::from_utf8_lossy(&output.stdout);
    print!("{}{text}", String::from_utf8_lossy(&output.stderr));
    with_exit_status(count(&text), output.status.success())
}

/// Counts the results in the output of `cargo test`. A test that prints `skipped: NAME: …` is
/// reported as passed there.
fn count(output: &str) -> Tally {
    let mut tally = Tally::default();
    output.lines().for_each(|line| tally.read_cargo(line));
    let notices = output
        .lines()
        .filter_map(|line| line.strip_prefix("skipped: "));
    let mut names: Vec<_> = notices.filter_map(|text| text.split(": ").next()).collect();
    names.sort_unstable();
    names.dedup();
    for name in names {
        tally.passed = tally.passed.saturating_sub(1);
        tally.skipped += u64::from(!LONG_ONLY.contains(&name));
    }
    tally
}

/// A compile error or a run without tests reports no failed test, but must count as a failure.
const fn with_exit_status(mut tally: Tally, is_success: bool) -> Tally {
    if tally.failed == 0 && (!is_success || tally.passed == 0) {
        tally.failed = 1;
    }
    tally
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ahead::BackgroundJobs;

    #[test]
    fn a_skipped_test_has_not_passed_and_fails_ci() {
        let output = format!(
            "skipped: power::cut: needs root\nskipped: {}: a long test\n\
             test cluster::skipped: is no such line ... ok\n\
             test result: ok. 3 passed; 0 failed; 0 ignored; 0 measured; 0 filtered out",
            LONG_ONLY[0]
        );
        for (is_ci, wanted) in [(false, (1, 0, 1)), (true, (1, 1, 0))] {
            let tally = fail_on_skips(count(&output), is_ci);
            assert_eq!((tally.passed, tally.failed, tally.skipped), wanted);
        }
    }

    #[test]
    fn background_tests_pass_only_with_a_summary_and_exit_code_zero() {
        for (script, passed, failed) in [
            (
                "echo 'test result: ok. 3 passed; 0 failed; 0 ignored'",
                3,
                0,
            ),
            (
                "echo 'test result: ok. 3 passed; 0 failed; 0 ignored'; exit 1",
                3,
                1,
            ),
            (
                "echo 'test result: FAILED. 1 passed; 2 failed; 0 ignored'; exit 1",
                1,
                2,
            ),
            ("true", 0, 1),
        ] {
            let mut tests = Command::new("sh");
            tests.args(["-c", script]);
            let jobs = BackgroundJobs::start(vec![Command::new("false"), tests]);
            let tally = count_finished(&jobs.wait().unwrap());
            assert_eq!((tally.passed, tally.failed), (passed, failed), "{script}");
        }
    }
}
