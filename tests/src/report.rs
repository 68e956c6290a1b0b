//! Output from passing tests: skip notices and measurements.
//!
//! The test runner captures the output of passing tests, so these lines go directly to stdout, each
//! in a single write. `cargo xtask test` counts the skip notices, and in CI fails on them.

use std::io::Write;

/// Reports that the test is skipped, and why. The caller should then return.
pub fn skipped(why: &str) {
    // The test runner names each thread after its test.
    let thread = std::thread::current();
    line(
        "skipped",
        &format!("{}: {why}", thread.name().unwrap_or("a test")),
    );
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
