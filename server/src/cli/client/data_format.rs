//! `conclave format`: prints the cluster's data format.

use clap::Args;
use conclave_shared::ClusterStatus;
use conclave_shared::api::format::FormatSwitch;

use super::connection::ClusterFlags;
use super::terminal::print_line;
use super::{CommandResult, say};
use crate::cli::tool::{Status, ToolError};
use crate::util::text::escape_controls;

pub(super) const HELP: &str = "\
The data format decides which releases can read a cluster's data. An upgraded cluster switches at
the first request that needs the new format, or 24 hours after the upgrade. Until then, standard
error says when, or which members hold the switch back.

Examples:
  conclave format

Exit codes: 0 done, 64 invalid command line, 69 no node, 77 refused, 78 invalid -c file.";

#[derive(Debug, Args)]
pub(in crate::cli) struct DataFormatFlags {
    #[command(flatten)]
    connection: ClusterFlags,
}

/// Prints the highest format that a member reports, because one node may be behind.
pub(super) async fn run(flags: DataFormatFlags) -> CommandResult {
    let cluster = flags.connection.open()?;
    let response = cluster.request("GET", "/api/cluster").send().await?;
    let view: ClusterStatus = response.json()?;
    let statuses = view.members.iter().filter_map(|it| it.status.as_ref());
    let format = statuses.filter_map(|status| status.format).max();
    let silent = || ToolError::new(Status::Unavailable, "no member has reported its status");
    print_line(&format.ok_or_else(silent)?.to_string())?;
    if let Some(switch) = FormatSwitch::of(&view.members) {
        say(&escape_controls(&switch.to_string()));
    }
    Ok(0)
}
