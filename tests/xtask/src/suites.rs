//! Runs Rust test programs and counts their results. In CI, a skipped test is a failure.

use std::{
    collections::BTreeSet,
    env,
    process::{Command, Output},
    sync::Mutex,
};

use crate::{process::read_lines, report::Tally, timings};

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

fn panics_in(lines: &[String]) -> String {
    let failed = lines
        .iter()
        .filter_map(|line| Some(line.strip_prefix("test ")?.split_once(" ... FAILED")?.0));
    let messages = failed.flat_map(|name| {
        let start = format!("thread '{name}'");
        lines
            .iter()
            .skip_while(move |line| !line.starts_with(&start))
            .take(PANIC_LINES)
    });
    messages.map(|line| format!("{line:.300}\n")).collect()
}

/// Returns the tests of `tests/it` that only `cargo xtask long` runs.
pub fn long_tests() -> impl Iterator<Item = &'static str> {
    let lines = include_str!("../long-tests.txt").lines();
    lines.filter(|line| !line.is_empty() && !line.starts_with('#'))
}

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
    let ended = read_lines(cargo, |line| {
        timings::read(line);
        if !line.is_empty() && !line.starts_with("queued: ") {
            println!("{line}");
        }
        if line.starts_with("running ")
            && let Some(begun) = begun.take()
        {
            begun();
        }
        lines.push(line.to_owned());
    });
    PANICS
        .lock()
        .expect("no panic")
        .push_str(&panics_in(&lines));
    with_exit_status(count(&lines.join("\n")), ended.is_ok())
}

/// Prints the output of tests that ran in the background, and returns their counts.
pub(crate) fn count_finished(output: &Output) -> Tally {
    let text = String::from_utf8_lossy(&output.stdout);
    print!("{}{text}", String::from_utf8_lossy(&output.stderr));
    with_exit_status(count(&text), output.status.success())
}

/// Counts the results in the output of `cargo test`. A test that prints `skipped: NAME: …` or
/// `left out: NAME: …` is reported as passed there.
fn count(output: &str) -> Tally {
    let mut tally = Tally::default();
    output.lines().for_each(|line| tally.read_cargo(line));
    let tests_with = |notice: &str| {
        let notices = output.lines().filter_map(|line| line.strip_prefix(notice));
        let names: BTreeSet<_> = notices.filter_map(|text| text.split(": ").next()).collect();
        names.len() as u64
    };
    let skipped = tests_with("skipped: ");
    tally.skipped += skipped;
    tally.passed = tally
        .passed
        .saturating_sub(skipped + tests_with("left out: "));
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
    use crate::ahead::BackgroundJob;

    #[test]
    fn only_the_panics_of_failed_tests_are_repeated() {
        let lines = [
            "thread 'a' panicked",
            "test a ... ok",
            "test b ... FAILED <1s>",
            "thread 'b' panicked",
            "why",
        ];
        assert_eq!(
            panics_in(&lines.map(String::from)),
            "thread 'b' panicked\nwhy\n"
        );
    }

    #[test]
    fn every_long_test_exists() {
        for test in long_tests() {
            let (module, name) = test.rsplit_once("::").unwrap();
            let (root, path) = (env!("CARGO_MANIFEST_DIR"), module.replace("::", "/"));
            let source = std::fs::read_to_string(format!("{root}/../it/{path}.rs")).unwrap();
            assert!(source.contains(&format!("fn {name}()")), "{test}");
        }
    }

    #[test]
    fn a_skipped_test_has_not_passed_and_fails_ci() {
        let output = "skipped: power::cut: needs root\nleft out: etcd::judged: a long test\n\
             test cluster::skipped: is no such line ... ok\n\
             test result: ok. 3 passed; 0 failed; 0 ignored; 0 measured; 0 filtered out";
        for (is_ci, wanted) in [(false, (1, 0, 1)), (true, (1, 1, 0))] {
            let tally = fail_on_skips(count(output), is_ci);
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
            let jobs = BackgroundJob::start(&tests);
            let tally = count_finished(&jobs.wait().unwrap());
            assert_eq!((tally.passed, tally.failed), (passed, failed), "{script}");
        }
    }
}
