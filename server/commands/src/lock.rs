//! `conclave lock`: runs a command that can write only while it holds the lock.

use std::ffi::OsString;
use std::io::{self, IsTerminal as _};
use std::process::Command;
use std::time::Duration;

use clap::Args;
use conclave_base::util::units::duration_flag;
use conclave_client::{Conclave, ErrorKind, Held, Queued};
use conclave_shared::{LockInfo, limits};
use serde_json::Value;

use super::child::{Signal, code_of};
use super::connection::{ClusterFlags, GuardFlags, positive};
use super::supervise::{SignalFlags, SupervisedExit, Supervisor};
use super::terminal::seconds;
use super::{CommandResult, job, say};
use crate::tool::{Status, ToolError};

pub(crate) const HELP: &str = "\
COMMAND gets CONCLAVE_LOCK, CONCLAVE_LOCK_TOKEN, CONCLAVE_LOCK_GUARD, CONCLAVE_ADDR and the
credentials. Its conclave commands that write, such as put, txn and apply, are refused once
this or a surrounding lock is lost. All processes that it has started are stopped then.

The first waiter gets the lock when there are fewer holders than its own --limit, and than the limit
of every holder. Nobody passes it. So readers with --shared run together, and a writer runs alone.

Examples:
  conclave lock daily --wait 0 -- ./report.sh
  conclave lock migration -- sh -c './migrate && conclave put schema 7'
  conclave lock builds --limit 3 -- make
  conclave lock migration --shared -- ./report.sh

Exit codes: that of COMMAND, or 64 invalid command line, 69 no node or no leader,
75 the lock was not free in time, 77 refused, 78 invalid -c file, 79 the lock was lost,
126 and 127 COMMAND cannot be run.";

#[derive(Debug, Args)]
pub struct LockFlags {
    /// The lock's name.
    name: String,
    /// The most holders that this command accepts, itself included; 1 to 1000.
    #[arg(long, value_name = "N", default_value = "1", value_parser = clap::value_parser!(u16).range(1..=i64::from(limits::LOCK_HOLDERS)))]
    limit: u16,
    /// Hold the lock beside other readers; the same as --limit 1000.
    #[arg(long, conflicts_with = "limit")]
    shared: bool,
    /// The lock is free this long after its holder has died; 500ms to 1h.
    #[arg(long, value_name = "TIME", default_value = "15s", value_parser = duration_flag)]
    ttl: Duration,
    /// Give up after this time; 0 only tries. Also waits for a cluster that is away [default: wait in the queue for ever].
    #[arg(long, value_name = "TIME", value_parser = duration_flag)]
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
    /// The id of the surrounding lock's cluster. Set by conclave lock.
    #[arg(long, env = "CONCLAVE_LOCK_CLUSTER", hide = true)]
    guard_cluster: Option<String>,
    #[command(flatten)]
    signals: SignalFlags,
    #[command(flatten)]
    guard: GuardFlags,
    #[command(flatten)]
    connection: ClusterFlags,
}

pub(crate) async fn run(mut flags: LockFlags) -> CommandResult {
    let _copies = flags.connection.credentials.copy_pipes()?;
    let mut supervisor = Supervisor::new(flags.ttl, flags.kill_after, flags.signals)?;
    let cluster = flags.guard.apply(flags.connection.open()?);
    let held = match acquire(&cluster, &flags, &mut supervisor).await? {
        Ok(held) => held,
        Err(signal) => return Ok(code_of(signal)),
    };
    let exit = match flags.command.is_empty() {
        true => supervisor.wait(&held, Some(held.token())).await,
        false => run_command(&flags, &held, &mut supervisor).await,
    };
    supervisor.finish(held, exit).await?.ok_or_else(|| {
        let text = format!(
            "the lock `{}` was lost: it was broken, or could not be renewed in time",
            flags.name
        );
        ToolError::new(Status::Lost, text)
    })
}

/// Returns the lock, or the signal that has ended the wait.
async fn acquire(
    cluster: &Conclave,
    flags: &LockFlags,
    supervisor: &mut Supervisor,
) -> Result<Result<Held, Signal>, ToolError> {
    let host = gethostname::gethostname().to_string_lossy().into_owned();
    let owner = flags.owner.clone().or(flags.connection.client.clone());
    let owner = owner.unwrap_or(format!("{host}:{}", std::process::id()));
    let limit = if flags.shared {
        limits::LOCK_HOLDERS
    } else {
        flags.limit
    };
    let mut untold = io::stderr()
        .is_terminal()
        .then(|| (cluster.clone(), flags.name.clone()));
    let tell = move |queued: &Queued| {
        if let Some((cluster, name)) = untold.take() {
            let position = queued.position;
            tokio::spawn(async move {
                say(&format!(
                    "{}; waiting at queue position {position}",
                    obstacle(&cluster, &name, limit).await
                ));
            });
        }
    };
    let request = cluster
        .lock(&flags.name)
        .ttl(flags.ttl)
        .owner(&owner)
        .limit(limit)
        .on_queued(tell)
        .on_outage(flags.connection.notices.on_outage());
    let request = match flags.wait {
        None => request,
        Some(Duration::ZERO) => request.wait(Duration::ZERO),
        Some(wait) => request.wait(wait).wait_for_cluster(),
    };
    let mut signal = Signal::TERM;
    match request
        .acquire_unless(async { signal = supervisor.cancelled().await })
        .await
    {
        Ok(held) => Ok(held.ok_or(signal)),
        Err(error) if error.code() == Some("lock_held") => {
            // A node's refusal describes the lock. The client's own is for a lock inside itself.
            let json = error.json().and_then(|it| it.parse::<Value>().ok());
            let text = if json.is_some_and(|it| it.get("lock").is_none()) {
                format!("{error}; to wait anyway, add --unguarded")
            } else {
                obstacle(cluster, &flags.name, limit).await
            };
            Err(ToolError::new(Status::Busy, text))
        }
        // Exit code 75 would say that another client holds the lock. A late grant ends with its TTL.
        Err(error) if error.kind() == ErrorKind::OutcomeUnknown => Err(ToolError::new(
            Status::Unavailable,
            format!(
                "the cluster has not granted the lock `{}`: {error}",
                flags.name
            ),
        )),
        Err(error) => Err(error.into()),
    }
}

/// Says who keeps a client with this limit from a lock.
async fn obstacle(cluster: &Conclave, name: &str, limit: u16) -> String {
    let request = cluster
        .request("GET", "/api/locks?level=consistent")
        .header("accept", "application/json");
    let response = request
        .query("name", name)
        .timeout(Duration::from_secs(1))
        .send()
        .await;
    let lock: Option<LockInfo> = response.and_then(|response| response.json()).ok();
    let Some(lock) = lock.filter(|it| !it.holders.is_empty()) else {
        return format!("the lock `{name}` was not free");
    };
    let holder_limits = lock.holders.iter().map(|it| it.limit.unwrap_or(1));
    let has_room = holder_limits.fold(limit.into(), u64::min) > lock.holders.len() as u64;
    if has_room && let Some(waiter) = lock.next.first() {
        let owner = &waiter.owner;
        return format!(
            "`{owner}` waits for the lock `{name}`, and no later client passes a waiter"
        );
    }
    let owner = &lock.holders[0].owner;
    let time = seconds(lock.held_ms.map(Duration::from_millis));
    match lock.holders.len() {
        1 => format!("the lock `{name}` has been held by `{owner}` for {time}"),
        count => format!(
            "the lock `{name}` has {count} holders; `{owner}` has held it longest, for {time}"
        ),
    }
}

async fn run_command(
    flags: &LockFlags,
    held: &Held,
    supervisor: &mut Supervisor,
) -> SupervisedExit {
    tokio::select! {
        biased;
        signal = supervisor.cancelled() => Ok(Some(code_of(signal))),
        command = command(flags, held) => supervisor.run(held, command?).await,
    }
}

async fn command(flags: &LockFlags, held: &Held) -> Result<Command, ToolError> {
    let mut command = job::command(&flags.command)?;
    let cluster = flags.connection.pass_to(&mut command, held.fenced()).await;
    let mut outer = flags.guard.all();
    if let (Some(own), Some(other), [_, ..]) = (&cluster, &flags.guard_cluster, &outer[..])
        && own != other
    {
        say(
            "warning: the surrounding lock is in another cluster, and does not fence this command's writes",
        );
        outer.clear();
    }
    let outer: Vec<_> = outer
        .iter()
        .map(|it| it.trim().replace(' ', "%20"))
        .collect();
    command.env("CONCLAVE_OUTER_LOCK_GUARDS", outer.join(" "));
    command.env("CONCLAVE_LOCK_CLUSTER", cluster.unwrap_or_default());
    command
        .env("CONCLAVE_LOCK", &flags.name)
        .env("CONCLAVE_LOCK_GUARD", held.guard());
    command.env("CONCLAVE_LOCK_TOKEN", held.token().to_string());
    Ok(command)
}
