//! Keeps a restored or recovered node from serving beside another cluster of its `-cluster` or
//! `-join` list. That happens when a backup is restored on every node.
//!
//! The node starts suspended, and asks the listed nodes only once they can see it as a leader. So of
//! two nodes that start together, at least one finds the other.

use std::time::Duration;

use futures::future::join_all;

use super::wrong_cluster::named;
use crate::app::locate::{NodeLocation, who_is_at};
use crate::app::parts::{NodeParts, members_named};
use crate::config::{Config, HostPort};
use crate::gateway::Gateway;
use crate::node::Node;
use crate::runtime::{self, Task};
use crate::storage::{Formation, Identity};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const START_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Checks in a row without another leader that end a suspension. One lost answer or an election in
/// the other cluster must not end it.
const CHECKS_TO_RESUME: u32 = 3;

/// Returns true for the identity that `restore` or `recover` creates, in any version. Every other
/// node that founds a cluster alone has the id 1.
pub(super) fn is_restored(identity: &Identity) -> bool {
    identity.formation == Formation::Formed && identity.founding.is_none() && identity.id > 1
}

/// Suspends the node whenever a listed cluster has a leader, until a second member joins.
pub(super) fn guard(parts: &NodeParts<'_>, node: &Node) -> Task {
    let (config, gateway, node) = (parts.config.clone(), parts.gateway.clone(), node.clone());
    let checking = "it was restored, and is checking the nodes of -cluster or -join";
    node.set_suspension(Some(checking.to_owned()));
    runtime::spawn(async move {
        // A node that cannot lead stays suspended, and still gives a `stale` backup.
        while gateway.waiting(gateway.status().ok().as_ref()).is_some() && is_alone(&node) {
            runtime::sleep(START_POLL_INTERVAL).await;
        }
        keep_checking(&config, &gateway, &node).await;
        node.set_suspension(None);
        gateway.follow_suspension();
    })
}

fn is_alone(node: &Node) -> bool {
    node.status().members.len() <= 1
}

async fn keep_checking(config: &Config, gateway: &Gateway, node: &Node) {
    let (listed, own) = (members_named(config), node.status().cluster_id);
    let mut checks_left: u32 = 0;
    while is_alone(node) {
        let asked = listed.iter().map(|it| led_by_other(it, config, &own));
        match join_all(asked).await.into_iter().flatten().next() {
            Some(other) if is_alone(node) => {
                let reason = explain(&other);
                if checks_left == 0 {
                    tracing::error!("this node serves no keys or locks: {reason}");
                }
                checks_left = CHECKS_TO_RESUME;
                node.set_suspension(Some(reason));
            }
            _ if checks_left > 1 => checks_left -= 1,
            _ => {
                if std::mem::take(&mut checks_left) > 0 {
                    tracing::info!("this node serves keys and locks again");
                }
                node.set_suspension(None);
            }
        }
        gateway.follow_suspension();
        runtime::sleep(CHECK_INTERVAL).await;
    }
}

/// Returns the node at an address, if it belongs to a cluster other than `own` that has a leader.
async fn led_by_other(address: &HostPort, config: &Config, own: &str) -> Option<NodeLocation> {
    let mut other = who_is_at(address, config).await?;
    if other.is_from_raft_port {
        other = who_is_at(&other.http.parse().ok()?, config).await?;
    }
    let has_leader = !other.is_from_raft_port && other.waiting_for.is_none();
    (has_leader && other.cluster_id.as_deref()? != own).then_some(other)
}

fn explain(other: &NodeLocation) -> String {
    format!(
        "it was restored or recovered, and {}, which has a leader. Restore on one node only. To \
         use this node's data, stop the nodes of the other cluster, and let them join with new \
         data directories. To run two clusters, start this node without their addresses",
        named(other)
    )
}
