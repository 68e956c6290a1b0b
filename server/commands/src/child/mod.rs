//! Runs a user's command, passes signals on to it, and ends it together with this process.

#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

use std::io;
use std::process::Command;

#[cfg(unix)]
pub use unix::*;
#[cfg(windows)]
pub use windows::*;

/// Says why a command has not started, and returns the exit code that a shell would give.
fn report_failed_start(command: &Command, error: &io::Error) -> u8 {
    let (code, cause) = match error.kind() {
        io::ErrorKind::NotFound => (127, ""),
        io::ErrorKind::ArgumentListTooLong => (126, "the variables together are too large: "),
        _ => (126, ""),
    };
    super::say(&format!(
        "cannot run `{}`: {cause}{error}",
        command.get_program().display()
    ));
    code
}
