//! `conclave diff`: finds the keys that differ.

use std::path::PathBuf;

use clap::{ArgGroup, Args};
use conclave_client::Conclave;
use conclave_shared::plan::{KeySet, PlanAction, is_reserved, join_by_key};

use super::reading::{key_and_value, read_folder_at};
use super::unified::{DiffPrinter, NamedValue};
use super::validation::meets_expiring;
use super::{folder_name, read_folder, refuse_reserved, warn_of_empty};
use crate::connection::ClusterFlags;
use crate::source::{self, SourceFlags};
use crate::tool::{Status, ToolError};
use crate::{CommandResult, NO, say};

pub(crate) const HELP: &str = "\
Keys are compared by their bytes and content types. Lines with - are those of FOLDER, at --from if
that is given. A terminal gets colours, unless NO_COLOR is set. Passwords, tokens and private keys
are shown as (hidden), and changed ones as (hidden, new value).

Examples:
  conclave diff config/app --from 10m
  conclave diff prod --with staging
  conclave diff config/nginx --source ./nginx

Exit codes: 0 no differences, 1 differences, 64 invalid command line,
65 invalid source or missing history, 66 no such file, 69 no node or no leader, 77 refused,
78 invalid -c file.";

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("other").required(true).args(["from", "with", "source"]))]
pub struct DiffFlags {
    /// The folder.
    folder: String,
    /// Show the changes since a revision, a time such as 2026-01-31T12:00:00Z, or an age such as 10m.
    #[arg(long, value_name = "WHEN", conflicts_with_all = ["format", "source_folder", "document"])]
    from: Option<String>,
    /// With --from: show the changes up to this point [default: now].
    #[arg(long, value_name = "WHEN", conflicts_with_all = ["with", "source"])]
    to: Option<String>,
    /// Compare with another folder.
    #[arg(long, value_name = "OTHER", conflicts_with_all = ["format", "source_folder", "document"])]
    with: Option<String>,
    /// Compare with a directory or a file: show what conclave apply --prune would change.
    #[arg(long)]
    source: Option<PathBuf>,
    /// Print one JSON object per key, with the exact values before and after, secrets included.
    #[arg(long)]
    json: bool,
    /// Do not hide passwords, tokens and private keys.
    #[arg(long)]
    show_secrets: bool,
    #[command(flatten)]
    reading: SourceFlags,
    #[command(flatten)]
    connection: ClusterFlags,
}

pub(crate) async fn run(flags: DiffFlags) -> CommandResult {
    let mut printer = DiffPrinter::new(flags.json);
    printer.shows_secrets = flags.show_secrets;
    match Box::pin(compare(&flags, &mut printer)).await {
        // A script must be able to tell an error from a difference.
        Err(error) if error.status == Status::No => {
            Err(ToolError::new(Status::Data, error.to_string()))
        }
        Err(error) if error.status != Status::ReaderGone => Err(error),
        _ => Ok(if printer.has_differences { NO } else { 0 }),
    }
}

async fn compare(flags: &DiffFlags, printer: &mut DiffPrinter) -> Result<(), ToolError> {
    let folder = folder_name(&flags.folder);
    let other = flags
        .with
        .as_deref()
        .map_or_else(|| folder.clone(), folder_name);
    refuse_reserved(folder.as_bytes())?;
    refuse_reserved(other.as_bytes())?;
    let source = flags
        .source
        .as_ref()
        .map(|path| source::read(path, &flags.reading, &folder))
        .transpose()?;
    let cluster = flags.connection.open()?;
    if let Some(from) = &flags.from {
        return compare_revisions(&cluster, &folder, from, flags.to.as_deref(), printer).await;
    }
    let (revision, before) = read_folder(&cluster, &folder).await?;
    let (after, label) = match source {
        Some(keys) => (keys.into_wanted(&before)?, "source".to_owned()),
        None => (
            read_folder_at(&cluster, &other, revision).await?,
            format!("revision {revision}"),
        ),
    };
    if before.is_empty() && after.is_empty() {
        say(&format!(
            "warning: neither the folder `{folder}` nor the other side has any keys"
        ));
    }
    printer.labels = [format!("revision {revision}"), label];
    for (_, (old, new)) in join_by_key(below(before, &folder), below(after, &other)) {
        let [old_value, new_value] = [&old, &new].map(|side| side.as_ref().map(|(_, value)| value));
        let (action, differed) = (
            PlanAction::of(b"", old_value, new_value),
            printer.has_differences,
        );
        if let PlanAction::Write(change) | PlanAction::Skip(change) = action {
            printer.print(change, [old.as_ref(), new.as_ref()])?;
        }
        // A check for drift must pass after `apply --prune`, which leaves these keys alone.
        let is_skipped = matches!(action, PlanAction::Skip(_));
        if flags.source.is_some() && is_skipped && !meets_expiring(old_value, new_value) {
            printer.has_differences = differed;
        }
    }
    Ok(())
}

/// Returns the keys by their names inside the folder.
fn below(keys: KeySet, folder: &str) -> impl Iterator<Item = (Vec<u8>, NamedValue)> {
    let keys = keys.into_iter().filter(|(key, _)| !is_reserved(key));
    keys.map(|(key, value)| (key[folder.len()..].to_vec(), (key, value)))
}

async fn compare_revisions(
    cluster: &Conclave,
    folder: &str,
    from: &str,
    to: Option<&str>,
    printer: &mut DiffPrinter,
) -> Result<(), ToolError> {
    let mut diff = cluster.diff(folder, from);
    if let Some(to) = to {
        diff = diff.to(to);
    }
    while let Some(page) = diff.next_page().await? {
        printer.labels = [page.from, page.to].map(|revision| format!("revision {revision}"));
        for key in page.keys {
            let [old, new] = [key.before, key.after].map(|record| record.map(key_and_value));
            printer.print(key.change, [old.as_ref(), new.as_ref()])?;
        }
    }
    if !printer.has_differences && cluster.count(folder).await? == 0 {
        warn_of_empty(folder);
    }
    Ok(())
}
