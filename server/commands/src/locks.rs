//! `conclave locks` and `unlock`.

use std::time::Duration;

use clap::Args;
use conclave_shared::{LockInfo, LockList};
use serde::Deserialize;
use serde_json::value::RawValue;

use super::CommandResult;
use super::connection::{ClusterFlags, WriteFlags};
use super::names::NameFlags;
use super::terminal::{Table, print_line, seconds};
use crate::tool::{Status, ToolError};

#[derive(Debug, Args)]
pub struct LocksFlags {
    /// List the locks whose names start with this.
    #[arg(default_value = "", hide_default_value = true)]
    prefix: String,
    /// Print the API's JSON, one lock per line.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    names: NameFlags,
    #[command(flatten)]
    connection: ClusterFlags,
}

#[derive(Deserialize)]
struct RawLocks {
    locks: Vec<Box<RawValue>>,
}

pub(crate) async fn list(flags: LocksFlags) -> CommandResult {
    let request = flags.connection.open()?.request("GET", "/api/locks");
    let request = request
        .query("prefix", &flags.prefix)
        .query("level", flags.connection.level);
    let mut table = Table::new(["TOKEN", "OWNER", "NODE", "TTL", "WAITING", "NAME"]);
    let mut next = Some(String::new());
    while let Some(start) = next {
        let response = request.clone().query("start", start).send().await?;
        let page: LockList = response.json()?;
        if flags.json {
            let raw: RawLocks = response.json()?;
            raw.locks
                .iter()
                .try_for_each(|json| print_line(json.get()))?;
        } else {
            table.print(page.locks.iter().flat_map(|it| rows(it, flags.names)))?;
        }
        next = page.next;
    }
    Ok(0)
}

/// Returns one row for each holder.
fn rows(lock: &LockInfo, names: NameFlags) -> impl Iterator<Item = [String; 6]> {
    lock.holders.iter().map(move |holder| {
        [
            holder.token.to_string(),
            names.cell(Some(&holder.owner)),
            holder.node.clone(),
            seconds(Some(Duration::from_millis(holder.ttl_ms))),
            lock.next.len().to_string(),
            lock.name.clone(),
        ]
    })
}

#[derive(Debug, Args)]
pub struct UnlockFlags {
    /// The lock's name.
    name: String,
    /// End only the grant with this fencing token, as conclave locks shows it. Required if there are several holders.
    #[arg(long, value_name = "N")]
    if_token: Option<u64>,
    #[command(flatten)]
    write: WriteFlags,
}

pub(crate) async fn unlock(flags: UnlockFlags) -> CommandResult {
    let cluster = flags.write.open()?;
    let write = flags.write.named(match flags.if_token {
        Some(token) => cluster.break_grant(&flags.name, token),
        None => cluster.break_lock(&flags.name),
    });
    match write.send().await {
        Ok(written) if flags.write.json => print_line(&written.json)?,
        Ok(written) => print_line(&written.revision.to_string())?,
        Err(error) if error.code() == Some("lock_lost") => {
            let grant = flags
                .if_token
                .map_or(String::new(), |it| format!(" with token {it}"));
            let text = format!("the lock `{}` is not held{grant}", flags.name);
            return Err(ToolError::new(Status::No, text));
        }
        Err(error) if error.code() == Some("several_holders") => {
            let text = format!(
                "the lock `{}` has several holders; name one with --if-token N, as `conclave locks` shows it",
                flags.name
            );
            return Err(ToolError::new(Status::No, text));
        }
        Err(error) => return Err(error.into()),
    }
    Ok(0)
}
