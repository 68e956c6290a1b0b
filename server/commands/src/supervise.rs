//! What `conclave lock` and `hold` share: a command that runs only while a lock or lease lasts.

use std::io::{self, BufRead as _, IsTerminal as _};
use std::process::Command;
use std::time::Duration;

use clap::Args;
use conclave_base::platform::terminal::{has_terminal, wait_for_input};
use conclave_client::{Held, HeldLease, uptime};

use super::child::{Signal, Signals};
use super::job::{CommandJob, is_reload};
use super::say;
use super::terminal::print_line;
use crate::tool::{Status, ToolError};

const DEFAULT_KILL_AFTER: Duration = Duration::from_secs(5);
/// Standard input that ends within this time was probably not meant to hold anything.
const SHORT_INPUT_TIME: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, Args)]
pub(crate) struct SignalFlags {
    /// Without a command: hold until a signal, and do not read standard input.
    #[arg(long, conflicts_with = "command")]
    until_signal: bool,
    /// Pass signals to the command alone, for a server that manages its workers. Reload signals are
    /// ignored until it runs.
    #[arg(long, requires = "command")]
    signal_command_only: bool,
}

/// A lock or lease that is renewed in the background.
pub(crate) trait Supervised {
    /// The error code of a release that comes too late.
    const LOST: &str;
    /// The start of the message about a release that has failed.
    const NOT_RELEASED: &str;

    fn deadline(&self) -> Duration;
    async fn expiring(&self, margin: Duration);
    async fn release(self) -> conclave_client::Result<()>;

    /// Is called when the command has been started, or when the wait without a command begins.
    fn note_start(&self) {}

    /// Completes before TERM, INT or QUIT is passed on. A lock or lease lasts until the command has ended.
    fn before_stop(&self) -> impl Future<Output = ()> {
        std::future::ready(())
    }

    fn time_left(&self) -> Duration {
        self.deadline().saturating_sub(uptime())
    }
}

impl Supervised for Held {
    const LOST: &str = "lock_lost";
    const NOT_RELEASED: &str = "the lock was not released";

    fn deadline(&self) -> Duration {
        self.deadline()
    }

    async fn expiring(&self, margin: Duration) {
        self.expiring(margin).await;
    }

    async fn release(self) -> conclave_client::Result<()> {
        self.release().await
    }
}

impl Supervised for HeldLease {
    const LOST: &str = "lease_gone";
    const NOT_RELEASED: &str = "the lease was not revoked";

    fn deadline(&self) -> Duration {
        self.deadline()
    }

    async fn expiring(&self, margin: Duration) {
        self.expiring(margin).await;
    }

    async fn release(self) -> conclave_client::Result<()> {
        self.revoke().await
    }
}

/// An exit code, or `None` if the lock or lease was lost.
pub(crate) type SupervisedExit = Result<Option<u8>, ToolError>;

pub(crate) struct Supervisor {
    signals: Signals,
    flags: SignalFlags,
    had_terminal: bool,
    job: Option<CommandJob>,
    kill_after: Duration,
}

impl Supervisor {
    /// Takes the flags `--ttl` and `--kill-after`.
    pub(crate) fn new(
        ttl: Duration,
        kill_after: Option<Duration>,
        flags: SignalFlags,
    ) -> Result<Self, ToolError> {
        if flags.signal_command_only {
            super::refuse_on_windows("--signal-command-only")?;
        }
        let kill_after = kill_after.unwrap_or(DEFAULT_KILL_AFTER.min(ttl / 3));
        if kill_after > ttl / 3 {
            let text = "--ttl must be at least three times --kill-after";
            return Err(ToolError::new(Status::Usage, text));
        }
        Ok(Self {
            signals: Signals::listen()?,
            flags,
            had_terminal: has_terminal(),
            job: None,
            kill_after,
        })
    }

    /// Returns the next signal that ends a wait before the command runs.
    pub(crate) async fn cancelled(&mut self) -> Signal {
        loop {
            let signal = self.signals.next().await;
            let is_hangup = signal == Signal::HUP && self.had_terminal && !has_terminal();
            if !is_reload(signal) || is_hangup {
                return signal;
            }
            if !self.flags.signal_command_only {
                say(
                    "warning: HUP, USR1 or USR2 has ended the wait; --signal-command-only ignores them until the command runs",
                );
                return signal;
            }
        }
    }

    /// Prints `number` if there is one, and waits for a signal or the end of standard input.
    pub(crate) async fn wait(
        &mut self,
        held: &impl Supervised,
        number: Option<u64>,
    ) -> SupervisedExit {
        if let Some(number) = number {
            print_line(&number.to_string())?;
        }
        held.note_start();
        let input = async { tokio::task::spawn_blocking(read_to_end_of_input).await };
        Ok(tokio::select! {
            () = held.expiring(self.kill_after) => None,
            _ = input, if !self.flags.until_signal => Some(0),
            _ = self.signals.next() => Some(0),
        })
    }

    /// Runs a command of [`job::command`](super::job::command) until it has ended, or `held` is
    /// about to end.
    pub(crate) async fn run(&mut self, held: &impl Supervised, command: Command) -> SupervisedExit {
        let job = CommandJob::start(command, self.kill_after, self.flags.signal_command_only)?;
        held.note_start();
        Ok(self.job.insert(job).run(held, &mut self.signals).await)
    }

    /// Releases `held`. Returns `exit`, unless `held` turns out to have been lost.
    pub(crate) async fn finish(
        self,
        held: impl Supervised,
        exit: SupervisedExit,
    ) -> SupervisedExit {
        let exit = release(held, exit).await;
        if let Some(job) = self.job {
            job.dismiss(matches!(exit, Ok(None))).await;
        }
        exit
    }
}

fn read_to_end_of_input() {
    let (mut input, began) = (io::stdin().lock(), uptime());
    let is_terminal = input.is_terminal();
    loop {
        wait_for_input();
        match input.fill_buf().map(<[u8]>::len) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Ok(0) | Err(_) => break,
            Ok(length) => input.consume(length),
        }
    }
    if !is_terminal && uptime() - began < SHORT_INPUT_TIME {
        say(
            "warning: released at once, because there is no command and standard input has ended; add --until-signal to hold until a signal",
        );
    }
}

async fn release<H: Supervised>(held: H, exit: SupervisedExit) -> SupervisedExit {
    let (left, deadline) = (held.time_left(), held.deadline());
    let is_lost = match held.release().await {
        Ok(()) => false,
        // What has expired while its release was under way was held long enough.
        Err(error) if error.code() == Some(H::LOST) => uptime() < deadline,
        Err(error) => {
            let failure = H::NOT_RELEASED;
            say(&format!("{failure}, and ends with its TTL: {error}"));
            false
        }
    };
    Ok(exit?.filter(|_| !is_lost && !left.is_zero()))
}
