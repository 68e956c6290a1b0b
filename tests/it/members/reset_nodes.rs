//! After `conclave reset` a node joins a cluster, and never founds one.

use std::time::Duration;

use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::tools::{run, text};
use conclave_tests::wait::observe_for;
use conclave_tests::{Cluster, TestNode, wait_for};

/// Longer than three empty nodes take to form a cluster.
const OBSERVED: Duration = Duration::from_secs(4);

pub(super) async fn reset(node: &TestNode) {
    let args = ["reset", "--data-dir", &text(&node.data_dir())];
    run(&node.working_dir(), &args, 0).await;
}

fn set_flags(node: &mut TestNode, flags: &[&str]) {
    node.set_args(node.usual_args());
    node.add_args(flags.iter().copied());
}

#[tokio::test]
async fn a_reset_node_only_joins_and_brings_its_multi_master_keys() {
    let mut cluster = Cluster::builder().prepare().await;
    cluster[0].start().await;
    let first = cluster[0].http_address();
    let list = cluster.addresses_of(&[0, 1, 2]).join(",");
    for (index, flags) in [(1, ["-join", &first]), (2, ["-cluster", &list])] {
        let node = &mut cluster[index];
        let key = format!("/api/multi/keys/of-{index}");
        node.start().await;
        node.put("/api/keys/old", "1").await.expect_status(201);
        node.put(&key, "1").await.expect_status(201);
        node.stop().await;
        reset(node).await;

        node.assert_start_fails(&["was reset"]).await;
        set_flags(node, &["-cluster", &node.http_address()]);
        node.assert_start_fails(&["was reset"]).await;
        set_flags(node, &flags);
        node.start().await;
        node.get("/api/keys/old").await.expect_status(404);
        wait_for("the key on another node", RECOVERED_WITHIN, async || {
            let read = cluster[0].get(&key).await;
            (read.status == 200).then_some(()).ok_or(read.text())
        })
        .await;
    }
    cluster.wait_voters(3).await;

    // A member needs no flags.
    cluster[1].stop().await;
    set_flags(&mut cluster[1], &[]);
    cluster[1].start().await;
    cluster.assert_converged().await;
}

#[tokio::test]
async fn three_reset_nodes_with_one_list_found_no_cluster() {
    let mut cluster = Cluster::builder().prepare().await;
    let list = cluster.addresses_of(&[0, 1, 2]).join(",");
    for node in cluster.nodes_mut() {
        node.add_args(["-cluster", &list]);
        node.spawn();
    }
    cluster.wait_formed(&[0, 1, 2], RECOVERED_WITHIN).await;
    for node in cluster.nodes_mut() {
        node.kill();
        reset(node).await;
    }
    cluster.nodes_mut().iter_mut().for_each(TestNode::spawn);
    for node in cluster.nodes() {
        node.wait_says(&[]).await;
    }
    observe_for(OBSERVED, async || {
        for node in cluster.nodes() {
            node.get("/readyz").await.expect_status(503);
            assert!(!node.data_dir().join("node.json").exists());
        }
    })
    .await;

    // The others are still looking for a cluster.
    cluster.wipe(0, &[]);
    cluster[0].start().await;
    cluster.wait_formed(&[0, 1, 2], RECOVERED_WITHIN).await;
    cluster.assert_converged().await;
}
