//! `conclave export`, from a cluster or from a backup.

use std::path::{Path, PathBuf};

use clap::Args;
use conclave_api::http::envelope;
use conclave_commands::connection::ClusterFlags;
use conclave_commands::export::{ExportPrinter, export_cluster};
use conclave_commands::keys::open_input;
use conclave_commands::list::ListingPointFlags;
use conclave_commands::terminal::make_output_private;
use conclave_commands::tool::ToolError;
use conclave_commands::{CommandResult, say};

use super::restore;

#[derive(Debug, Args)]
pub(super) struct ExportFlags {
    /// Export the keys that start with this [default: all keys].
    #[arg(default_value = "", hide_default_value = true)]
    prefix: String,
    #[command(flatten)]
    point: ListingPointFlags,
    /// Read this backup, or - for standard input, and contact no cluster.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["revision", "at"])]
    backup: Option<PathBuf>,
    #[command(flatten)]
    connection: ClusterFlags,
}

pub(super) async fn run(flags: ExportFlags) -> CommandResult {
    match &flags.backup {
        Some(path) => export_backup(path, &flags.prefix),
        None => export_cluster(&flags.prefix, &flags.point, &flags.connection).await,
    }
}

fn export_backup(path: &Path, prefix: &str) -> CommandResult {
    let backup = restore::read_replicated_state(open_input(path)?, path)?;
    if backup.is_secured {
        make_output_private();
    }
    let (state, mut printer) = (backup.state(), ExportPrinter::default());
    if state.with_prefix(prefix).next().is_none() {
        say(&format!(
            "warning: the backup has no keys that start with `{prefix}`"
        ));
    }
    for (key, record) in state.with_prefix(prefix) {
        let json = serde_json::to_string(&envelope(key, record, state.log_time_ms()));
        printer.add(&json.map_err(|error| ToolError::system(error.into()))?)?;
    }
    printer.finish()
}
