//! `conclave history` and `undo`.

use std::ffi::OsString;

use clap::Args;
use conclave_client::{Conclave, ReadLevel, Request, WriteRequest};
use conclave_security::security::client_name;
use conclave_shared::api::login::split_login_name;
use conclave_shared::limits::CLIENT_LABEL_BYTES;
use conclave_shared::{KeyHistory, KeyVersion, RequestOutcome};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde_json::value::RawValue;

use super::connection::{ClusterFlags, WriteFlags};
use super::key_name::{self, KeyArgument};
use super::names::NameFlags;
use super::terminal::{Table, print_line, wall_time};
use super::{CommandResult, folders, say};
use crate::tool::{Status, ToolError};

#[derive(Debug, Args)]
pub struct HistoryFlags {
    /// The key.
    #[arg(required_unless_present_any = ["prefix", "by"])]
    key: Option<OsString>,
    /// KEY is in base64, as --json prints a binary key.
    #[arg(long, requires = "key")]
    key_base64: bool,
    /// List the revisions that have changed this folder.
    #[arg(long, value_name = "FOLDER", conflicts_with_all = ["key", "key_base64"])]
    prefix: Option<String>,
    /// List only the changes of the token with this name; without KEY and --prefix, in all folders.
    #[arg(long, value_name = "NAME", value_parser = Author::parse)]
    by: Option<Author>,
    /// Print the API's JSON: per line a version with its value, or with --prefix one key's change.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    names: NameFlags,
    #[command(flatten)]
    connection: ClusterFlags,
}

/// The name of a token or client certificate. A node puts it at the start of each client label, where
/// it is followed by `/` and whatever the client calls itself.
#[derive(Debug, Clone)]
pub(crate) struct Author(String);

impl Author {
    fn parse(text: &str) -> Result<Self, &'static str> {
        let mut name = client_name(text)?;
        if name.contains('/') {
            return Err("give the token's name, which is the part before the first `/`");
        }
        // A label has only the start of a certificate's long name.
        name.truncate(name.floor_char_boundary(CLIENT_LABEL_BYTES));
        Ok(Self(name))
    }

    /// Returns the text that all of the author's labels contain. The hint in a log-in's name changes
    /// with the person's email address, so only the hash counts.
    pub(crate) fn lasting_part(&self) -> &str {
        split_login_name(&self.0).map_or(&self.0, |(_, hash)| hash)
    }

    /// Returns true if a change with this client label is the author's.
    pub(crate) fn has_written(&self, label: Option<&str>) -> bool {
        let Some(name) = label.and_then(|label| label.split('/').next()) else {
            return false;
        };
        match (split_login_name(name), split_login_name(&self.0)) {
            (Some((_, hash)), Some((_, own))) => hash == own,
            _ => name == self.0,
        }
    }

    pub(crate) fn say_none_found(&self) {
        say(&format!(
            "no kept change is by `{}`; --by takes a token's whole name, which --whole-names shows",
            self.0
        ));
    }
}

#[derive(Deserialize)]
struct RawVersions {
    versions: Vec<Box<RawValue>>,
}

fn versions(cluster: &Conclave, key: &[u8], level: ReadLevel) -> Request {
    let request = cluster.request("GET", "/api/keys?history=true");
    request.query_key("key", key).query("level", level)
}

pub(crate) async fn history(flags: HistoryFlags) -> CommandResult {
    let (by, connection) = (flags.by.as_ref(), &flags.connection);
    if connection.client.is_some() {
        say(
            "warning: --client names this command's own client, and is no filter; --by NAME lists the changes of one token",
        );
    }
    if by.is_some() && !connection.credentials.logs_in() {
        say(
            "warning: only a secured cluster verifies names; without tokens, any client can claim a name",
        );
    }
    let Some(key) = &flags.key else {
        let prefix = flags.prefix.as_deref().unwrap_or_default();
        return folders::revisions::run(connection, prefix, by, flags.names, flags.json).await;
    };
    let (cluster, level) = (connection.open()?, connection.level);
    let key = key_name::decode(key, flags.key_base64)?;
    let first = versions(&cluster, &key, level);
    let mut table = Table::new(["REVISION", "TIME", "CHANGE", "CLIENT"]);
    let mut request = first.clone();
    let is_selected = |it: &KeyVersion| by.is_none_or(|by| by.has_written(it.client.as_deref()));
    let (mut oldest, mut is_found) = (None, false);
    let (is_complete, start) = loop {
        let response = request.send().await?;
        let page: KeyHistory = response.json()?;
        is_found |= page.versions.iter().any(is_selected);
        if flags.json {
            let raw: RawVersions = response.json()?;
            let all = page.versions.iter().zip(&raw.versions);
            all.filter(|(version, _)| is_selected(version))
                .try_for_each(|(_, json)| print_line(json.get()))?;
        } else {
            let selected = page.versions.iter().filter(|it| is_selected(it));
            table.print(selected.map(|it| row(it, flags.names)))?;
        }
        oldest = page.versions.last().map(|it| it.revision).or(oldest);
        match page.versions.last().filter(|_| page.more) {
            Some(last) => request = first.clone().query("before", last.revision),
            None => break (page.complete, page.oldest),
        }
    };
    if !is_found && let Some(by) = by {
        by.say_none_found();
    }
    if is_complete {
        return Ok(0);
    }
    if let Some(change) = oldest {
        offer_replaced(&cluster, &key, change, level).await?;
    }
    match start.filter(|_| level == ReadLevel::Stale) {
        Some(start) => say(&format!(
            "this node's history begins at revision {start}; other members are asked only without `--level stale`"
        )),
        None => say("earlier versions are no longer kept"),
    }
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

fn row(version: &KeyVersion, names: NameFlags) -> [String; 4] {
    [
        version.revision.to_string(),
        wall_time(version.wall_time_ms),
        version.change.clone(),
        names.cell(version.client.as_deref()),
    ]
}

#[derive(Debug, Args)]
pub struct UndoFlags {
    #[command(flatten)]
    key: KeyArgument,
    /// Go back to the key as it was at this revision, with its deadline or lease [default: before its last change].
    #[arg(long, value_name = "N")]
    to: Option<u64>,
    #[command(flatten)]
    write: WriteFlags,
}

pub(crate) async fn undo(flags: UndoFlags) -> CommandResult {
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
pub(crate) async fn first_revision(cluster: &Conclave, id: &str) -> Result<Option<u64>, ToolError> {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_verified_part_of_a_label_names_the_author() {
        let author = Author::parse("shop").unwrap();
        for label in ["shop", "shop/ada@host", "shop/a/b"] {
            assert!(author.has_written(Some(label)), "{label}");
        }
        for label in ["shop-dev", "workshop", "blog/shop", "shop-dev/shop", ""] {
            assert!(!author.has_written(Some(label)), "{label}");
        }
        assert!(!author.has_written(None));
        assert!(Author::parse("blog/shop").is_err() && Author::parse("").is_err());

        let long = "a".repeat(CLIENT_LABEL_BYTES + 1);
        assert!(Author::parse(&long).unwrap().has_written(Some(&long[1..])));
    }

    #[test]
    fn a_person_stays_the_author_after_a_change_of_the_email_address() {
        let author = Author::parse("ada--abcdefgh234567ab").unwrap();
        assert!(author.has_written(Some("lovelace--abcdefgh234567ab/a@b")));
        for label in ["ada", "ada--abcdefgh234567ac", "abcdefgh234567ab"] {
            assert!(!author.has_written(Some(label)), "{label}");
        }
    }
}
