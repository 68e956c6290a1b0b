//! Detects that `-join` or `-cluster` points to a different cluster. Usually an earlier start
//! without the flag made this node a one-node cluster.

use std::time::Duration;

use anyhow::bail;
use conclave_base::runtime::{self, clock};
use conclave_core::node::Node;
use conclave_core::storage::reset_advice;
use conclave_shared::api::cluster::NodeInfo;
use futures::future::join_all;

use crate::config::Config;
use crate::identity::parts::members_named;
use crate::identity::peer_status::who_is_at;
use crate::running::RunningNode;

/// Timeout for each check that delays serving clients.
const CHECK_TIMEOUT: Duration = Duration::from_secs(3);
/// Polling intervals: for this node's state, and for the other nodes.
const STATE_POLL_INTERVAL: Duration = Duration::from_millis(50);
const PEER_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of polling rounds without a response.
const MAX_POLL_ROUNDS: usize = 60;

/// Refuses to start an empty one-node cluster if the flags point to another cluster. Runs before
/// clients are served.
///
/// # Errors
///
/// The flags point to another cluster. The error message explains how to join it.
pub(crate) async fn refuse(config: &Config, started: &RunningNode) -> anyhow::Result<()> {
    let node = &started.node;
    if members_named(config).is_empty() || started.wait_for_membership().await.len() > 1 {
        return Ok(());
    }
    let members = runtime::timeout(CHECK_TIMEOUT, members(config)).await;
    let own = node.status().cluster_id;
    let Some(other) = foreign(members.unwrap_or_default(), &own) else {
        return Ok(());
    };
    let until = clock::now() + CHECK_TIMEOUT;
    let mut status = node.status();
    // The key and lock counts are only reliable on a leader that has applied its whole log.
    while status.known_leader() != Some(node.name()) || status.applied_index < status.last_log_index
    {
        if clock::now() >= until {
            return Ok(());
        }
        runtime::sleep(STATE_POLL_INTERVAL).await;
        status = node.status();
    }
    if status.keys > 0 || status.locks > 0 {
        return Ok(());
    }
    let directory = config.data_dir.clone().unwrap_or_default();
    bail!(
        "{}. An earlier start without that flag made this node a one-node cluster, which has no \
         keys: {}, and start it again",
        named(&other),
        reset_advice(&directory)
    )
}

/// Warns once when the flags point to a node of another cluster.
pub(crate) async fn warn(config: Config, node: Node) {
    if members_named(&config).is_empty() {
        return;
    }
    for _ in 0..MAX_POLL_ROUNDS {
        let members = members(&config).await;
        if members.is_empty() {
            runtime::sleep(PEER_POLL_INTERVAL).await;
            continue;
        }
        let own = node.status().cluster_id;
        if let Some(other) = foreign(members, &own) {
            tracing::warn!(
                "{}. This node stays in its own cluster, {own}; to join the other cluster, {}",
                named(&other),
                reset_advice(config.data_dir.as_deref().unwrap_or("DIR".as_ref()))
            );
        }
        return;
    }
}

fn named(other: &NodeInfo) -> String {
    let cluster = other.cluster_id.as_deref().unwrap_or_default();
    format!(
        "-join or -cluster names `{}` at {}, a member of another cluster, {cluster}",
        other.node, other.raft
    )
}

/// Queries the nodes listed in `-join` or `-cluster`, and returns those that belong to any cluster.
async fn members(config: &Config) -> Vec<NodeInfo> {
    let named = members_named(config);
    let asked = named.iter().map(|address| who_is_at(config, address));
    let mut found: Vec<_> = join_all(asked).await.into_iter().flatten().collect();
    found.retain(|here| here.cluster_id.is_some());
    found
}

fn foreign(members: Vec<NodeInfo>, own: &str) -> Option<NodeInfo> {
    let mut members = members.into_iter();
    members.find(|here| here.cluster_id.as_deref() != Some(own))
}
