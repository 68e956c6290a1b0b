//! `conclave format`: prints the cluster's data format.

use clap::Args;
use conclave_shared::ClusterStatus;

use super::CommandResult;
use super::connection::ClusterFlags;
use super::terminal::print_line;
use crate::tool::{Status, ToolError};

pub(crate) const HELP: &str = "\
The data format decides which releases can read a cluster's data. This release runs only format 6.
A cluster with older data switches to it before it takes a write.

Examples:
  conclave format

Exit codes: 0 done, 64 invalid command line, 69 no node, 77 refused, 78 invalid -c file.";

#[derive(Debug, Args)]
pub struct DataFormatFlags {
    #[command(flatten)]
    connection: ClusterFlags,
}

/// Prints the highest format that a member reports, because one node may be behind.
pub(crate) async fn run(flags: DataFormatFlags) -> CommandResult {
    let cluster = flags.connection.open()?;
    let response = cluster.request("GET", "/api/cluster").send().await?;
    let view: ClusterStatus = response.json()?;
    let statuses = view.members.iter().filter_map(|it| it.status.as_ref());
    let format = statuses.filter_map(|status| status.format).max();
    let silent = || ToolError::new(Status::Unavailable, "no member has reported its status");
    print_line(&format.ok_or_else(silent)?.to_string())?;
    Ok(0)
}
