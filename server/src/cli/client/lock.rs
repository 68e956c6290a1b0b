//! `conclave lock`: runs a command that can write only while it holds the lock.

use std::ffi::OsString;
use std::io::{self, IsTerminal as _};
use std::time::Duration;

use clap::Args;
use conclave_client::{Conclave, Held, Queued};
use conclave_shared::LockInfo;
use rustix::process::Signal;

use super::child::{self, ChildProcess, Signals, code_of};
use super::connection::{ClusterFlags, positive};
use super::terminal::{print_line, seconds};
use super::{CommandResult, say};
use crate::cli::tool::{Status, ToolError};
use crate::config::values::duration;
use crate::{clock, platform};

pub(super) const HELP: &str = "\
COMMAND gets CONCLAVE_LOCK, CONCLAVE_LOCK_TOKEN, CONCLAVE_LOCK_GUARD, CONCLAVE_ADDR and the
credentials. Its conclave put, del, txn, undo and import are refused once the lock is lost.

Examples:
  conclave lock nightly --wait 0 -- ./report.sh
  conclave lock migration -- sh -c './migrate && conclave put schema 7'

Exit codes: that of COMMAND, or 64 invalid command line, 69 no node or no leader, 75 the lock was
not free in time, 77 refused, 79 the lock was lost, 126 and 127 COMMAND cannot be run.";

const DEFAULT_KILL_AFTER: Duration = Duration::from_secs(5);
/// Time before the lock's end at which the command is killed.
const KILL_MARGIN: Duration = Duration::from_secs(1);

#[derive(Debug, Args)]
pub(in crate::cli) struct LockFlags {
    /// The lock's name.
    name: String,
    /// The lock is free this long after its holder has died; 500ms to 1h.
    #[arg(long, value_name = "TIME", default_value = "15s", value_parser = duration)]
    ttl: Duration,
    /// Give up after this time; 0 only tries [default: wait for ever].
    #[arg(long, value_name = "TIME", value_parser = duration)]
    wait: Option<Duration>,
    /// If renewals fail, send TERM this long before the lock ends [default: 5s, at most a third of the TTL].
    #[arg(long, value_name = "TIME", value_parser = positive)]
    kill_after: Option<Duration>,
    /// The name that others see [default: --client, else HOST:PID].
    #[arg(long, value_name = "TEXT")]
    owner: Option<String>,
    /// The command, without a shell [default: print the token, and hold until a signal or the end of standard input].
    #[arg(last = true)]
    command: Vec<OsString>,
    #[command(flatten)]
    connection: ClusterFlags,
}

pub(super) async fn run(flags: LockFlags) -> CommandResult {
    let kill_after = flags
        .kill_after
        .unwrap_or(DEFAULT_KILL_AFTER.min(flags.ttl / 3));
    if kill_after > flags.ttl / 3 {
        let text = "--ttl must be at least three times --kill-after";
        return Err(ToolError::new(Status::Usage, text));
    }
    let (cluster, mut signals) = (flags.connection.open()?, Signals::listen()?);
    let held = match acquire(&cluster, &flags, &mut signals).await? {
        Ok(held) => held,
        Err(signal) => return Ok(code_of(signal)),
    };
    let outcome = match flags.command.is_empty() {
        true => hold(&held, &mut signals, kill_after).await,
        false => supervise(&flags, &held, &mut signals, kill_after).await,
    };
    let (left, began) = (held.time_left(), clock::now());
    let is_lost = match held.release().await {
        Ok(()) => false,
        // A lock that has expired while its release was under way was held long enough.
        Err(error) if error.code() == Some("lock_lost") => clock::since(began) < left,
        Err(error) => {
            say(&format!(
                "the lock was not released, and ends with its TTL: {error}"
            ));
            false
        }
    };
    outcome?
        .filter(|_| !is_lost && !left.is_zero())
        .ok_or_else(|| {
            let text = format!(
                "the lock `{}` was lost: it was broken, or could not be renewed in time",
                flags.name
            );
            ToolError::new(Status::LockLost, text)
        })
}

/// Returns the lock, or the signal that has ended the wait.
async fn acquire(
    cluster: &Conclave,
    flags: &LockFlags,
    signals: &mut Signals,
) -> Result<Result<Held, Signal>, ToolError> {
    let host = rustix::system::uname()
        .nodename()
        .to_string_lossy()
        .into_owned();
    let owner = flags.owner.clone().or(flags.connection.client.clone());
    let owner = owner.unwrap_or(format!("{host}:{}", std::process::id()));
    let mut untold = io::stderr()
        .is_terminal()
        .then(|| (cluster.clone(), flags.name.clone()));
    let tell = move |queued: &Queued| {
        if let Some((cluster, name)) = untold.take() {
            let position = queued.position;
            tokio::spawn(async move {
                say(&format!(
                    "{}; waiting at queue position {position}",
                    holder(&cluster, &name).await
                ));
            });
        }
    };
    let request = cluster
        .lock(&flags.name)
        .ttl(flags.ttl)
        .owner(&owner)
        .on_queued(tell);
    let request = request.wait(flags.wait.unwrap_or(Duration::MAX));
    let mut signal = Signal::TERM;
    match request
        .acquire_unless(async { signal = signals.next().await })
        .await
    {
        Ok(held) => Ok(held.ok_or(signal)),
        Err(error) if error.code() == Some("lock_held") => Err(ToolError::new(
            Status::Busy,
            holder(cluster, &flags.name).await,
        )),
        Err(error) => Err(error.into()),
    }
}

/// Says who holds a lock, and since when.
async fn holder(cluster: &Conclave, name: &str) -> String {
    let request = cluster
        .request("GET", "/api/locks")
        .header("accept", "application/json");
    let response = request
        .query("name", name)
        .timeout(Duration::from_secs(1))
        .send()
        .await;
    match response.and_then(|response| response.json()) {
        Ok(LockInfo {
            holder: Some(holder),
            held_ms,
            ..
        }) => {
            let time = seconds(held_ms.map(Duration::from_millis));
            format!(
                "the lock `{name}` has been held by `{}` for {time}",
                holder.owner
            )
        }
        _ => format!("the lock `{name}` was not free"),
    }
}

/// Holds the lock without a command. Returns `None` if the lock is lost.
async fn hold(
    held: &Held,
    signals: &mut Signals,
    margin: Duration,
) -> Result<Option<u8>, ToolError> {
    print_line(&held.token().to_string())?;
    let input = tokio::task::spawn_blocking(|| io::copy(&mut io::stdin(), &mut io::sink()));
    Ok(tokio::select! {
        () = held.expiring(margin) => None,
        _ = input => Some(0),
        _ = signals.next() => Some(0),
    })
}

/// Runs the command until it and its process group have ended. Returns `None` if it was stopped
/// because the lock was about to end.
async fn supervise(
    flags: &LockFlags,
    held: &Held,
    signals: &mut Signals,
    kill_after: Duration,
) -> Result<Option<u8>, ToolError> {
    if held.time_left() <= kill_after {
        return Ok(None);
    }
    let mut command = child::command(&flags.command)?;
    flags.connection.pass_to(&mut command, held.fenced());
    command
        .env("CONCLAVE_LOCK", &flags.name)
        .env("CONCLAVE_LOCK_GUARD", held.guard());
    command.env("CONCLAVE_LOCK_TOKEN", held.token().to_string());
    platform::adopt_orphans();
    let mut child = ChildProcess::start(&mut command)?;
    loop {
        tokio::select! {
            code = child.exit_of_group() => return Ok(Some(code)),
            () = held.expiring(kill_after) => break,
            signal = signals.next() => child.pass_on(signal),
        }
    }
    child.signal(Signal::TERM);
    let margin = KILL_MARGIN.min(kill_after / 2);
    // A lock that is gone already leaves no time, but TERM would mean nothing without some.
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
