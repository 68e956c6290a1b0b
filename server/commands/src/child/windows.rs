//! The command runs in a job object. Windows kills all its processes when this process ends.

use std::ffi::OsString;
use std::io;
use std::process::{Command, ExitStatus};
use std::time::Duration;

use process_wrap::std::{ChildWrapper, CommandWrap, CreationFlags, JobObject, KillOnDrop};
use tokio::signal::windows::{self, CtrlBreak, CtrlC, CtrlClose};

use super::report_failed_start;
use crate::CommandResult;
use crate::tool::ToolError;

const CHECK_INTERVAL: Duration = Duration::from_millis(20);
const DETACHED_PROCESS: u32 = 0x8;
/// The exit code after an unhandled Ctrl-C.
const STATUS_CONTROL_C_EXIT: i32 = 0xC000_013A_u32.cast_signed();

/// A console event, by the number of the Unix signal that it resembles.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Signal(u8);

impl Signal {
    pub(crate) const HUP: Self = Self(1);
    const INT: Self = Self(2);
    /// Never received.
    pub const USR1: Self = Self(10);
    pub(crate) const TERM: Self = Self(15);
}

pub(crate) const fn code_of(signal: Signal) -> u8 {
    128 + signal.0
}

/// Codes have 32 bits. A failure such as 256 must not be cut to 0.
fn exit_code(status: ExitStatus) -> u8 {
    match status.code() {
        Some(STATUS_CONTROL_C_EXIT) => code_of(Signal::INT),
        code => code.and_then(|it| it.try_into().ok()).unwrap_or(u8::MAX),
    }
}

pub(crate) const fn end_if_interrupted(_: u8) {}

/// Finds `npm.cmd` for `npm`, as a shell does. std tries only `.exe`.
pub(crate) fn plain_command(words: &[OsString]) -> Command {
    let mut command =
        Command::new(which::which(&words[0]).unwrap_or_else(|_| words[0].clone().into()));
    command.args(&words[1..]);
    command
}

pub fn command(words: &[OsString]) -> Result<Command, ToolError> {
    Ok(plain_command(words))
}

/// Windows cannot replace a process, so this one stays, and leaves Ctrl-C to the command.
pub(crate) async fn replace_process(mut command: Command) -> CommandResult {
    let _signals = Signals::listen()?;
    Ok(ChildProcess::start(&mut command)?.exit_of_all().await)
}

pub struct Signals(CtrlC, CtrlBreak, CtrlClose);

impl Signals {
    pub fn listen() -> Result<Self, ToolError> {
        let listen = || {
            Ok(Self(
                windows::ctrl_c()?,
                windows::ctrl_break()?,
                windows::ctrl_close()?,
            ))
        };
        listen().map_err(ToolError::system)
    }

    pub async fn next(&mut self) -> Signal {
        tokio::select! {
            _ = self.0.recv() => Signal::INT,
            _ = self.1.recv() => Signal::TERM,
            _ = self.2.recv() => Signal::HUP,
        }
    }
}

pub(crate) enum ChildProcess {
    Running(Box<dyn ChildWrapper>),
    Ended(u8),
}

impl ChildProcess {
    pub(crate) fn start(command: &mut Command) -> Result<Self, ToolError> {
        let mut job = CommandWrap::from(std::mem::replace(
            command,
            Command::new(command.get_program()),
        ));
        Ok(match job.wrap(JobObject).wrap(KillOnDrop).spawn() {
            Ok(child) => Self::Running(child),
            Err(error) => Self::Ended(report_failed_start(command, &error)),
        })
    }

    /// The console has sent the event to the command too.
    pub(crate) const fn pass_on(&self, _: Signal) {}

    pub(crate) fn kill_all(&mut self) {
        if let Self::Running(job) = self {
            drop(job.start_kill());
        }
    }

    /// Waits for the command. The daemons that it has started run until this process ends.
    pub(crate) async fn exit(&mut self) -> u8 {
        let code = self.exit_of_command().await;
        if let Self::Running(mut job) = std::mem::replace(self, Self::Ended(code))
            && matches!(job.try_wait(), Ok(None))
        {
            // This leaves the job object open.
            drop(job.into_inner());
        }
        code
    }

    /// Waits for the command. The daemons that it has started run until this value is dropped.
    pub(crate) async fn exit_of_command(&mut self) -> u8 {
        self.wait(|job| job.inner_mut().try_wait()).await
    }

    /// Waits for the command and all its descendants, and returns the command's exit code.
    pub(crate) async fn exit_of_all(&mut self) -> u8 {
        self.wait(|job| job.try_wait()).await
    }

    async fn wait(
        &mut self,
        check: fn(&mut dyn ChildWrapper) -> io::Result<Option<ExitStatus>>,
    ) -> u8 {
        loop {
            match self {
                Self::Ended(code) => return *code,
                Self::Running(job) => match check(job.as_mut()) {
                    Ok(None) => tokio::time::sleep(CHECK_INTERVAL).await,
                    Ok(Some(status)) => return exit_code(status),
                    // Dropping the job kills its processes.
                    Err(_) => *self = Self::Ended(u8::MAX),
                },
            }
        }
    }
}

pub struct IsolatedProcess(Box<dyn ChildWrapper>);

impl IsolatedProcess {
    pub fn start(mut command: Command, variables: &[(&str, &str)]) -> io::Result<Self> {
        // Winsock needs the first, and temporary files need the others.
        let is_needed = |name: &OsString| {
            ["SystemRoot", "TMP", "TEMP"]
                .iter()
                .any(|it| name.eq_ignore_ascii_case(it))
        };
        command
            .env_clear()
            .envs(variables.iter().copied())
            .envs(std::env::vars_os().filter(|(name, _)| is_needed(name)));
        CommandWrap::from(command)
            .wrap(CreationFlags(DETACHED_PROCESS))
            .wrap(JobObject)
            .wrap(KillOnDrop)
            .spawn()
            .map(Self)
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
        drop(self.0.start_kill());
        drop(self.0.inner_mut().wait());
    }
}
