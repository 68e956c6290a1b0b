//! A job object holds the processes. Windows has no TERM, so they are killed without notice.

use std::ffi::OsString;
use std::process::{Command, ExitCode, Stdio};
use std::time::Duration;

use super::KILL_MARGIN;
pub(crate) use crate::child::command;
use crate::child::{ChildProcess, Signal, Signals};
use crate::supervise::Supervised;
use crate::tool::ToolError;

/// Longest wait for killed processes. One that hangs in a driver runs no code of its own.
const KILL_TIMEOUT: Duration = Duration::from_secs(10);

pub const fn run_helper(_: &[OsString]) -> Option<ExitCode> {
    None
}

pub(crate) const fn is_reload(_: Signal) -> bool {
    false
}

/// Runs a command without input, and then kills what it has left. Returns its exit code, or `None` if
/// it was killed at `limit`. Dropping the future kills all its processes.
pub(crate) async fn run_bounded(
    mut command: Command,
    limit: Duration,
) -> Result<Option<u8>, ToolError> {
    let mut child = ChildProcess::start(command.stdin(Stdio::null()))?;
    let code = tokio::time::timeout(limit, child.exit_of_command()).await;
    child.kill_all();
    drop(tokio::time::timeout(KILL_TIMEOUT, child.exit_of_all()).await);
    Ok(code.ok())
}

pub(crate) struct CommandJob {
    child: ChildProcess,
    margin: Duration,
}

impl CommandJob {
    pub(crate) fn start(
        mut command: Command,
        kill_after: Duration,
        _: bool,
    ) -> Result<Self, ToolError> {
        Ok(Self {
            child: ChildProcess::start(&mut command)?,
            margin: KILL_MARGIN.min(kill_after),
        })
    }

    pub(crate) async fn run(
        &mut self,
        held: &impl Supervised,
        signals: &mut Signals,
    ) -> Option<u8> {
        loop {
            tokio::select! {
                code = self.child.exit_of_all() => return Some(code),
                () = held.expiring(self.margin) => break,
                // The console has sent the event to the command too.
                _ = signals.next() => held.before_stop().await,
            }
        }
        self.child.kill_all();
        drop(tokio::time::timeout(KILL_TIMEOUT, self.child.exit_of_all()).await);
        None
    }

    /// No process is left after [`Self::run`].
    pub(crate) fn dismiss(self, _: bool) -> impl Future<Output = ()> {
        std::future::ready(())
    }
}
