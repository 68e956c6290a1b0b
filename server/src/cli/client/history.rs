//! `conclave history` and `undo`.

use std::ffi::OsString;

use clap::Args;
use conclave_client::{Conclave, ReadLevel, Request, WriteRequest};
use conclave_shared::{KeyHistory, KeyVersion, RequestOutcome};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde_json::value::RawValue;

use super::connection::{ClusterFlags, WriteFlags};
use super::key_name::{self, KeyArgument};
use super::terminal::{Table, print_line, wall_time};
use super::{CommandResult, folders, say};
use crate::cli::tool::{Status, ToolError};

#[derive(Debug, Args)]
pub(in crate::cli) struct HistoryFlags {
    /// The key.
    #[arg(required_unless_present = "prefix")]
    key: Option<OsString>,
    /// KEY is in base64, as --json prints a binary key.
    #[arg(long)]
    key_base64: bool,
    /// List the revisions that have changed this folder.
    #[arg(long, value_name = "FOLDER", conflicts_with_all = ["key", "key_base64"])]
    prefix: Option<String>,
    /// Print the API's JSON: per line a version with its value, or with --prefix one key's change.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connection: ClusterFlags,
}

#[derive(Deserialize)]
struct RawVersions {
    versions: Vec<Box<RawValue>>,
}

fn versions(cluster: &Conclave, key: &[u8], level: ReadLevel) -> Request {
    let request = cluster.request("GET", "/api/keys?history=true");
    request.query_key("key", key).query("level", level)
}

pub(super) async fn history(flags: HistoryFlags) -> CommandResult {
    if let Some(prefix) = &flags.prefix {
        return folders::revisions::run(&flags.connection, prefix, flags.json).await;
    }
    let (cluster, level) = (flags.connection.open()?, flags.connection.level);
    let key = key_name::decode(&flags.key.unwrap_or_default(), flags.key_base64)?;
    let first = versions(&cluster, &key, level);
    let mut table = Table::new(["REVISION", "TIME", "CHANGE", "CLIENT"]);
    let mut request = first.clone();
    let mut oldest = None;
    loop {
        let response = request.send().await?;
        let page: KeyHistory = response.json()?;
        if flags.json {
            let raw: RawVersions = response.json()?;
            raw.versions
                .iter()
                .try_for_each(|json| print_line(json.get()))?;
        } else {
            table.print(page.versions.iter().map(row))?;
        }
        oldest = page.versions.last().map(|it| it.revision).or(oldest);
        match page.versions.last().filter(|_| page.more) {
            Some(last) => request = first.clone().query("before", last.revision),
            None if page.complete => return Ok(0),
            None => break,
        }
    }
    if let Some(change) = oldest {
        offer_replaced(&cluster, &key, change, level).await?;
    }
    say("earlier versions are no longer kept");
    Ok(0)
}

/// Says how to get the value that the key's change at revision `change` replaced, if there is one.
/// That value gets no row, because programs expect a time in every row.
async fn offer_replaced(
    cluster: &Conclave,
    key: &[u8],
    change: u64,
    level: ReadLevel,
) -> Result<(), ToolError> {
    let revision = change.saturating_sub(1);
    let request = cluster.request("GET", "/api/keys").query_key("key", key);
    let request = request.query("revision", revision).query("level", level);
    match request.send().await {
        Ok(_) => say(&format!(
            "revision {change} replaced a value whose author and time are unknown: \
             `conclave get KEY --revision {revision}` prints it, and \
             `conclave undo KEY --to {revision}` restores it"
        )),
        // The change created the key, or has been trimmed since it was listed.
        Err(error) if matches!(error.status(), Some(404 | 410)) => {}
        Err(error) => return Err(error.into()),
    }
    Ok(())
}

fn row(version: &KeyVersion) -> [String; 4] {
    [
        version.revision.to_string(),
        wall_time(version.wall_time_ms),
        version.change.clone(),
        version.client.clone().unwrap_or("-".to_owned()),
    ]
}

#[derive(Debug, Args)]
pub(in crate::cli) struct UndoFlags {
    #[command(flatten)]
    key: KeyArgument,
    /// Go back to the key as it was at this revision, with its deadline or lease [default: before its last change].
    #[arg(long, value_name = "N")]
    to: Option<u64>,
    #[command(flatten)]
    write: WriteFlags,
}

pub(super) async fn undo(flags: UndoFlags) -> CommandResult {
    let (cluster, key) = (flags.write.open()?, &flags.key.bytes()?);
    if let Some(revision) = flags.to {
        return flags.write.send(cluster.restore_bytes(key, revision)).await;
    }
    let mut before = None;
    if let Some(id) = &flags.write.id {
        before = first_revision(&cluster, id).await?;
    }
    let write = flags.write.named(take_back(&cluster, key, before).await?);
    match (write.send().await, &flags.write.id) {
        // The first attempt may have been applied in the meantime.
        (Err(error), Some(id)) if error.code() == Some("idempotency_key_reused") => {
            let before = first_revision(&cluster, id).await?;
            flags
                .write
                .send(take_back(&cluster, key, before).await?)
                .await
        }
        (written, _) => flags.write.print(written?),
    }
}

/// Returns the revision of the write with this id, if it was applied. A repetition must take back
/// the same change as that write did, or it would be a different request.
pub(super) async fn first_revision(cluster: &Conclave, id: &str) -> Result<Option<u64>, ToolError> {
    let path = format!(
        "/api/requests/{}",
        utf8_percent_encode(id, NON_ALPHANUMERIC)
    );
    let found: RequestOutcome = cluster.request("GET", &path).send().await?.json()?;
    match found.outcome {
        Some(first) if first.status >= 400 => {
            let text =
                format!("the request {id} was refused the first time, and has changed nothing");
            Err(ToolError::new(Status::No, text))
        }
        first => Ok(first.and_then(|first| first.revision)),
    }
}

/// Returns the write that takes back a key's last change, or its last change `before` a revision.
async fn take_back(
    cluster: &Conclave,
    key: &[u8],
    before: Option<u64>,
) -> Result<WriteRequest, ToolError> {
    let mut request = versions(cluster, key, ReadLevel::Consistent).query("limit", 1);
    if let Some(revision) = before {
        request = request.query("before", revision);
    }
    let history: KeyHistory = request.send().await?.json()?;
    let Some(last) = history.versions.first() else {
        let key = key_name::shown(key);
        let text = format!("the last change of `{key}` is no longer kept");
        return Err(ToolError::new(Status::No, text));
    };
    let write = match &last.record {
        Some(record) if record.version == 1 => cluster.delete_bytes(key),
        _ => cluster.restore_bytes(key, last.revision - 1),
    };
    // The condition keeps a change that somebody has made since the history was read.
    let unchanged = last.record.as_ref().map_or(0, |record| record.mod_revision);
    Ok(write.if_revision(unchanged))
}
