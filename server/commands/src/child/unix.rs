//! The command is started through `conclave` itself, which asks for the parent-death signal and then
//! becomes the command. The kernel counts the starting *thread* as the parent, so that must be the
//! main thread.

use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, ExitCode};
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;

use conclave_base::platform;
use conclave_base::platform::processes::{self, ChildGuard};
use conclave_base::platform::terminal::{has_terminal, is_in_foreground};
pub use rustix::process::Signal;
use rustix::process::{self, Pid, WaitOptions, WaitStatus};
use tokio::signal::unix::{self, SignalKind};

use super::report_failed_start;
use crate::CommandResult;
use crate::tool::ToolError;

/// The first argument of the process that becomes a command. The parent's id and the command follow.
pub(crate) const BECOME: &str = "--become-child-of";
/// As [`BECOME`], and the command starts only after the parent has left the caller's process group.
pub(crate) const BECOME_JOB: &str = "--become-job-of";
/// Interval of the checks for processes that have ended without a signal to this one.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Whether this process has caught SIGINT.
static IS_INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// Replaces this process with the command. Returns only on failure, with the exit code of `env`.
pub(crate) fn become_command(arguments: &[OsString]) -> ExitCode {
    let [mode, parent, _, ..] = arguments else {
        return ExitCode::from(127);
    };
    processes::end_with_parent();
    loop {
        let is_parent = |id: &Pid| *parent == *id.as_raw_nonzero().to_string();
        match process::getppid().filter(is_parent) {
            None => return ExitCode::FAILURE,
            Some(id) if mode == BECOME || process::test_kill_process_group(id).is_ok() => break,
            Some(_) => std::thread::sleep(Duration::from_millis(1)),
        }
    }
    ExitCode::from(exec(plain_command(&arguments[2..])))
}

fn exec(mut command: Command) -> u8 {
    let error = command.exec();
    report_failed_start(&command, &error)
}

/// Returns a command that runs `words`, which must not be empty, without a shell.
pub(crate) fn plain_command(words: &[OsString]) -> Command {
    let mut command = Command::new(&words[0]);
    command.args(&words[1..]);
    command
}

/// Runs a command in place of this process.
pub(crate) fn replace_process(command: Command) -> impl Future<Output = CommandResult> {
    std::future::ready(Ok(exec(command)))
}

/// Returns a command that runs `words` without a shell, and is killed when this process ends.
pub fn command(words: &[OsString]) -> Result<Command, ToolError> {
    command_as(BECOME, words)
}

pub(crate) fn command_as(mode: &str, words: &[OsString]) -> Result<Command, ToolError> {
    let mut command = Command::new(platform::own_program().map_err(ToolError::system)?);
    command
        .arg(mode)
        .arg(std::process::id().to_string())
        .args(words);
    Ok(command)
}

/// Returns the exit code that a shell reports after a signal.
pub(crate) const fn code_of(signal: Signal) -> u8 {
    128 + signal.as_raw() as u8
}

pub(crate) fn exit_code(status: WaitStatus) -> Option<u8> {
    let code = status
        .exit_status()
        .or(status.terminating_signal().map(|it| 128 + it));
    code.map(|code| code as u8)
}

/// Ends this process by SIGINT if that signal has caused `code`. A shell that gets Ctrl-C stops its
/// script only if the running command has ended by the signal.
pub(crate) fn end_if_interrupted(code: u8) {
    let is_caused = IS_INTERRUPTED.load(Ordering::Relaxed)
        && (code == code_of(Signal::INT) || (code != 0 && is_in_foreground()));
    // The kernel does not end process 1 by such a signal.
    if is_caused && !process::getpid().is_init() {
        drop(signal_hook::low_level::emulate_default_handler(
            Signal::INT.as_raw(),
        ));
    }
}

/// Returns true if the terminal has sent this signal to the command too.
pub(crate) fn is_of_keyboard(signal: Signal) -> bool {
    matches!(signal, Signal::INT | Signal::QUIT) && is_in_foreground()
}

/// The signals that are passed on to a command.
pub struct Signals(Vec<(Signal, unix::Signal)>);

impl Signals {
    pub fn listen() -> Result<Self, ToolError> {
        let mut all = vec![
            Signal::TERM,
            Signal::INT,
            Signal::QUIT,
            Signal::USR1,
            Signal::USR2,
        ];
        // Under `nohup`, the command must inherit the ignored signal.
        all.extend((!processes::ignores_hangup()).then_some(Signal::HUP));
        let listen =
            |signal: Signal| Ok((signal, unix::signal(SignalKind::from_raw(signal.as_raw()))?));
        let all: io::Result<_> = all.into_iter().map(listen).collect();
        all.map(Self).map_err(ToolError::system)
    }

    pub async fn next(&mut self) -> Signal {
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
pub(crate) struct ChildProcess {
    id: Pid,
    /// The command leads a process group. With a terminal it stays in this one, where it can read the
    /// terminal and gets Ctrl-C.
    has_group: bool,
    code: Option<u8>,
    ended: unix::Signal,
    guard: ChildGuard,
}

impl ChildProcess {
    pub(crate) fn start(command: &mut Command) -> Result<Self, ToolError> {
        let has_group = !has_terminal();
        if has_group {
            command.process_group(0);
        }
        let ended = unix::signal(SignalKind::child()).map_err(ToolError::system)?;
        let mut child = command.spawn().map_err(ToolError::system)?;
        Ok(Self {
            guard: ChildGuard::start(&mut child).map_err(ToolError::system)?,
            id: Pid::from_child(&child),
            has_group,
            code: None,
            ended,
        })
    }

    pub(crate) fn signal(&self, signal: Signal) {
        if self.has_group {
            // An error means that the processes have ended.
            let (Ok(()) | Err(_)) = process::kill_process_group(self.id, signal);
        } else {
            self.signal_command(signal);
        }
    }

    /// Signals the command, and not its process group.
    pub(crate) fn signal_command(&self, signal: Signal) {
        if self.code.is_none() {
            let (Ok(()) | Err(_)) = process::kill_process(self.id, signal);
        }
    }

    /// Passes a signal on, unless the terminal has sent it to the command too.
    pub(crate) fn pass_on(&self, signal: Signal) {
        if !is_of_keyboard(signal) {
            self.signal(signal);
        }
    }

    /// Returns the command's own process group, while a process is in it.
    pub(crate) fn group(&self) -> Option<Pid> {
        self.has_group.then_some(self.id)
    }

    /// Collects the children that have ended. Returns the command's exit code, once it has one.
    pub(crate) fn collect(&mut self) -> Option<u8> {
        // Orphans are collected too: until then, they count as members of the group.
        while let Ok(Some((id, status))) = process::wait(WaitOptions::NOHANG) {
            if id == self.id && self.code.is_none() {
                self.code = exit_code(status);
                self.guard.dismiss();
            }
        }
        // The id of an empty group may be given to another process.
        self.has_group &= self.code.is_none() || process::test_kill_process_group(self.id).is_ok();
        self.code
    }

    /// Waits until a child has ended, or for [`CHECK_INTERVAL`].
    pub(crate) async fn changed(&mut self) {
        drop(tokio::time::timeout(CHECK_INTERVAL, self.ended.recv()).await);
    }

    /// Waits for the command, and returns its exit code.
    pub(crate) async fn exit(&mut self) -> u8 {
        loop {
            if let Some(code) = self.collect() {
                return code;
            }
            self.changed().await;
        }
    }
}

/// A process that gets neither Ctrl-C nor the user's variables. Dropping it kills the process.
pub struct IsolatedProcess(Child, ChildGuard);

impl IsolatedProcess {
    /// Takes the result of [`command`], and the only variables that the process gets.
    pub fn start(mut command: Command, variables: &[(&str, &str)]) -> io::Result<Self> {
        command.env_clear().envs(variables.iter().copied());
        let mut child = command.process_group(0).spawn()?;
        ChildGuard::start(&mut child).map(|guard| Self(child, guard))
    }

    pub fn id(&self) -> u32 {
        self.0.id()
    }

    pub fn has_ended(&mut self) -> bool {
        !matches!(self.0.try_wait(), Ok(None))
    }
}

impl Drop for IsolatedProcess {
    fn drop(&mut self) {
        drop(self.0.kill());
        self.1.dismiss();
        drop(self.0.wait());
    }
}
