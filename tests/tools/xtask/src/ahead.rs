//! Runs a later step of `cargo xtask test` in the background, at the lowest priority.

use std::process::{Command, Output};
use std::thread::{self, JoinHandle};

/// A command that runs in the background during the tests.
#[derive(Debug)]
pub(crate) struct BackgroundJob {
    runner: JoinHandle<Option<Output>>,
}

impl BackgroundJob {
    /// Starts the command without showing its output.
    pub(crate) fn start(command: &Command) -> Self {
        let mut command = at_lowest_priority(command);
        let runner = thread::spawn(move || command.output().ok());
        Self { runner }
    }

    /// Waits for the command and returns its output, or `None` if it could not be started.
    pub(crate) fn wait(self) -> Option<Output> {
        self.runner.join().ok().flatten()
    }
}

/// Wraps a command in `nice`. If `nice` is missing, the command does not start
/// and the later steps do the work.
fn at_lowest_priority(command: &Command) -> Command {
    let mut nice = Command::new("nice");
    nice.args(["-n", "19"]);
    crate::process::wrap(nice, command)
}
