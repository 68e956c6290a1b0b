//! Compiles for later steps while the tests of clusters wait for elections and deadlines, at the lowest priority. The
//! later steps run the same commands: cargo then has the results, and repeats their warnings and errors.

use std::process::{Command, Stdio};
use std::thread::{self, JoinHandle};

/// Commands that run one after the other beside the tests.
#[derive(Debug)]
pub(crate) struct BackgroundJobs {
    runner: JoinHandle<()>,
}

impl BackgroundJobs {
    /// Starts the commands. What they print and how they end is seen when the steps run them again.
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

/// Returns a command that gives way to everything else on the machine. Without `nice` it does not start, and
/// the steps do the work themselves.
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
