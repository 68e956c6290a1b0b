//! The cluster accepts writes again after nodes restart at new, unannounced addresses.

use std::time::Duration;

use conclave_tests::cluster::{Ports, TestNode};
use conclave_tests::faults::go_on::wait_written;
use conclave_tests::{Cluster, wait_for};

/// Timeout for writes to resume after the nodes restart at their new addresses.
const GO_ON_WITHIN: Duration = Duration::from_secs(25);
/// Timeout for the new addresses to appear in the member list.
const LISTED_WITHIN: Duration = Duration::from_secs(30);

/// Stops some of three nodes, starts them with the ports that `moved` gives them, and writes.
pub(crate) async fn go_on_after_moving(moved: impl FnOnce(&[Ports]) -> Vec<(usize, Ports)>) {
    let mut cluster = Cluster::start().await;
    let kept = cluster[0].put("/api/keys/kept", "1").await;
    kept.expect_status(201);
    let before: Vec<_> = cluster.nodes().iter().map(TestNode::ports).collect();
    let moved = moved(&before);
    for (node, _) in &moved {
        cluster[*node].stop().await;
    }
    for (node, ports) in &moved {
        cluster[*node].move_to(*ports);
    }
    let all = cluster.addresses_of(&[0, 1, 2]).join(",");
    for (node, _) in &moved {
        cluster[*node].add_args(["-cluster", &all]);
        cluster[*node].spawn();
    }
    for node in cluster.nodes() {
        wait_written(node, GO_ON_WITHIN).await;
    }
    let read = cluster[2].get("/api/keys/kept").await;
    assert_eq!(read.expect_status(200).text(), "1");
    wait_for("the new addresses", LISTED_WITHIN, async || {
        let status = cluster[0].try_status().await?;
        let members = status["members"].as_array().map_or(&[][..], Vec::as_slice);
        let is_listed = |node: &TestNode| {
            let address = node.http_address();
            members.iter().any(|member| member["http"] == *address)
        };
        match cluster.nodes().iter().all(is_listed) {
            true => Ok(()),
            false => Err(status["members"].to_string()),
        }
    })
    .await;
    cluster.assert_converged().await;
}

#[tokio::test]
async fn two_nodes_swap_their_addresses() {
    go_on_after_moving(|before| vec![(1, before[2]), (2, before[1])]).await;
}

#[tokio::test]
async fn all_nodes_move() {
    go_on_after_moving(|_| (0..3).map(|node| (node, Ports::reserve())).collect()).await;
}
