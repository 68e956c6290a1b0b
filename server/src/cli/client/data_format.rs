//! `conclave format`: shows or raises the cluster's data format.

use clap::Args;
use conclave_client::Conclave;
use conclave_shared::api::cluster::DataFormat;
use conclave_shared::{ClusterStatus, NodeStatus};

use super::CommandResult;
use super::connection::ClusterFlags;
use super::terminal::print_line;
use crate::cli::tool::ToolError;

pub(super) const HELP: &str = "\
Data format 4 adds leases and keys that start with /. It needs version 0.3.0 or later.

Data format 5 adds binary keys, keys of up to 4,096 bytes, 100,000 deleted keys per etcd request,
and transactions of 20,000 operations and as many conditions. It needs version 0.4.0 or later. New
clusters start in it; only this command switches an older cluster to it.

A switch keeps all data. It needs admin, and every member must be reachable and run such a version.
It cannot be undone: older versions can no longer run on the cluster's data, or join it.

Examples:
  conclave format
  conclave format 5

Exit codes: 0 done, 64 invalid command line,
69 no node, no leader, or a member is too old or unreachable,
75 the outcome is unknown (run it again), 77 refused, 78 invalid -c file.";

/// The format of a node that reports none.
const UNREPORTED: u8 = 3;
/// The first format in which a key may start with `/`.
pub(super) const WITH_LEADING_SLASHES: u8 = 4;
/// The first format with binary and long keys.
pub(super) const WITH_BINARY_KEYS: u8 = 5;

#[derive(Debug, Args)]
pub(in crate::cli) struct DataFormatFlags {
    /// Switch the cluster to this data format, for good, unless it has this or a newer one
    /// [default: only print the format].
    #[arg(value_name = "NUMBER")]
    format: Option<u8>,
    #[command(flatten)]
    connection: ClusterFlags,
}

pub(super) async fn run(flags: DataFormatFlags) -> CommandResult {
    let cluster = flags.connection.open()?;
    let format = match flags.format {
        // Every cluster has these formats, and version 0.3.0 refuses a request for them.
        None | Some(..=UNREPORTED) => current(&cluster).await?,
        Some(format) => {
            let request = cluster.request("POST", "/api/cluster/format");
            let request = request.header("content-type", "application/json");
            let request = request.body(serde_json::json!(DataFormat { format }).to_string());
            request.send().await?.json::<DataFormat>()?.format
        }
    };
    print_line(&format.to_string()).map(|()| 0)
}

/// Returns the highest format that a member reports, because one node may be behind.
pub(super) async fn current(cluster: &Conclave) -> Result<u8, ToolError> {
    let view: ClusterStatus = cluster
        .request("GET", "/api/cluster")
        .send()
        .await?
        .json()?;
    let statuses = view.members.iter().filter_map(|it| it.status.as_ref());
    let formats = statuses.filter_map(|status: &NodeStatus| status.format);
    Ok(formats.max().unwrap_or(UNREPORTED))
}
