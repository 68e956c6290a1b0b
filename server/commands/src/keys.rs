//! `conclave get`, `put` and `txn`.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, IsTerminal as _, Read};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use conclave_base::util::units::duration_flag;
use conclave_shared::limits;
use conclave_shared::text::decode;

use super::connection::{ClusterFlags, WriteFlags};
use super::key_name::{self, KeyArgument};
use super::terminal::{print, print_line, print_value};
use super::{CommandResult, NO, multi, say};
use crate::tool::{Status, ToolError};

#[derive(Debug, Args)]
pub struct GetFlags {
    #[command(flatten)]
    key: KeyArgument,
    /// Print this instead if the key does not exist.
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    or: Option<OsString>,
    /// Read the key as it was at this revision.
    #[arg(long, value_name = "N", conflicts_with = "at")]
    revision: Option<u64>,
    /// Read the key as it was at this time, such as 2026-01-31T12:00:00Z, or at an age such as 10m.
    #[arg(long, value_name = "TIME")]
    at: Option<String>,
    /// Read only from a node that has applied this revision.
    #[arg(long, value_name = "N")]
    min_revision: Option<u64>,
    /// Read a multi-master key.
    #[arg(long, conflicts_with_all = ["revision", "at", "min_revision"])]
    multi: bool,
    /// Print the value's bytes on a terminal too, where control characters are otherwise escaped.
    #[arg(long, conflicts_with = "json")]
    raw: bool,
    /// Print the value with its revisions, as the API's JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connection: ClusterFlags,
}

pub(crate) async fn get(flags: GetFlags) -> CommandResult {
    let (key, cluster) = (flags.key.bytes()?, flags.connection.open()?);
    let found = if flags.multi {
        multi::get(&cluster, key_name::of_multi(&key)?, flags.json).await?
    } else {
        let mut get = cluster
            .get_bytes(&key)
            .min_revision(flags.min_revision.unwrap_or(0));
        if let Some(revision) = flags.revision {
            get = get.revision(revision);
        }
        if let Some(time) = &flags.at {
            get = get.at(time);
        }
        let record = get.await?;
        record.map(|it| if flags.json { it.json.into() } else { it.value })
    };
    match (found, &flags.or) {
        (Some(json), _) if flags.json => print_line(&String::from_utf8_lossy(&json))?,
        (Some(value), _) if flags.raw => print(&value)?,
        (Some(value), _) => print_value(&value)?,
        (None, Some(text)) => print_value(text.as_encoded_bytes())?,
        (None, None) => {
            return Err(ToolError::new(
                Status::No,
                format!("no key `{}`", key_name::shown(&key)),
            ));
        }
    }
    Ok(0)
}

#[derive(Debug, Args)]
pub struct PutFlags {
    /// The key.
    key: String,
    /// The value [default: standard input]. Write -- before a value that starts with a dash.
    #[arg(allow_negative_numbers = true)]
    value: Option<OsString>,
    /// Store the content of this file, or of standard input for -.
    #[arg(long, conflicts_with = "value")]
    file: Option<PathBuf>,
    /// Refuse an empty value, as from an unset variable or a failed command.
    #[arg(long)]
    non_empty: bool,
    /// Write only if the key does not exist.
    #[arg(long, conflicts_with = "if_revision")]
    create: bool,
    /// Write only if the key's last write has this revision.
    #[arg(long, value_name = "N")]
    if_revision: Option<u64>,
    /// Let the key expire after this time, such as 30s or 7d.
    #[arg(long, value_name = "TIME", value_parser = duration_flag)]
    ttl: Option<Duration>,
    /// Let the key end with this lease, such as that of a surrounding conclave hold.
    #[arg(long, value_name = "ID", conflicts_with = "ttl")]
    lease: Option<u64>,
    /// The content type [default: text/plain, or application/octet-stream].
    #[arg(long = "type", value_name = "MIME")]
    content_type: Option<String>,
    /// Write a multi-master key.
    #[arg(long, conflicts_with_all = ["create", "if_revision", "ttl", "lease", "id"])]
    multi: bool,
    #[command(flatten)]
    write: WriteFlags,
}

fn value_to_put(flags: &PutFlags) -> Result<Vec<u8>, ToolError> {
    let value = match flags.value.clone() {
        Some(value) => value.into_encoded_bytes(),
        None => read_input(flags.file.as_deref(), limits::VALUE_BYTES)?,
    };
    match (&value[..], &flags.value, &flags.file) {
        (b"", ..) if flags.non_empty => {
            return Err(ToolError::new(
                Status::Data,
                "nothing was stored: the value is empty",
            ));
        }
        (b"", None, None) => {
            return Err(ToolError::new(
                Status::Data,
                "nothing was stored: no value was given, and standard input is empty; for an empty value, give \"\"",
            ));
        }
        (b"-", Some(_), _) => say("warning: storing the text `-`; --file - reads standard input"),
        _ => {}
    }
    Ok(value)
}

pub(crate) async fn put(flags: PutFlags) -> CommandResult {
    let value = value_to_put(&flags)?;
    if flags.multi {
        let content = Some((value, flags.content_type.as_deref()));
        return multi::write(&flags.write, &flags.key, content).await;
    }
    let mut put = flags.write.open()?.put(&flags.key, value);
    if let Some(revision) = flags.if_revision.or(flags.create.then_some(0)) {
        put = put.if_revision(revision);
    }
    if let Some(ttl) = flags.ttl {
        put = put.ttl(ttl);
    }
    if let Some(lease) = flags.lease {
        put = put.lease(lease);
    }
    if let Some(content_type) = &flags.content_type {
        put = put.content_type(content_type);
    }
    flags.write.send(put).await
}

#[derive(Debug, Args)]
pub struct TxnFlags {
    /// The transaction [default: standard input].
    file: Option<PathBuf>,
    /// Change nothing, and print what would happen.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    write: WriteFlags,
}

pub(crate) async fn txn(flags: TxnFlags) -> CommandResult {
    let json = read_input(flags.file.as_deref(), limits::BODY_BYTES)?;
    // Under nested locks, the client adds conditions, so it must be able to read the JSON.
    let json = decode(&json).map_err(|error| {
        ToolError::new(
            Status::Data,
            format!("cannot read the transaction: {error}"),
        )
    })?;
    let json = json.into_owned().into_bytes();
    let transaction = match (flags.write.open()?.transaction(json), flags.dry_run) {
        (transaction, true) => transaction.dry_run(),
        (transaction, false) => transaction,
    };
    let written = flags.write.named(transaction).send().await;
    let written = written.map_err(|error| match error.status() {
        Some(400) => ToolError::new(Status::Data, error.to_string()),
        _ => error.into(),
    })?;
    print_line(&written.json)?;
    Ok(if written.succeeded { 0 } else { NO })
}

/// Opens a file, or standard input for `-`.
pub fn open_input(path: &Path) -> Result<Box<dyn Read>, ToolError> {
    if path != Path::new("-") {
        let file = File::open(path).map_err(|error| ToolError::reading(path, &error))?;
        return Ok(Box::new(file));
    }
    if io::stdin().is_terminal() {
        say("reading standard input; end it with Ctrl-D");
    }
    Ok(Box::new(io::stdin()))
}

fn read_input(path: Option<&Path>, most: usize) -> Result<Vec<u8>, ToolError> {
    let (path, mut bytes) = (path.unwrap_or(Path::new("-")), Vec::new());
    let read = open_input(path)?
        .take(most as u64 + 1)
        .read_to_end(&mut bytes);
    read.map_err(|error| ToolError::reading(path, &error))?;
    if bytes.len() > most {
        let text = format!("the input is larger than the limit of {} MiB", most >> 20);
        return Err(ToolError::new(Status::Data, text));
    }
    Ok(bytes)
}
