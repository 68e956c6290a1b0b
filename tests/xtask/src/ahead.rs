//! Precompiles later steps of `cargo xtask test` in the background, at the lowest priority. Those
//! steps rerun the same commands, so cargo reuses the results and repeats the diagnostics.

use std::process::{Command, Stdio};
use std::thread::{self, JoinHandle};

/// Commands that run sequentially in the background during the tests.
#[derive(Debug)]
pub(crate) struct BackgroundJobs {
    runner: JoinHandle<()>,
}

impl BackgroundJobs {
    /// Starts the commands. Their output and failures appear only when the steps rerun them.
    pub(crate) fn start(commands: Vec<Command>) -> Self {
        let runner = thread::spawn(move || {
            for command in commands {
                let mut command = at_lowest_priority(&command);
                command.stdin(Stdio::null());
                drop(command.stdout(Stdio::null()).stderr(Stdio::null()).status());
            }
        });
        Self { runner }
    }

    /// Waits until the last command has ended.
    pub(crate) fn wait(self) {
        drop(self.runner.join());
    }
}

/// Wraps a command in `nice`. If `nice` is missing, the command does not start
/// and the later steps compile as usual.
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
