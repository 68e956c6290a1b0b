//! `conclave hold`: keeps a key for as long as a command runs.

use std::ffi::OsString;
use std::time::Duration;

use clap::Args;
use conclave_base::util::units::duration_flag;
use conclave_client::{Conclave, HeldLease};

use super::check::CheckFlags;
use super::child::code_of;
use super::connection::{ClusterFlags, GuardFlags, positive};
use super::registration::{KeyToHold, Registration, ServiceCheck, is_lock_lost};
use super::supervise::{SignalFlags, Supervised, SupervisedExit, Supervisor};
use super::{CommandResult, job};
use crate::tool::{Status, ToolError};

pub(crate) const HELP: &str = "\
The key is stored under a lease, which is renewed while COMMAND runs and revoked at its end. COMMAND
gets CONCLAVE_LEASE, CONCLAVE_ADDR and the credentials. It is stopped if the lease is lost.

With --keep-running, COMMAND also starts and runs during an outage, and a key that is gone is stored
again. Only the first write replaces another process's key. COMMAND gets no CONCLAVE_LEASE.
A refused token or a lost outer lock stops it. The loss of a --guard lock is noticed only when the
key is stored again. On TERM, INT or QUIT, the key is removed before COMMAND gets the signal.

With --check, COMMAND starts first, and the key is stored after the first successful check. The check
then runs every second. Three failures in a row remove the key, and a success stores it again.
PROGRAM gets no arguments; CONCLAVE_KEY and CONCLAVE_VALUE have the key and its value.

Examples:
  conclave hold services/web/a 10.0.0.5:8080 --keep-running -- ./web-server
  conclave hold services/web/a 10.0.0.5:8080 --keep-running --check ./healthy -- ./web-server
  conclave hold workers/7 busy --create --ttl 30s -- ./work.sh

Exit codes: that of COMMAND, or 1 the key exists (--create), 64 invalid command line,
69 no node or no leader, 75 the outcome is unknown, 77 refused, 78 invalid -c file,
79 the lease or an outer lock was lost, 126 and 127 COMMAND or PROGRAM cannot be run.";

const CHECK_HELP: &str =
    "With --keep-running: keep the key only while this program succeeds. It runs without a shell";

#[derive(Debug, Args)]
#[command(
    mut_arg("check", |check| check.requires("keep_running").conflicts_with("create").help(CHECK_HELP)),
    mut_arg("check_timeout", |timeout| timeout.default_value("5s"))
)]
pub struct HoldFlags {
    /// The key.
    key: String,
    /// The value.
    #[arg(allow_negative_numbers = true)]
    value: OsString,
    /// The key expires this long after its holder has died; 500ms to 365d.
    #[arg(long, value_name = "TIME", default_value = "15s", value_parser = duration_flag)]
    ttl: Duration,
    /// If renewals fail, send TERM this long before the lease ends [default: 5s, at most a third of the TTL].
    #[arg(long, value_name = "TIME", value_parser = positive)]
    kill_after: Option<Duration>,
    /// Start only if the key does not exist.
    #[arg(long)]
    create: bool,
    /// If the key or its lease is lost or the cluster is away, go on, and store the key again.
    #[arg(long, conflicts_with = "create")]
    keep_running: bool,
    #[command(flatten)]
    check: CheckFlags,
    /// The content type [default: text/plain, or application/octet-stream].
    #[arg(long = "type", value_name = "MIME")]
    content_type: Option<String>,
    /// The command, without a shell [default: print the lease's id, and hold until a signal or the end of standard input].
    #[arg(last = true)]
    command: Vec<OsString>,
    #[command(flatten)]
    signals: SignalFlags,
    #[command(flatten)]
    guard: GuardFlags,
    #[command(flatten)]
    connection: ClusterFlags,
}

impl HoldFlags {
    fn entry(&self) -> KeyToHold {
        KeyToHold {
            key: self.key.clone(),
            value: self.value.as_encoded_bytes().to_vec(),
            content_type: self.content_type.clone(),
        }
    }

    fn service_check(&self) -> Option<ServiceCheck> {
        Some(ServiceCheck {
            check: self.check.check()?,
            key: self.key.clone(),
            value: self.value.clone(),
        })
    }
}

pub(crate) async fn run(mut flags: HoldFlags) -> CommandResult {
    // The service would otherwise run for ever without being registered.
    if let Some(code) = flags.check.check().and_then(|it| it.report_unusable()) {
        return Ok(code);
    }
    let _copies = flags.connection.credentials.copy_pipes()?;
    let mut supervisor = Supervisor::new(flags.ttl, flags.kill_after, flags.signals)?;
    let cluster = flags.guard.apply(flags.connection.open()?);
    if flags.keep_running {
        return Box::pin(keep_running(&flags, &cluster, supervisor)).await;
    }
    let lease = tokio::select! {
        lease = cluster.hold_lease(flags.ttl) => lease?,
        signal = supervisor.cancelled() => return Ok(code_of(signal)),
    };
    let lease = lease.on_outage(flags.connection.notices.on_outage());
    let exit = keep(&flags, &cluster, &lease, &mut supervisor).await;
    supervisor.finish(lease, exit).await?.ok_or_else(|| {
        let text = format!(
            "the lease of `{}` was lost: it was revoked, or could not be renewed in time",
            flags.key
        );
        ToolError::new(Status::Lost, text)
    })
}

/// Stores the key, and runs the command.
async fn keep(
    flags: &HoldFlags,
    cluster: &Conclave,
    lease: &HeldLease,
    supervisor: &mut Supervisor,
) -> SupervisedExit {
    let mut put = flags.entry().put(lease);
    if flags.create {
        put = put.create();
    }
    // An interrupted put leaves nothing: the revocation deletes its key, or makes it fail.
    let written = tokio::select! {
        written = put.send() => written,
        signal = supervisor.cancelled() => return Ok(Some(code_of(signal))),
    };
    match written {
        Err(error) if error.code() == Some("lease_gone") => return Ok(None),
        Err(error) => return Err(error.into()),
        Ok(_) => {}
    }
    run_command(flags, cluster, lease, Some(lease.id()), supervisor).await
}

/// Runs the command beside a registration, which outlasts its leases.
async fn keep_running(
    flags: &HoldFlags,
    cluster: &Conclave,
    mut supervisor: Supervisor,
) -> CommandResult {
    let (notices, check) = (flags.connection.notices.clone(), flags.service_check());
    let is_checked = check.is_some();
    let registration =
        Registration::start(cluster.clone(), flags.entry(), flags.ttl, check, notices);
    let first_attempt = if is_checked {
        Ok(Ok(()))
    } else {
        tokio::select! {
            result = registration.first_attempt() => Ok(result),
            signal = supervisor.cancelled() => Err(signal),
        }
    };
    let exit = match first_attempt {
        Ok(Ok(())) => run_command(flags, cluster, &registration, None, &mut supervisor).await,
        Ok(Err(refusal)) => Err(refusal.into()),
        Err(signal) => Ok(Some(code_of(signal))),
    };
    let refusal = registration.refusal();
    if let Some(code) = supervisor.finish(registration, exit).await? {
        return Ok(code);
    }
    let (status, reason) = match refusal {
        Some(error) if is_lock_lost(&error) => (
            Status::Lost,
            format!("a surrounding lock was lost: {error}"),
        ),
        Some(error) => {
            let error = ToolError::from(error);
            (error.status, error.to_string())
        }
        None => (Status::Lost, "an internal error occurred".to_owned()),
    };
    let text = format!("cannot keep `{}`: {reason}", flags.key);
    Err(ToolError::new(status, text))
}

/// Runs the command while `held` lasts, or waits if there is no command.
async fn run_command(
    flags: &HoldFlags,
    cluster: &Conclave,
    held: &impl Supervised,
    lease_id: Option<u64>,
    supervisor: &mut Supervisor,
) -> SupervisedExit {
    if flags.command.is_empty() {
        return supervisor.wait(held, lease_id).await;
    }
    let mut command = job::command(&flags.command)?;
    tokio::select! {
        biased;
        signal = supervisor.cancelled() => return Ok(Some(code_of(signal))),
        _ = flags.connection.pass_to(&mut command, cluster) => {}
    }
    if let Some(id) = lease_id {
        command.env("CONCLAVE_LEASE", id.to_string());
    }
    supervisor.run(held, command).await
}
