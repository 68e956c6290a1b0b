//! Standard error, whose reader may hang.

use std::io::{self, Write as _};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use conclave_base::util::text::escape_controls;

/// Timeout for writing a line to standard error.
const STDERR_TIMEOUT: Duration = Duration::from_secs(1);

/// Writes lines to standard error, with control characters escaped.
pub fn print_stderr(text: &str) {
    let lines = text.split('\n').map(|line| escape_controls(line) + "\n");
    write_stderr(lines.collect());
}

/// Writes to standard error, with a timeout so that a stalled reader cannot block the exit.
pub fn write_stderr(line: String) {
    briefly(move || drop(io::stderr().write_all(line.as_bytes())));
}

/// Runs output that may hang on another thread, and waits at most [`STDERR_TIMEOUT`] for it.
pub fn briefly(output: impl FnOnce() + Send + 'static) {
    let (done, is_done) = mpsc::channel();
    let writer = thread::spawn(move || {
        output();
        let (Ok(()) | Err(_)) = done.send(());
    });
    if is_done.recv_timeout(STDERR_TIMEOUT).is_ok() {
        // Wine can report the exit code 0 if a thread ends together with the process.
        drop(writer.join());
    }
}
