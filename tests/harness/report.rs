//! Output from passing tests: skip notices and measurements.
//!
//! The test runner captures the output of passing tests, so these lines go directly to stdout, each
//! in a single write. `cargo xtask test` counts a test with a notice as skipped, which fails CI.

use std::io::Write;

/// Reports that the test is skipped, and why. The caller should then return.
pub fn skipped(why: &str) {
    let notice = format!("{}: {why}", test_name());
    line("skipped", &notice);
    // nextest hides the output of a test that passes.
    if let Some(path) = std::env::var_os("CONCLAVE_TEST_SKIP_LOG") {
        let file = std::fs::File::options().append(true).open(path);
        file.and_then(|mut it| it.write_all(format!("{notice}\n").as_bytes()))
            .expect("a writable log of skipped tests");
    }
}

/// `cargo test` names a test's first thread after it. nextest's variable also serves other threads.
fn test_name() -> String {
    std::env::var("NEXTEST_TEST_NAME")
        .unwrap_or_else(|_| std::thread::current().name().unwrap_or("a test").to_owned())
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
