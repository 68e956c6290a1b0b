//! `conclave leases`: lists the leases, shows one, or revokes one.

use clap::{Args, ValueEnum};
use conclave_base::util::text::escape_controls;
use conclave_client::{Conclave, Lease};

use super::CommandResult;
use super::connection::{ClusterFlags, GuardFlags};
use super::names::NameFlags;
use super::terminal::{Table, print, print_line, seconds};
use crate::tool::{Status, ToolError};

const HEADINGS: [&str; 5] = ["ID", "TTL", "GRANTED", "KEYS", "OWNER"];

#[derive(Debug, Clone, Copy, ValueEnum)]
enum LeaseVerb {
    /// Print a lease, and then its keys.
    Show,
    /// End a lease, delete its keys, and print their number.
    Revoke,
}

#[derive(Debug, Args)]
pub struct LeasesFlags {
    /// What to do with one lease [default: list the leases].
    #[arg(requires = "lease")]
    action: Option<LeaseVerb>,
    /// The lease's id, in decimal.
    #[arg(value_name = "ID")]
    lease: Option<u64>,
    /// Print the API's JSON, one lease per line.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    names: NameFlags,
    #[command(flatten)]
    guard: GuardFlags,
    #[command(flatten)]
    connection: ClusterFlags,
}

pub(crate) async fn run(flags: LeasesFlags) -> CommandResult {
    let cluster = flags.guard.apply(flags.connection.open()?);
    match flags.action.zip(flags.lease) {
        None => list(&cluster, &flags).await?,
        Some((LeaseVerb::Show, id)) => show(&cluster, id, &flags).await?,
        Some((LeaseVerb::Revoke, id)) => {
            let written = cluster.revoke_lease(id).send().await?;
            print_line(&match flags.json {
                true => written.json,
                false => written.count.unwrap_or_default().to_string(),
            })?;
        }
    }
    Ok(0)
}

async fn list(cluster: &Conclave, flags: &LeasesFlags) -> Result<(), ToolError> {
    let (mut listing, mut table) = (cluster.leases(), Table::new(HEADINGS));
    while let Some(leases) = listing.next_page().await? {
        match flags.json {
            true => leases.iter().try_for_each(|it| print_line(&it.json))?,
            false => table.print(leases.iter().map(|it| row(it, flags.names)))?,
        }
    }
    Ok(())
}

async fn show(cluster: &Conclave, id: u64, flags: &LeasesFlags) -> Result<(), ToolError> {
    let Some(lease) = cluster.lease(id).await? else {
        return Err(ToolError::new(Status::No, format!("no lease {id}")));
    };
    if flags.json {
        return print_line(&lease.json);
    }
    Table::new(HEADINGS).print([row(&lease, flags.names)])?;
    let keys = lease.keys.iter().flatten();
    let lines = keys.map(|key| escape_controls(key) + "\n");
    print(lines.collect::<String>().as_bytes())
}

fn row(lease: &Lease, names: NameFlags) -> [String; 5] {
    [
        lease.id.to_string(),
        seconds(Some(lease.ttl)),
        seconds(Some(lease.granted_ttl)),
        lease.key_count.to_string(),
        names.cell(lease.owner.as_deref()),
    ]
}
