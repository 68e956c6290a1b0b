//! The time of each test, read from the output of the test runners.

use std::{collections::BTreeMap, fmt, sync::Mutex};

const SHOWN_TESTS: usize = 20;

/// Cargo arguments that make Rust's test runner print the time of each test. That option is
/// unstable. Only the test programs get the variable that allows it: in cargo's own environment it
/// would cause another build of the dependencies.
pub(crate) const CARGO_ARGUMENTS: [&str; 2] = [
    "--config",
    r#"target.'cfg(unix)'.runner = ['sh', '-c', 'CONCLAVE_TEST_TIMES=1 RUSTC_BOOTSTRAP=1 exec "$0" -Zunstable-options --report-time "$@"']"#,
];

/// The tests of all steps so far.
static TIMES: Mutex<TestTimes> = Mutex::new(TestTimes(BTreeMap::new()));

#[derive(Debug, Default)]
struct TestTimes(BTreeMap<String, TestTime>);

/// Seconds.
#[derive(Debug, Default)]
struct TestTime {
    whole: f64,
    /// The part in which the test waited for node slots.
    queued: f64,
}

/// Takes note of a line of a test runner's output.
pub(crate) fn read(line: &str) {
    TIMES.lock().expect("no panic").read(line);
}

/// Returns the table of the slowest tests; empty if no test has run.
pub(crate) fn slowest() -> String {
    TIMES.lock().expect("no panic").to_string()
}

impl TestTimes {
    fn read(&mut self, line: &str) {
        if let Some((name, seconds)) = queued_time(line) {
            self.0.entry(name.to_owned()).or_default().queued += seconds;
        } else if let Some((name, seconds)) = rust_time(line).or_else(|| node_time(line)) {
            let time = self.0.entry(name.to_owned()).or_default();
            time.whole = time.whole.max(seconds);
        }
    }
}

fn queued_time(line: &str) -> Option<(&str, f64)> {
    let (name, seconds) = line.strip_prefix("queued: ")?.rsplit_once(' ')?;
    Some((name, seconds.parse().ok()?))
}

fn rust_time(line: &str) -> Option<(&str, f64)> {
    let (name, result) = line.strip_prefix("test ")?.split_once(" ... ")?;
    let (_, seconds) = result.strip_suffix("s>")?.rsplit_once('<')?;
    Some((name, seconds.parse().ok()?))
}

fn node_time(line: &str) -> Option<(&str, f64)> {
    let result = line.trim_start().strip_prefix(['✔', '✖'])?;
    let (name, ms) = result.strip_suffix("ms)")?.rsplit_once('(')?;
    Some((name.trim(), ms.parse::<f64>().ok()? / 1_000.0))
}

impl fmt::Display for TestTimes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rows = self
            .0
            .iter()
            .map(|(name, it)| (it.whole - it.queued, it.queued, name));
        let mut rows: Vec<_> = rows.collect();
        rows.sort_by(|one, other| other.0.total_cmp(&one.0));
        if !rows.is_empty() {
            writeln!(f, "  running    queued  slowest tests")?;
        }
        for (running, queued, name) in rows.iter().take(SHOWN_TESTS) {
            writeln!(f, "{running:>7.1} s {queued:>7.1} s  {name}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tests_are_ranked_without_their_wait_for_slots() {
        let mut times = TestTimes::default();
        for line in [
            "queued: disk::full 50.000",
            "queued: disk::full 8.000",
            "test disk::full has been running for over 60 seconds",
            "test disk::full ... ok <61.000s>",
            "✔ a list (of keys) (4500.2ms)",
            "test locks ... FAILED <9.000s>",
        ] {
            times.read(line);
        }
        assert_eq!(
            times.to_string().lines().skip(1).collect::<Vec<_>>(),
            [
                "    9.0 s     0.0 s  locks",
                "    4.5 s     0.0 s  a list (of keys)",
                "    3.0 s    58.0 s  disk::full",
            ]
        );
    }
}
