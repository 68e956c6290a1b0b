//! The reaper: the process between a wrapper and its command.
//!
//! It adopts the command's orphans, so every process of the job stays its descendant. It has its own
//! session and name, so it survives Ctrl-Z, a KILL to the wrapper's group, and `killall conclave`.

use std::collections::VecDeque;
use std::ffi::{CStr, OsString};
use std::time::Duration;

use conclave_base::platform;
use conclave_client::uptime;
use rustix::process::{self, Signal};

use super::channel::{JobChannel, JobDeadline, ReaperOrder, ReaperReport, SignalScope};
use super::tree::Descendants;
use crate::child::{self, BECOME_JOB, ChildProcess, Signals};
use crate::tool::ToolError;
use crate::{CommandResult, say};

pub(super) const NAME: &CStr = c"job-reaper";

struct Reaper {
    channel: JobChannel,
    /// The reports about the job's end that the socket has not taken yet; three at most.
    unsent: VecDeque<ReaperReport>,
    child: ChildProcess,
    deadline: JobDeadline,
    /// The time for KILL, once the job is being stopped.
    kill_at: Option<Duration>,
    /// All processes have got TERM. A second one would interrupt their clean-up.
    has_sent_term: bool,
    code: Option<u8>,
    has_group_ended: bool,
}

/// Runs `words`, and returns when the wrapper lets the job go, or when all its processes have ended.
pub(crate) async fn run(words: &[OsString]) -> CommandResult {
    platform::processes::set_process_name(NAME);
    platform::processes::adopt_orphans();
    let (mut channel, input) = JobChannel::of_reaper().map_err(ToolError::system)?;
    let mut signals = Signals::listen()?;
    let deadline = match channel.receive().await {
        Some(ReaperOrder::Deadline(deadline)) if uptime() < deadline.term_at => deadline,
        _ => return Ok(0),
    };
    // The command inherits the wrapper's session and terminal. It waits until this process has left.
    let child = ChildProcess::start(child::command_as(BECOME_JOB, words)?.stdin(input))?;
    process::setsid().map_err(|error| ToolError::system(error.into()))?;
    let mut reaper = Reaper {
        channel,
        unsent: VecDeque::new(),
        child,
        deadline,
        kill_at: None,
        has_sent_term: false,
        code: None,
        has_group_ended: false,
    };
    reaper.serve(&mut signals).await;
    Ok(0)
}

impl Reaper {
    async fn serve(&mut self, signals: &mut Signals) {
        let mut has_wrapper = true;
        loop {
            let until_kill = self
                .deadline
                .kill_at
                .checked_sub(uptime())
                .unwrap_or(Duration::MAX);
            tokio::select! {
                biased;
                order = self.channel.receive(), if has_wrapper => match order {
                    Some(ReaperOrder::Deadline(deadline)) => {
                        self.deadline = deadline;
                        // A newer deadline may be waiting.
                        continue;
                    }
                    Some(ReaperOrder::Signal(number, scope)) => self.signal(number, scope),
                    Some(ReaperOrder::Stop(grace)) => self.stop(uptime() + grace),
                    Some(ReaperOrder::Leave) if self.kill_at.is_none() => return,
                    Some(ReaperOrder::Leave) => {}
                    None => (has_wrapper, self.kill_at) = (false, Some(Duration::ZERO)),
                },
                signal = signals.next() => {
                    self.channel.send(&ReaperReport::Signal(signal.as_raw()));
                }
                _ = tokio::time::timeout(until_kill, self.child.changed()) => {}
            }
            self.check();
            if self.kill_at.is_some_and(|at| self.enforce_stop(at)) {
                return;
            }
        }
    }

    /// Reports what has ended, and begins the stop at the deadline.
    fn check(&mut self) {
        if self.kill_at.is_none() && uptime() >= self.deadline.term_at {
            self.unsent.push_back(ReaperReport::Expired);
            self.stop(self.deadline.kill_at);
        }
        if let Some(code) = self.child.collect() {
            if self.code.replace(code).is_none() {
                self.unsent.push_back(ReaperReport::CommandEnded(code));
            }
            if self.child.group().is_none() && !std::mem::replace(&mut self.has_group_ended, true) {
                self.unsent.push_back(ReaperReport::GroupEnded);
            }
        }
        while self.unsent.front().is_some_and(|it| self.channel.send(it)) {
            self.unsent.pop_front();
        }
    }

    fn signal(&mut self, number: i32, scope: SignalScope) {
        let Some(signal) = Signal::from_named_raw(number) else {
            return;
        };
        match scope {
            SignalScope::Command => self.child.signal_command(signal),
            SignalScope::Group => self.child.signal(signal),
            SignalScope::Descendants => self.signal_descendants(signal),
        }
    }

    fn signal_descendants(&mut self, signal: Signal) {
        // A nested wrapper passes the signal on to its own job.
        let mut all = Descendants::to_end(|it| it.name.as_bytes() == NAME.to_bytes());
        // A signal to the group also reaches what has started since the search. It is all that a
        // system without a list of processes can do.
        let group = self.child.group();
        self.has_sent_term |= signal == Signal::TERM;
        if group.is_some() || all.0.is_empty() {
            self.child.signal(signal);
            // CONT lets a stopped process handle the signal.
            self.child.signal(Signal::CONT);
        }
        all.0.retain(|it| group.is_none() || it.group != group);
        all.signal(signal);
        all.signal(Signal::CONT);
    }

    fn stop(&mut self, kill_at: Duration) {
        if !self.has_sent_term && uptime() < self.deadline.kill_at {
            self.signal_descendants(Signal::TERM);
        }
        self.kill_at = Some(self.kill_at.map_or(kill_at, |earlier| earlier.min(kill_at)));
    }

    /// Sends KILL if that is due. Returns true when nothing is left to wait for.
    fn enforce_stop(&self, kill_at: Duration) -> bool {
        let is_due = uptime() >= kill_at.min(self.deadline.kill_at);
        let all = if is_due {
            Descendants::to_end(|_| false)
        } else {
            Descendants::all()
        };
        if is_due {
            self.child.signal(Signal::KILL);
            all.signal(Signal::KILL);
        }
        let protected = all.protected();
        if !all.have_ended() || protected.is_empty() {
            return all.have_ended() && self.has_group_ended;
        }
        if is_due {
            say(&format!(
                "warning: these processes of another user are still running: {}",
                protected.join(", ")
            ));
        }
        is_due
    }
}
