//! `conclave status`: one node's view of its cluster, checked against the other addresses.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use conclave_base::util::text::escape_controls;
use conclave_base::util::units::rough_duration;
use conclave_client::{Conclave, ErrorKind};
use conclave_shared::api::access::SecurityMode;
use conclave_shared::verdict::{HealthVerdict, Tone};
use conclave_shared::{ClusterStatus, NodeStatus};
use futures::StreamExt as _;

use super::connection::ClusterFlags;
use super::members::print_members;
use super::terminal::print_line;
use super::{CommandResult, NO, erasure, say};
use crate::tool::ToolError;

pub(crate) const HELP: &str = "\
Exit codes: 0 the cluster takes writes, even if a voter is down or a member has a problem,
1 it takes no writes, has two leaders, its members' data or secrets differ, or the addresses belong
to several clusters, 64 invalid command line, 69 no node answers, 77 refused, 78 invalid -c file.
The first line begins with \"Healthy\" only if there is nothing to fix.";

/// Longest wait for the status at a further address.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_CONCURRENT_PROBES: usize = 16;

/// An address, and the status of the node there.
type AddressProbe<'a> = (&'a str, conclave_client::Result<NodeStatus>);

#[derive(Debug, Args)]
pub struct StatusFlags {
    /// Print the JSON of /api/cluster.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connection: ClusterFlags,
}

/// Prints the status, and returns the exit code that [`HELP`] describes.
pub(crate) async fn status(mut flags: StatusFlags) -> CommandResult {
    let _copies = flags.connection.credentials.copy_pipes()?;
    let cluster = flags.connection.open()?;
    let (own, response) = loop {
        let before = cluster.addresses().swap_remove(0);
        let own: NodeStatus = cluster.request("GET", "/api/status").send().await?.json()?;
        let response = cluster.request("GET", "/api/cluster").send().await?;
        // Both responses must be of one node.
        if cluster.addresses()[0] == before {
            break (own, response);
        }
    };
    let view: ClusterStatus = response.json()?;
    let addresses = cluster.addresses();
    let mut probes = vec![(addresses[0].as_str(), Ok(own.clone()))];
    probes.extend(probe(&flags.connection, &addresses[1..]).await?);
    let others = probes[1..].iter().flat_map(|(_, status)| status);
    let others: Vec<_> = others
        .filter(|it| it.cluster_id == own.cluster_id)
        .collect();
    let verdict = HealthVerdict::of(&own, &view, &others);
    let foreign = several_clusters(&probes).or_else(|| refusing_address(&own, &view, &probes));
    let has_failed =
        foreign.is_some() || verdict.tone == Tone::Danger || verdict.kind == "electing";

    let mut sentences = vec![verdict.headline(), verdict.works.clone(), verdict.advice()];
    sentences.retain(|it| !it.is_empty());
    if let Some(foreign) = foreign {
        sentences.insert(
            0,
            format!(
                "{foreign} The rest describes only the cluster at {}.",
                addresses[0]
            ),
        );
    }
    let summary = sentences.join(" ");
    if flags.json {
        print_line(&String::from_utf8_lossy(response.body()))?;
        if has_failed {
            say(&escape_controls(&summary));
        }
    } else {
        print_line(&escape_controls(&summary))?;
        print_members(&view)?;
        for line in &verdict.details {
            print_line(&escape_controls(line))?;
        }
        print_backups(&view)?;
        print_security(&view)?;
        erasure::print_unfinished(&view)?;
    }
    Ok(if has_failed { NO } else { 0 })
}

fn client_of(connection: &ClusterFlags, address: &str) -> Result<Conclave, ToolError> {
    let builder = connection.credentials.builder(address)?.direct();
    Ok(builder
        .timeout(PROBE_TIMEOUT.min(connection.timeout))
        .build()?)
}

async fn probe<'a>(
    connection: &ClusterFlags,
    addresses: &'a [String],
) -> Result<Vec<AddressProbe<'a>>, ToolError> {
    let mut probes = Vec::new();
    for address in addresses {
        let node = client_of(connection, address)?;
        probes.push(async move {
            let response = node.request("GET", "/api/status").send().await;
            (address.as_str(), response.and_then(|it| it.json()))
        });
    }
    let probes = futures::stream::iter(probes).buffered(MAX_CONCURRENT_PROBES);
    Ok(probes.collect().await)
}

fn several_clusters(probes: &[AddressProbe<'_>]) -> Option<String> {
    let mut clusters: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (address, status) in probes {
        if let Ok(status) = status {
            clusters
                .entry(&status.cluster_id)
                .or_default()
                .push(address);
        }
    }
    let groups: Vec<_> = clusters
        .iter()
        .map(|(id, addresses)| format!("{id} at {}", addresses.join(", ")))
        .collect();
    (groups.len() > 1).then(|| {
        format!(
            "The addresses belong to {} clusters: {}. They share neither keys nor locks. Correct \
             the addresses, or keep one cluster and stop the other nodes. A backup is restored on \
             one node only, which the others join.",
            groups.len(),
            groups.join("; ")
        )
    })
}

/// Reports an address whose cluster id cannot be read, because the credentials do not work there.
fn refusing_address(
    own: &NodeStatus,
    view: &ClusterStatus,
    probes: &[AddressProbe<'_>],
) -> Option<String> {
    // During these changes, the members of one cluster accept different credentials.
    let mut statuses = view.members.iter().flat_map(|it| &it.status);
    if statuses.any(|it| it.security == SecurityMode::Securing || it.secret_ids.len() > 1) {
        return None;
    }
    probes.iter().find_map(|(address, status)| {
        let error = status.as_ref().err()?;
        let mut reached = view.members.iter().filter(|it| it.reachable);
        let is_member = reached.any(|it| it.address.http == *address);
        (error.kind() == ErrorKind::Denied && !is_member).then(|| {
            format!("{address} belongs to another cluster than {}, or is secured differently ({error}).", own.node)
        })
    })
}

/// Prints the members' progress while the cluster is being secured, or gets a new secret.
fn print_security(view: &ClusterStatus) -> Result<(), ToolError> {
    let statuses = || view.members.iter().filter_map(|it| it.status.as_ref());
    let signing = || statuses().flat_map(|it| &it.secret_id);
    if signing().min() != signing().max() || statuses().any(|it| it.secret_ids.len() > 1) {
        for status in statuses() {
            let Some(signing) = &status.secret_id else {
                continue;
            };
            let mut ids = vec![format!("{signing} (signs)")];
            ids.extend(status.secret_ids.iter().skip(1).cloned());
            let line = format!("Secrets of {}: {}.", status.node, ids.join(", "));
            print_line(&escape_controls(&line))?;
        }
    }
    if statuses().any(|it| it.security == SecurityMode::Securing) {
        let open = statuses().filter(|it| it.security != SecurityMode::Secured);
        let names: Vec<_> = open.map(|it| escape_controls(&it.node)).collect();
        let verb = if names.len() == 1 { "admits" } else { "admit" };
        let names = names.join(", ");
        print_line(&format!(
            "Not secured yet: {names} still {verb} everybody (-securing)."
        ))?;
    }
    Ok(())
}

/// Prints the newest scheduled backup, if any member makes backups.
fn print_backups(view: &ClusterStatus) -> Result<(), ToolError> {
    let statuses = view.members.iter().filter_map(|it| it.status.as_ref());
    let backups: Vec<_> = statuses
        .filter_map(|it| Some((&it.node, it.backup.as_ref()?)))
        .collect();
    let ages = backups
        .iter()
        .filter_map(|(node, it)| Some((it.age_ms?, node)));
    print_line(&escape_controls(&match ages.min() {
        Some((age, node)) => format!("Last backup: {} ago, by {node}.", rough_duration(age)),
        None if backups.is_empty() => return Ok(()),
        None => "Last backup: none was made or found yet.".to_owned(),
    }))
}
