//! Runs work for later steps of `cargo xtask test` in the background, at the lowest priority. Those
//! steps rerun the same builds, so cargo reuses the results and repeats the diagnostics.

use std::process::{Command, Output};
use std::thread::{self, JoinHandle};

/// Commands that run sequentially in the background during the tests.
#[derive(Debug)]
pub(crate) struct BackgroundJobs {
    runner: JoinHandle<Option<Output>>,
}

impl BackgroundJobs {
    /// Starts the commands without showing their output.
    pub(crate) fn start(commands: Vec<Command>) -> Self {
        let runner = thread::spawn(move || {
            let mut output = None;
            for command in commands {
                output = at_lowest_priority(&command).output().ok();
            }
            output
        });
        Self { runner }
    }

    /// Waits for the last command and returns its output, or `None` if it could not be started.
    pub(crate) fn wait(self) -> Option<Output> {
        self.runner.join().ok().flatten()
    }
}

/// Wraps a command in `nice`. If `nice` is missing, the command does not start
/// and the later steps do the work.
fn at_lowest_priority(command: &Command) -> Command {
    let mut nice = Command::new("nice");
    nice.args(["-n", "19"])
        .arg(command.get_program())
        .args(command.get_args());
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => nice.env(name, value),
            None => nice.env_remove(name),
        };
    }
    if let Some(folder) = command.get_current_dir() {
        nice.current_dir(folder);
    }
    nice
}
