//! What `conclave lock` and `hold` share: a command that runs only while a lock or lease lasts.

use std::io;
use std::process::Command;
use std::time::Duration;

use conclave_client::{Held, HeldLease};
use rustix::process::Signal;

use super::child::{ChildProcess, Signals};
use super::say;
use super::terminal::print_line;
use crate::cli::tool::{Status, ToolError};
use crate::{clock, platform};

const DEFAULT_KILL_AFTER: Duration = Duration::from_secs(5);
/// Time before the end of the lock or lease at which the command is killed.
const KILL_MARGIN: Duration = Duration::from_secs(1);

/// A lock or lease that is renewed in the background.
pub(super) trait Supervised {
    /// The error code of a release that comes too late.
    const LOST: &str;
    /// The start of the message about a release that has failed.
    const NOT_RELEASED: &str;

    fn time_left(&self) -> Duration;
    async fn expiring(&self, margin: Duration);
    async fn release(self) -> conclave_client::Result<()>;
}

impl Supervised for Held {
    const LOST: &str = "lock_lost";
    const NOT_RELEASED: &str = "the lock was not released";

    fn time_left(&self) -> Duration {
        self.time_left()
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

    fn time_left(&self) -> Duration {
        self.time_left()
    }

    async fn expiring(&self, margin: Duration) {
        self.expiring(margin).await;
    }

    async fn release(self) -> conclave_client::Result<()> {
        self.revoke().await
    }
}

/// An exit code, or `None` if the lock or lease was lost.
pub(super) type SupervisedExit = Result<Option<u8>, ToolError>;

pub(super) struct Supervisor {
    pub(super) signals: Signals,
    kill_after: Duration,
}

impl Supervisor {
    /// Takes the flags `--ttl` and `--kill-after`.
    pub(super) fn new(ttl: Duration, kill_after: Option<Duration>) -> Result<Self, ToolError> {
        let kill_after = kill_after.unwrap_or(DEFAULT_KILL_AFTER.min(ttl / 3));
        if kill_after > ttl / 3 {
            let text = "--ttl must be at least three times --kill-after";
            return Err(ToolError::new(Status::Usage, text));
        }
        Ok(Self {
            signals: Signals::listen()?,
            kill_after,
        })
    }

    /// Prints `number`, and waits for a signal or the end of standard input.
    pub(super) async fn wait(&mut self, held: &impl Supervised, number: u64) -> SupervisedExit {
        print_line(&number.to_string())?;
        let input = tokio::task::spawn_blocking(|| io::copy(&mut io::stdin(), &mut io::sink()));
        Ok(tokio::select! {
            () = held.expiring(self.kill_after) => None,
            _ = input => Some(0),
            _ = self.signals.next() => Some(0),
        })
    }

    /// Runs the command until it and its process group have ended, or `held` is about to end.
    pub(super) async fn run(
        &mut self,
        held: &impl Supervised,
        mut command: Command,
    ) -> SupervisedExit {
        if held.time_left() <= self.kill_after {
            return Ok(None);
        }
        platform::adopt_orphans();
        let mut child = ChildProcess::start(&mut command)?;
        loop {
            tokio::select! {
                code = child.exit_of_group() => return Ok(Some(code)),
                () = held.expiring(self.kill_after) => break,
                signal = self.signals.next() => child.pass_on(signal),
            }
        }
        child.signal(Signal::TERM);
        let margin = KILL_MARGIN.min(self.kill_after / 2);
        // What is gone already leaves no time, but TERM would mean nothing without some.
        let grace = match held.time_left() {
            Duration::ZERO => margin,
            left => left.saturating_sub(margin),
        };
        if tokio::time::timeout(grace, child.exit_of_group())
            .await
            .is_err()
        {
            child.signal(Signal::KILL);
            child.exit_of_group().await;
        }
        Ok(None)
    }
}

/// Releases `held`. Returns `exit`, unless `held` turns out to have been lost.
pub(super) async fn finish<H: Supervised>(held: H, exit: SupervisedExit) -> SupervisedExit {
    let (left, began) = (held.time_left(), clock::now());
    let is_lost = match held.release().await {
        Ok(()) => false,
        // What has expired while its release was under way was held long enough.
        Err(error) if error.code() == Some(H::LOST) => clock::since(began) < left,
        Err(error) => {
            let failure = H::NOT_RELEASED;
            say(&format!("{failure}, and ends with its TTL: {error}"));
            false
        }
    };
    Ok(exit?.filter(|_| !is_lost && !left.is_zero()))
}
