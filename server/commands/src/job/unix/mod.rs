//! The wrapper is the process that renews the lock or lease. It runs the job below a [`reaper`], and
//! tells it each new deadline. If either of the two is killed, the other kills the job.

mod bounded;
mod channel;
mod reaper;
mod tree;

use std::ffi::OsString;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode};
use std::time::Duration;

use conclave_base::platform;
use conclave_base::platform::terminal::has_terminal;
use futures::FutureExt as _;
use rustix::process::{self, Pid, Signal, WaitOptions};

use self::channel::{JobChannel, JobDeadline, ReaperOrder, ReaperReport, SignalScope};
use self::tree::Descendants;
use super::KILL_MARGIN;
use crate::child::{self, CHECK_INTERVAL, Signals, code_of, exit_code, is_of_keyboard};
use crate::supervise::Supervised;
use crate::tool::ToolError;
use crate::{block_on, say};

pub(crate) use bounded::run_bounded;

/// The first argument of a reaper. The command follows.
const REAP: &str = "--reap";

/// Runs one of the processes that client commands start, if the first argument names one.
pub fn run_helper(arguments: &[OsString]) -> Option<ExitCode> {
    match arguments.get(1)?.to_str()? {
        child::BECOME | child::BECOME_JOB => Some(child::become_command(&arguments[1..])),
        REAP => Some(block_on(reaper::run(&arguments[2..]))),
        _ => None,
    }
}

/// Returns the command for [`CommandJob::start`], which runs `words` without a shell.
pub(crate) fn command(words: &[OsString]) -> Result<Command, ToolError> {
    let mut command = Command::new(platform::own_program().map_err(ToolError::system)?);
    command
        .arg0(&*reaper::NAME.to_string_lossy())
        .arg(REAP)
        .args(words);
    Ok(command)
}

/// Returns true for the signals that commonly ask a server to reload, and not to end.
pub(crate) fn is_reload(signal: Signal) -> bool {
    matches!(signal, Signal::HUP | Signal::USR1 | Signal::USR2)
}

pub(crate) struct CommandJob {
    reaper: Pid,
    reaper_code: Option<u8>,
    channel: JobChannel,
    /// Processes that the wrapper had before, such as the `tee` of a shell's redirection.
    others: Vec<Pid>,
    kill_after: Duration,
    signals_command_only: bool,
    /// The last deadline that the reaper has got.
    deadline: Option<JobDeadline>,
    code: Option<u8>,
    has_got_term: bool,
    is_asked_to_end: bool,
    is_asked_to_reload: bool,
    is_lost: bool,
}

impl CommandJob {
    pub(crate) fn start(
        mut command: Command,
        kill_after: Duration,
        signals_command_only: bool,
    ) -> Result<Self, ToolError> {
        platform::processes::adopt_orphans();
        let others = Descendants::all().0.iter().map(|it| it.id).collect();
        let (channel, input) = JobChannel::of_wrapper().map_err(ToolError::system)?;
        Ok(Self {
            reaper: Pid::from_child(&command.stdin(input).spawn().map_err(ToolError::system)?),
            reaper_code: None,
            has_got_term: false,
            channel,
            others,
            kill_after,
            signals_command_only,
            deadline: None,
            code: None,
            is_asked_to_end: false,
            is_asked_to_reload: false,
            is_lost: false,
        })
    }

    /// Waits for the job's end. Returns the exit code, or `None` if `held` was about to end.
    pub(crate) async fn run(
        &mut self,
        held: &impl Supervised,
        signals: &mut Signals,
    ) -> Option<u8> {
        let margin = KILL_MARGIN.min(self.kill_after / 2);
        let interval = (margin / 4).max(Duration::from_millis(5));
        loop {
            self.send_deadline(held, margin);
            tokio::select! {
                report = self.channel.receive() => match report {
                    Some(report) => if self.handle(report, held, signals).await {
                        // A slow release must not end the daemons that the command has left.
                        let never = JobDeadline { term_at: Duration::MAX, kill_at: Duration::MAX };
                        self.channel.send(&ReaperOrder::Deadline(never));
                        return self.code;
                    },
                    None => return self.end().await,
                },
                signal = signals.next() => self.pass_on(signal, held).await,
                () = held.expiring(self.kill_after), if !self.is_lost => {
                    self.is_lost = true;
                    // A broken lock leaves no time, but TERM would mean nothing without some.
                    let grace = if held.time_left().is_zero() { margin } else { self.kill_after };
                    self.channel.send(&ReaperOrder::Stop(grace));
                }
                () = tokio::time::sleep(interval), if self.reaper_code.is_none() => {
                    // A stopped reaper would not keep the deadline.
                    let (Ok(()) | Err(_)) = process::kill_process(self.reaper, Signal::CONT);
                    self.collect();
                }
            }
        }
    }

    /// Lets the processes go that a normal end has left, or stops them if the release has found the
    /// lock or lease lost.
    pub(crate) async fn dismiss(mut self, is_lost: bool) {
        if is_lost {
            self.channel
                .send(&ReaperOrder::Stop(KILL_MARGIN.min(self.kill_after / 2)));
        } else {
            self.channel.send(&ReaperOrder::Leave);
        }
        self.end().await;
    }

    /// Collects all children that have ended. As process 1, the wrapper also gets others' orphans.
    fn collect(&mut self) {
        while let Ok(Some((id, status))) = process::wait(WaitOptions::NOHANG) {
            if id == self.reaper {
                self.reaper_code = self.reaper_code.or(exit_code(status));
            }
        }
    }

    fn send_deadline(&mut self, held: &impl Supervised, margin: Duration) {
        let deadline = JobDeadline {
            term_at: held.deadline().saturating_sub(self.kill_after),
            kill_at: held.deadline().saturating_sub(margin),
        };
        let is_later = self
            .deadline
            .is_none_or(|sent| sent.kill_at < deadline.kill_at);
        if is_later && self.channel.send(&ReaperOrder::Deadline(deadline)) {
            self.deadline = Some(deadline);
        }
    }

    /// Returns true for the command's normal end.
    async fn handle(
        &mut self,
        report: ReaperReport,
        held: &impl Supervised,
        signals: &mut Signals,
    ) -> bool {
        // Ctrl-C reaches the command and this process together. Its signal must be seen first.
        tokio::task::yield_now().await;
        while let Some(signal) = signals.next().now_or_never() {
            self.pass_on(signal, held).await;
        }
        match report {
            ReaperReport::Signal(number) => {
                if let Some(signal) = Signal::from_named_raw(number) {
                    self.signal(signal, held).await;
                }
            }
            ReaperReport::Expired => self.is_lost = true,
            ReaperReport::CommandEnded(code) => {
                self.code = Some(code);
                self.stop_rest_if_asked();
            }
            ReaperReport::GroupEnded => {
                let code = self.code.unwrap_or_default();
                let is_killed = [Signal::HUP, Signal::TERM, Signal::KILL]
                    .map(code_of)
                    .contains(&code);
                let has_given_up = code != 0 && (self.is_asked_to_end || self.is_asked_to_reload);
                if !(is_killed || has_given_up || self.has_got_term || self.is_lost) {
                    return true;
                }
                self.channel.send(&ReaperOrder::Stop(self.kill_after));
            }
        }
        false
    }

    /// Stops what is left of a command that has ended, if a signal has asked for the end. A group
    /// that has got the signal is waited for instead, because its clean-up may take long.
    fn stop_rest_if_asked(&self) {
        if self.is_asked_to_end && self.signals_command_only && self.code.is_some() {
            self.channel.send(&ReaperOrder::Stop(self.kill_after));
        }
    }

    async fn pass_on(&mut self, signal: Signal, held: &impl Supervised) {
        if is_of_keyboard(signal) {
            held.before_stop().await;
            self.is_asked_to_end = true;
        } else {
            self.signal(signal, held).await;
        }
    }

    async fn signal(&mut self, signal: Signal, held: &impl Supervised) {
        if !is_reload(signal) {
            held.before_stop().await;
        }
        self.has_got_term |= signal == Signal::TERM;
        let scope = match signal {
            _ if self.signals_command_only => SignalScope::Command,
            Signal::TERM => SignalScope::Descendants,
            _ => SignalScope::Group,
        };
        self.channel
            .send(&ReaperOrder::Signal(signal.as_raw(), scope));
        if !is_reload(signal) {
            self.is_asked_to_end = true;
            self.stop_rest_if_asked();
        } else if !std::mem::replace(&mut self.is_asked_to_reload, true)
            && !self.signals_command_only
            && !has_terminal()
        {
            say(
                "warning: the signal goes to the command's whole process group; --signal-command-only spares its children",
            );
        }
    }

    /// Returns the result once the reaper has ended. If it has failed, kills the job in its place.
    async fn end(&mut self) -> Option<u8> {
        while self.reaper_code.is_none() && process::kill_process(self.reaper, Signal::CONT).is_ok()
        {
            tokio::time::sleep(Duration::from_millis(1)).await;
            self.collect();
        }
        if self.reaper_code.is_some_and(|code| code != 0) {
            self.code = self.reaper_code;
            loop {
                self.collect();
                let left = Descendants::without(|it| self.others.contains(&it.id));
                left.signal(Signal::KILL);
                if left.have_ended() {
                    break;
                }
                tokio::time::sleep(CHECK_INTERVAL).await;
            }
        }
        self.code.filter(|_| !self.is_lost)
    }
}
