//! A first node that has lost its directory, or runs on an early copy, does not serve beside its cluster.

use std::time::Duration;

use conclave_tests::cluster::node::READY_WITHIN;
use conclave_tests::http::{Response, assert_problem};
use conclave_tests::wait::{observe_for, wait_closely_for};
use conclave_tests::{Cluster, Request, TestNode};

use super::member_list::make_leader;
use super::restored_twice::assert_serves_nothing;

/// Starts a node, and returns its answer to a write that is sent as soon as the port is open.
async fn first_write(node: &mut TestNode) -> Response {
    node.spawn();
    let write = Request::put("/api/keys/first", "1");
    wait_closely_for("an open port", READY_WITHIN, async || {
        let answer = node.client().send(&write).await;
        answer.map_err(|failure| failure.to_string())
    })
    .await
}

#[tokio::test]
async fn the_first_request_to_a_founder_waits_and_succeeds() {
    let mut cluster = Cluster::builder().nodes(1).prepare().await;
    first_write(&mut cluster[0]).await.expect_status(201);
}

#[tokio::test]
async fn a_founder_of_another_name_takes_no_write_at_the_address_of_a_killed_leader() {
    let mut cluster = Cluster::start().await;
    make_leader(&cluster, 0).await;
    let mut plain = TestNode::new("plain", cluster.folder(), cluster[0].ports());
    cluster[0].kill();
    let refused = first_write(&mut plain).await;
    assert_problem(&refused, 503, "starting");
    let step = "conclave members remove node0";
    assert!(refused.text().contains(step), "{refused:?}");

    // The directory is not empty at the next start.
    plain.wait_logs(&["serves no keys or locks"]).await;
    plain.stop().await;
    plain.spawn();
    wait_closely_for("a status", READY_WITHIN, async || plain.try_status().await).await;
    observe_for(Duration::from_secs(4), async || {
        assert_serves_nothing(&plain).await;
    })
    .await;

    let removed = cluster[1].delete("/api/cluster/members/node0").await;
    removed.expect_status(200);
    plain.wait_ready().await;
    plain.get("/api/keys/first").await.expect_status(404);
}

#[tokio::test]
async fn a_founder_with_earlier_data_serves_at_the_address_of_another_clusters_member() {
    let mut cluster = Cluster::builder().prepare().await;
    let mut earlier = TestNode::new("earlier", cluster.folder(), cluster[0].ports());
    earlier.start().await;
    earlier.stop().await;
    cluster.form().await;
    cluster[0].stop().await;
    earlier.start().await;
    earlier.wait_logs(&["refused the node"]).await;
    observe_for(Duration::from_secs(2), async || {
        earlier.get("/readyz").await.expect_status(200);
    })
    .await;
}

#[tokio::test]
async fn an_empty_first_node_is_suspended_until_its_cluster_drops_the_claim() {
    let mut cluster = Cluster::start().await;
    cluster[0].stop().await;
    cluster.wipe(0, &[]);
    cluster[0].spawn();
    cluster[0]
        .wait_logs(&["serves no keys or locks", "name and address", "-join"])
        .await;
    assert_serves_nothing(&cluster[0]).await;

    cluster[1]
        .delete("/api/cluster/members/node0")
        .await
        .expect_status(200);
    cluster[0].wait_ready().await;
}

#[tokio::test]
async fn a_first_node_from_before_the_joins_expels_nobody_and_heals() {
    let mut cluster = Cluster::builder().prepare().await;
    let copy = cluster.folder().join("copy");
    cluster[0].start().await;
    assert_eq!(cluster[0].status_number("term").await, 1, "one election");
    cluster[0].stop().await;
    cluster[0].save_directory(&copy).await;
    cluster.form().await;
    cluster[0].put("/api/keys/a", "1").await.expect_status(201);
    cluster.assert_converged().await;
    for node in cluster.nodes_mut() {
        node.kill();
    }
    cluster[0].revert_to(&copy);

    cluster[0].start().await;
    cluster[1].spawn();
    cluster[0].wait_says(&["waiting to heal"]).await;
    cluster[2].spawn();
    cluster[0].wait_ready().await;
    cluster.wait_voters(3).await;
    cluster.assert_converged_after_damage(Some(0)).await;
    assert_eq!(cluster[0].get("/api/keys/a").await.text(), "1");
}
