//! Names a forgotten `-raddr` in the log: a Raft address on loopback, in a cluster that also has
//! other addresses.
//!
//! This is only a warning, and only for a node that waits or fails. Such a cluster works if its
//! nodes share a machine or are connected by tunnels.

use std::collections::BTreeSet;
use std::time::Duration;

use conclave_base::runtime;
use conclave_shared::MemberAddress;
use futures::future::{join, join_all};

use super::parts::NodeParts;
use super::peer_status::{self, who_is_at};
use crate::config::{Config, HostPort};
use crate::discovery::Discovery;

/// Delay before each check, so that an ordinary start needs none.
const CHECK_DELAY: Duration = Duration::from_secs(3);
/// Longest wait for a node's answer or a name's addresses. It delays the end of a failed join.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The addresses that take part in a join, a formation or a cluster.
#[derive(Debug, Default)]
struct InvolvedAddresses {
    /// The addresses through which this node found the other nodes.
    listed: Vec<HostPort>,
    /// The nodes' names, each with its Raft address.
    nodes: Vec<(String, HostPort)>,
}

/// Runs a join or a formation with the `listed` nodes, and warns if it waits or fails.
pub(crate) async fn watch<T, E>(
    parts: &NodeParts<'_>,
    listed: &[HostPort],
    mut attempt: impl Future<Output = Result<T, E>> + Unpin,
) -> Result<T, E> {
    let mut logged = BTreeSet::new();
    let result = loop {
        let waiting = async {
            runtime::sleep(CHECK_DELAY).await;
            Box::pin(warnings_of_listed(parts, listed)).await
        };
        let warnings = tokio::select! {
            result = &mut attempt => break result,
            warnings = waiting => warnings,
        };
        log(warnings.difference(&logged));
        logged = warnings;
    };
    if result.is_err() && logged.is_empty() {
        let warnings = Box::pin(warnings_of_listed(parts, listed)).await;
        log(warnings.iter());
    }
    result
}

/// Warns of the members of a cluster that has no leader.
pub(crate) async fn check_members(config: &Config, members: &[MemberAddress]) {
    let mut involved = InvolvedAddresses::default();
    for member in members {
        involved.add(&member.node, &member.raft);
    }
    let warnings = involved.warnings(config).await;
    log(warnings.iter());
}

fn log<'a>(warnings: impl Iterator<Item = &'a String>) {
    for warning in warnings {
        tracing::warn!("{warning}");
    }
}

async fn warnings_of_listed(parts: &NodeParts<'_>, listed: &[HostPort]) -> BTreeSet<String> {
    let config = parts.config;
    let mut involved = InvolvedAddresses {
        listed: listed.to_vec(),
        nodes: Vec::new(),
    };
    for advert in parts.discovery.into_iter().flat_map(Discovery::found) {
        involved.add(&advert.id, &advert.raddr);
        involved.listed.extend(advert.haddr.parse::<HostPort>());
    }
    let answers = join_all(listed.iter().map(|address| nodes_at(address, config))).await;
    for (name, raft) in answers.into_iter().flatten() {
        involved.add(&name, &raft);
    }
    involved.warnings(config).await
}

/// Returns the names and Raft addresses of the node at `address` and of its cluster's members. A
/// member forwards a join to the leader, so the leader's address matters too.
async fn nodes_at(address: &HostPort, config: &Config) -> Vec<(String, String)> {
    let here = runtime::timeout(RESPONSE_TIMEOUT, who_is_at(config, address));
    let (here, status) = join(
        here,
        peer_status::at_http(config, address, RESPONSE_TIMEOUT),
    )
    .await;
    let mut nodes = Vec::new();
    if let Ok(Some(here)) = here {
        nodes.push((here.node, here.raft));
    }
    if let Ok(status) = status {
        nodes.extend(status.members.into_iter().map(|it| (it.node, it.raft)));
    }
    nodes
}

impl InvolvedAddresses {
    fn add(&mut self, name: &str, raft: &str) {
        if let Ok(raft) = raft.parse() {
            self.nodes.push((name.to_owned(), raft));
        }
    }

    async fn warnings(&self, config: &Config) -> BTreeSet<String> {
        let mut warnings = BTreeSet::from_iter(own_warning(config).await);
        for (name, raft) in &self.nodes {
            let is_own = *name == config.name && *raft == config.raft;
            if raft.is_loopback() && !is_own {
                warnings.insert(format!(
                    "`{name}` has the Raft address {raft}, which other machines cannot reach. \
                     Unless the nodes share a machine or a tunnel, restart that node with -raddr \
                     and an address that they can reach"
                ));
            }
        }
        if !warnings.is_empty() && self.are_all_local(config).await {
            warnings.clear();
        }
        warnings
    }

    async fn are_all_local(&self, config: &Config) -> bool {
        for address in &self.listed {
            if !is_local(address).await {
                return false;
            }
        }
        for (_, raft) in &self.nodes {
            if !is_local(raft).await {
                return false;
            }
        }
        is_local(&config.raft).await
    }
}

/// Returns a warning if other machines cannot reach this node's Raft port.
async fn own_warning(config: &Config) -> Option<String> {
    let raft = &config.raft;
    if raft.is_loopback() {
        return Some(format!(
            "this node has the Raft address {raft}, which other machines cannot reach. Unless the \
             nodes share a machine or a tunnel, set -raddr to an address that they can reach"
        ));
    }
    // Debian gives a machine's own name a loopback address, but only on that machine.
    if is_local(raft).await && is_local(&config.raft_listen).await {
        return Some(format!(
            "-raddr {raft} resolves to a loopback address here, so other machines cannot connect. \
             Add -rlisten 0.0.0.0:{}",
            raft.port
        ));
    }
    None
}

/// Returns true if the address resolves only to loopback addresses.
async fn is_local(address: &HostPort) -> bool {
    if address.is_loopback() {
        return true;
    }
    match runtime::timeout(RESPONSE_TIMEOUT, address.resolve()).await {
        Ok(Ok(found)) => found.iter().all(|it| it.ip().is_loopback()),
        Ok(Err(_)) | Err(_) => false,
    }
}
