//! Output from passing tests: skip notices and measurements.
//!
//! The test runner captures the output of passing tests, so these lines go directly to stdout, each
//! in a single write. `cargo xtask test` counts the skip notices, and in CI fails on them.

use std::io::Write;
use std::time::Duration;

/// Reports that the test is skipped, and why. The caller should then return.
pub fn skipped(why: &str) {
    line("skipped", &format!("{}: {why}", test_name()));
}

/// Reports that only `command` runs the test. Unlike a skip, this does not fail CI. The caller should
/// then return.
pub fn left_out(command: &str) {
    line("left out", &format!("{}: runs in `{command}`", test_name()));
}

/// Reports a wait for node slots, which `cargo xtask test` subtracts from the test's time.
pub(crate) fn queued(waited: Duration) {
    if std::env::var_os("CONCLAVE_TEST_TIMES").is_some() {
        line(
            "queued",
            &format!("{} {:.3}", test_name(), waited.as_secs_f64()),
        );
    }
}

/// The test runner names each thread after its test.
fn test_name() -> String {
    std::thread::current().name().unwrap_or("a test").to_owned()
}

/// Reports a measurement.
pub fn measured(what: &str) {
    line("measured", what);
}

fn line(kind: &str, text: &str) {
    let text = text.replace('\n', " ");
    let written = std::io::stdout()
        .lock()
        .write_all(format!("\n{kind}: {text}\n").as_bytes());
    // A closed output is not a test failure.
    drop(written);
}
