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
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;

use rustix::process::{self, Pid, Signal, WaitOptions, WaitStatus};
use tokio::signal::unix::{self, SignalKind};

use super::say;
use crate::cli::signals::has_terminal;
use crate::cli::tool::ToolError;
use crate::platform;

/// The first argument of the process that becomes a command. The parent's id and the command follow.
pub(in crate::cli) const BECOME: &str = "--become-child-of";
/// As [`BECOME`], and the command starts only after the parent has left the caller's process group.
pub(in crate::cli) const BECOME_JOB: &str = "--become-job-of";
/// Interval of the checks for processes that have ended without a signal to this one.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Whether this process has caught SIGINT.
static IS_INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// Replaces this process with the command. Returns only on failure, with the exit code of `env`.
pub(in crate::cli) fn become_command(arguments: &[OsString]) -> ExitCode {
    let [mode, parent, program, arguments @ ..] = arguments else {
        return ExitCode::from(127);
    };
    platform::end_with_parent();
    loop {
        let is_parent = |id: &Pid| *parent == *id.as_raw_nonzero().to_string();
        match process::getppid().filter(is_parent) {
            None => return ExitCode::FAILURE,
            Some(id) if mode == BECOME || process::test_kill_process_group(id).is_ok() => break,
            Some(_) => std::thread::sleep(Duration::from_millis(1)),
        }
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
    command_as(BECOME, words)
}

pub(super) fn command_as(mode: &str, words: &[OsString]) -> Result<Command, ToolError> {
    let mut command = Command::new(platform::own_program().map_err(ToolError::system)?);
    command
        .arg(mode)
        .arg(std::process::id().to_string())
        .args(words);
    Ok(command)
}

/// Returns the exit code that a shell reports after a signal.
pub(super) const fn code_of(signal: Signal) -> u8 {
    128 + signal.as_raw() as u8
}

pub(super) fn exit_code(status: WaitStatus) -> Option<u8> {
    let code = status
        .exit_status()
        .or(status.terminating_signal().map(|it| 128 + it));
    code.map(|code| code as u8)
}

/// Ends this process by SIGINT if that signal has caused `code`. A shell that gets Ctrl-C stops its
/// script only if the running command has ended by the signal.
pub(super) fn end_if_interrupted(code: u8) {
    let is_caused = IS_INTERRUPTED.load(Ordering::Relaxed)
        && (code == code_of(Signal::INT) || (code != 0 && is_in_foreground()));
    // The kernel does not end process 1 by such a signal.
    if is_caused && !process::getpid().is_init() {
        drop(signal_hook::low_level::emulate_default_handler(
            Signal::INT.as_raw(),
        ));
    }
}

/// Returns whether this process's group is the one that the terminal reads for and signals.
pub(super) fn is_in_foreground() -> bool {
    let foreground = File::open("/dev/tty").map(rustix::termios::tcgetpgrp);
    matches!(foreground, Ok(Ok(group)) if group == process::getpgrp())
}

/// Returns true if the terminal has sent this signal to the command too.
pub(super) fn is_of_keyboard(signal: Signal) -> bool {
    matches!(signal, Signal::INT | Signal::QUIT) && is_in_foreground()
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
            IS_INTERRUPTED.fetch_or(found == Some(Signal::INT), Ordering::Relaxed);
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
        if self.has_group {
            // An error means that the processes have ended.
            let (Ok(()) | Err(_)) = process::kill_process_group(self.id, signal);
        } else {
            self.signal_command(signal);
        }
    }

    /// Signals the command, and not its process group.
    pub(super) fn signal_command(&self, signal: Signal) {
        if self.code.is_none() {
            let (Ok(()) | Err(_)) = process::kill_process(self.id, signal);
        }
    }

    /// Passes a signal on, unless the terminal has sent it to the command too.
    pub(super) fn pass_on(&self, signal: Signal) {
        if !is_of_keyboard(signal) {
            self.signal(signal);
        }
    }

    /// Returns the command's own process group, while a process is in it.
    pub(super) fn group(&self) -> Option<Pid> {
        self.has_group.then_some(self.id)
    }

    /// Collects the children that have ended. Returns the command's exit code, once it has one.
    pub(super) fn collect(&mut self) -> Option<u8> {
        // Orphans are collected too: until then, they count as members of the group.
        while let Ok(Some((id, status))) = process::wait(WaitOptions::NOHANG) {
            if id == self.id && self.code.is_none() {
                self.code = exit_code(status);
            }
        }
        // The id of an empty group may be given to another process.
        self.has_group &= self.code.is_none() || process::test_kill_process_group(self.id).is_ok();
        self.code
    }

    /// Waits until a child has ended, or for [`CHECK_INTERVAL`].
    pub(super) async fn changed(&mut self) {
        drop(tokio::time::timeout(CHECK_INTERVAL, self.ended.recv()).await);
    }

    /// Waits for the command, and returns its exit code.
    pub(super) async fn exit(&mut self) -> u8 {
        loop {
            if let Some(code) = self.collect() {
                return code;
            }
            self.changed().await;
        }
    }
}
