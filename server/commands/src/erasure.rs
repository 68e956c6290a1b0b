//! `conclave erase-history`: asks, erases, and reports where erased values may remain.

use std::io::{self, BufRead as _, IsTerminal as _, Read as _};
use std::time::Duration;

use clap::Args;
use conclave_base::runtime::clock;
use conclave_base::util::text::escape_controls;
use conclave_base::util::units::duration_flag;
use conclave_client::Conclave;
use conclave_shared::api::history::ErasureStatus;
use conclave_shared::{ClusterStatus, MemberStatus};

use super::connection::{ClusterFlags, GuardFlags};
use super::terminal::print_line;
use super::{CommandResult, say};
use crate::tool::{Status, ToolError};

pub(crate) const HELP: &str = "\
This is for a password that was stored by mistake. First overwrite or delete it: present values stay.
Afterwards nobody can read, compare or undo an earlier change of any key. The command needs admin.

It waits until the running members have deleted their older files, and names the other members.
Those finish by themselves. Earlier backups, and folders that a repair has set aside, are not erased.

Examples:
  conclave del app/password && conclave erase-history

Exit codes: 0 erased, even if a member has not finished, 1 the answer was not yes,
64 invalid command line, 69 no node or no leader (nothing was changed), 74 no space,
75 the outcome is unknown, 77 refused, 78 invalid -c file.";

const WARNING: &str = "this erases the earlier versions of ALL keys for good, so nobody can undo an \
    earlier change. Present values stay: overwrite or delete the password first";
const REMAINS: &str = "Not erased: present values, earlier backups and exports, folders that a \
    repair has set aside, and the data directories of former members.";

const MAX_POLL_INTERVAL: Duration = Duration::from_millis(250);
const MAX_ANSWER_BYTES: u64 = 256;

#[derive(Debug, Args)]
pub struct EraseFlags {
    /// Do not ask. Required without a terminal.
    #[arg(short, long)]
    yes: bool,
    /// Wait at most this long for the members to delete their files.
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = duration_flag)]
    wait: Duration,
    #[command(flatten)]
    guard: GuardFlags,
    #[command(flatten)]
    connection: ClusterFlags,
}

pub(crate) async fn run(flags: EraseFlags) -> CommandResult {
    let cluster = flags.guard.apply(flags.connection.open()?);
    if !flags.yes {
        confirm(&flags.connection.addr)?;
    }
    let floor = cluster.erase_history().await?;
    print_line(&format!("The history before revision {floor} is erased."))?;
    let lines = match wait_for_members(&cluster, floor, flags.wait).await {
        Ok(view) => report(&view, floor),
        // A failure would suggest erasing again.
        Err(error) => vec![format!(
            "It is unknown which members have deleted their files: {error}. Run `conclave status` later."
        )],
    };
    for line in lines {
        print_line(&escape_controls(&line))?;
    }
    print_line(REMAINS).map(|()| 0)
}

fn confirm(addresses: &str) -> Result<(), ToolError> {
    if !io::stdin().is_terminal() {
        let text = format!("nothing was erased: {WARNING}. Without a terminal, confirm with --yes");
        return Err(ToolError::new(Status::Usage, text));
    }
    say(&format!("warning: {WARNING}"));
    say(&format!(
        "erase the history of the cluster at {addresses}? Answer yes or no"
    ));
    let mut answer = String::new();
    let mut input = io::stdin().lock().take(MAX_ANSWER_BYTES);
    let is_read = input.read_line(&mut answer).is_ok();
    if is_read && matches!(answer.trim().to_lowercase().as_str(), "y" | "yes") {
        return Ok(());
    }
    Err(ToolError::new(Status::No, "nothing was erased"))
}

/// Returns the cluster's status once all members that report one have finished, or after `limit`.
async fn wait_for_members(
    cluster: &Conclave,
    floor: u64,
    limit: Duration,
) -> conclave_client::Result<ClusterStatus> {
    let began = clock::now();
    let is_working =
        |member: &MemberStatus| member.status.is_some() && !has_finished(member, floor);
    loop {
        let view: ClusterStatus = cluster
            .request("GET", "/api/cluster")
            .send()
            .await?
            .json()?;
        if !view.members.iter().any(is_working) || clock::since(began) >= limit {
            return Ok(view);
        }
        // A small history is erased at once.
        tokio::time::sleep(clock::since(began).min(MAX_POLL_INTERVAL)).await;
    }
}

fn erasure_of(member: &MemberStatus) -> Option<&ErasureStatus> {
    member.status.as_ref()?.erasure.as_ref()
}

fn has_finished(member: &MemberStatus, floor: u64) -> bool {
    erasure_of(member).is_some_and(|it| it.finished >= floor)
}

/// Returns a sentence about a member that may still have erased values in its own files.
fn unfinished(member: &MemberStatus, floor: u64) -> Option<String> {
    if has_finished(member, floor) {
        return None;
    }
    let reason = match erasure_of(member).filter(|it| it.floor >= floor) {
        Some(erasure) => erasure
            .obstacle
            .as_deref()
            .unwrap_or("it is still deleting its files"),
        None if member.status.is_some() => "it is behind",
        None => "it is unreachable",
    };
    let name = &member.address.node;
    Some(format!(
        "{name} has not finished erasing the history: {reason}."
    ))
}

fn report(view: &ClusterStatus, floor: u64) -> Vec<String> {
    let members = || view.members.iter();
    let mut lines: Vec<_> = members().filter_map(|it| unfinished(it, floor)).collect();
    let summary = if lines.is_empty() {
        "All members have deleted their older files."
    } else {
        "Until it has caught up and finished, such a member has old values, and can show them. \
         It goes on by itself; `conclave status` names running members that have not finished."
    };
    lines.push(summary.to_owned());
    for member in members() {
        if (member.status.as_ref()).is_some_and(|it| it.version.starts_with("0.9.")) {
            lines.push(format!(
                "{} runs 0.9.0, and keeps deleted and replaced multi-master values until you upgrade it.",
                member.address.node
            ));
        }
        if let Some(erasure) = erasure_of(member).filter(|it| !it.set_aside.is_empty()) {
            lines.push(format!(
                "{} has folders that a repair has set aside: {}. Delete each with `conclave reset --data-dir DIR --delete left-N`.",
                member.address.node,
                erasure.set_aside.join(", ")
            ));
        }
    }
    lines
}

/// Prints the running members that have not finished the newest erasure. Whether a member that is
/// down has finished is unknown, so it would be listed at every later outage.
pub(crate) fn print_unfinished(view: &ClusterStatus) -> Result<(), ToolError> {
    let floors = view
        .members
        .iter()
        .filter_map(erasure_of)
        .map(|it| it.floor);
    let Some(floor) = floors.max() else {
        return Ok(());
    };
    let running = view.members.iter().filter(|it| it.status.is_some());
    for line in running.filter_map(|it| unfinished(it, floor)) {
        print_line(&escape_controls(&line))?;
    }
    Ok(())
}
