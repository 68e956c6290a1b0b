//! Output from passing tests: skip notices and measurements.
//!
//! The test runner captures the output of passing tests, so these lines go directly to stdout, each
//! in a single write. `cargo xtask test` counts the skip notices.

use std::io::Write;

/// Reports that the test is skipped, and why. The caller should then return.
pub fn skipped(why: &str) {
    line("skipped", why);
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
