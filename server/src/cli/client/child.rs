//! Runs a user's command, passes signals on to it, and ends it together with this process.
//!
//! The command is started through `conclave` itself, which asks for the parent-death signal and then
//! becomes the command. The kernel counts the starting *thread* as the parent, so that must be the
//! main thread.

use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode};
use std::task::Poll;
use std::time::Duration;

use rustix::process::{self, Pid, Signal, WaitOptions};
use tokio::signal::unix::{self, SignalKind};

use super::say;
use crate::cli::signals::has_terminal;
use crate::cli::tool::ToolError;
use crate::platform;

/// The first argument of the process that becomes a command. The parent's id and the command follow.
pub(in crate::cli) const BECOME: &str = "--become-child-of";
/// Interval of the checks for processes that have ended without a signal to this one.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Replaces this process with the command. Returns only on failure, with the exit code of `env`.
pub(in crate::cli) fn become_command(arguments: &[OsString]) -> ExitCode {
    let [parent, program, arguments @ ..] = arguments else {
        return ExitCode::from(127);
    };
    platform::end_with_parent();
    if Pid::as_raw(process::getppid()).to_string() != parent.to_string_lossy() {
        return ExitCode::FAILURE;
    }
    let error = Command::new(program).args(arguments).exec();
    say(&format!("cannot run `{}`: {error}", program.display()));
    ExitCode::from(if error.kind() == io::ErrorKind::NotFound {
        127
    } else {
        126
    })
}

/// Returns a command that runs `words` without a shell, and is killed when this process ends.
pub(super) fn command(words: &[OsString]) -> Result<Command, ToolError> {
    let mut command = Command::new(platform::own_program().map_err(ToolError::system)?);
    command
        .arg(BECOME)
        .arg(std::process::id().to_string())
        .args(words);
    Ok(command)
}

/// Returns the exit code that a shell reports after a signal.
pub(super) const fn code_of(signal: Signal) -> u8 {
    128 + signal.as_raw() as u8
}

/// The signals that are passed on to a command.
pub(super) struct Signals(Vec<(Signal, unix::Signal)>);

impl Signals {
    pub(super) fn listen() -> Result<Self, ToolError> {
        let mut all = vec![
            Signal::TERM,
            Signal::INT,
            Signal::QUIT,
            Signal::USR1,
            Signal::USR2,
        ];
        // Under `nohup`, the command must inherit the ignored signal.
        all.extend((!platform::ignores_hangup()).then_some(Signal::HUP));
        let listen =
            |signal: Signal| Ok((signal, unix::signal(SignalKind::from_raw(signal.as_raw()))?));
        let all: io::Result<_> = all.into_iter().map(listen).collect();
        all.map(Self).map_err(ToolError::system)
    }

    pub(super) async fn next(&mut self) -> Signal {
        std::future::poll_fn(|context| {
            let mut all = self.0.iter_mut();
            let found =
                all.find_map(|(signal, it)| it.poll_recv(context).is_ready().then_some(*signal));
            found.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

/// A running command.
pub(super) struct ChildProcess {
    id: Pid,
    /// The command leads a process group. With a terminal it stays in this one, where it can read the
    /// terminal and gets Ctrl-C.
    has_group: bool,
    code: Option<u8>,
    ended: unix::Signal,
}

impl ChildProcess {
    pub(super) fn start(command: &mut Command) -> Result<Self, ToolError> {
        let has_group = !has_terminal();
        if has_group {
            command.process_group(0);
        }
        let ended = unix::signal(SignalKind::child()).map_err(ToolError::system)?;
        let child = command.spawn().map_err(ToolError::system)?;
        Ok(Self {
            id: Pid::from_child(&child),
            has_group,
            code: None,
            ended,
        })
    }

    pub(super) fn signal(&self, signal: Signal) {
        // An error means that the processes have ended.
        let (Ok(()) | Err(_)) = match (self.has_group, self.code) {
            (true, _) => process::kill_process_group(self.id, signal),
            (false, None) => process::kill_process(self.id, signal),
            (false, Some(_)) => Ok(()),
        };
    }

    /// Passes a signal on, unless the terminal has sent it to the command too.
    pub(super) fn pass_on(&self, signal: Signal) {
        let foreground = || rustix::termios::tcgetpgrp(File::open("/dev/tty").ok()?).ok();
        let is_of_keyboard = matches!(signal, Signal::INT | Signal::QUIT);
        if self.has_group || !is_of_keyboard || foreground() != Some(process::getpgrp()) {
            self.signal(signal);
        }
    }

    /// Waits for the command, and returns its exit code.
    pub(super) async fn exit(&mut self) -> u8 {
        self.wait(|_| true).await
    }

    /// As [`exit`](Self::exit), and also waits for the rest of its process group.
    pub(super) async fn exit_of_group(&mut self) -> u8 {
        self.wait(|child| !child.has_group || process::test_kill_process_group(child.id).is_err())
            .await
    }

    async fn wait(&mut self, is_over: impl Fn(&Self) -> bool) -> u8 {
        loop {
            // Orphans are collected too: until then, they count as members of the group.
            while let Ok(Some((id, status))) = process::wait(WaitOptions::NOHANG) {
                if id == self.id {
                    let code = status
                        .exit_status()
                        .or(status.terminating_signal().map(|it| 128 + it));
                    self.code = code.map(|code| code as u8);
                }
            }
            if let Some(code) = self.code.filter(|_| is_over(self)) {
                return code;
            }
            drop(tokio::time::timeout(CHECK_INTERVAL, self.ended.recv()).await);
        }
    }
}
