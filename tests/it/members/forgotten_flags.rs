//! Nodes whose first start lacked `-join`, so that each formed a cluster alone; and nodes that
//! start before their machine has a network.

use std::time::Duration;

use conclave_tests::cluster::node::READY_WITHIN;
use conclave_tests::faults::bridge::Bridge;
use conclave_tests::faults::far_host;
use conclave_tests::report::skipped;
use conclave_tests::{Cluster, TestNode, wait_for};

/// Timeout for a node to exit.
const REFUSED_WITHIN: Duration = Duration::from_secs(15);

/// Starts two nodes, each of which forms a cluster alone.
async fn two_clusters() -> Cluster {
    let mut cluster = Cluster::builder().nodes(2).prepare().await;
    for node in cluster.nodes_mut() {
        node.start().await;
    }
    cluster
}

async fn says(node: &TestNode, word: &str) {
    wait_for(word, READY_WITHIN, async || {
        let said = node.stderr();
        said.contains(word).then_some(()).ok_or(said)
    })
    .await;
}

#[tokio::test]
async fn an_empty_cluster_of_one_is_not_started_beside_the_one_that_the_flag_names() {
    for flag in ["-join", "-cluster"] {
        let mut cluster = two_clusters().await;
        cluster[1].stop().await;
        let named = cluster[0].http_address();
        cluster[1].add_args([flag, &named]);
        cluster[1].spawn();
        let status = cluster[1].wait_exit(REFUSED_WITHIN).await;
        let said = cluster[1].stderr();
        assert_eq!(status.code(), Some(1), "{said}");
        for word in ["another cluster", "conclave reset"] {
            assert!(said.contains(word), "{said}");
        }
    }
}

#[tokio::test]
async fn a_cluster_of_one_with_keys_continues_and_warns() {
    let mut cluster = two_clusters().await;
    cluster[1].put("/api/keys/a", "1").await.expect_status(201);
    cluster[1].stop().await;
    let named = cluster[0].http_address();
    cluster[1].add_args(["-join", &named]);
    cluster[1].start().await;
    says(&cluster[1], "This node stays in its own cluster").await;
    let read = cluster[1].get("/api/keys/a").await;
    assert_eq!(read.expect_status(200).text(), "1");
}

#[tokio::test]
async fn a_node_waits_for_the_network_of_its_machine() {
    if let Some(what) = far_host::missing() {
        return skipped(&format!("a machine without a network needs {what}"));
    }
    let bridge = Bridge::create(1);
    let host = &bridge.hosts()[0];
    let mut cluster = Cluster::builder().nodes(1).prepare().await;
    cluster[0].live_on(host);
    host.set_online(false);
    cluster[0].spawn();
    says(&cluster[0], "for the network").await;
    cluster[0].terminate();
    let status = cluster[0].wait_exit(REFUSED_WITHIN).await;
    assert_eq!(status.code(), Some(0), "{}", cluster[0].log_tail());
    cluster[0].spawn();
    says(&cluster[0], "for the network").await;
    host.set_online(true);
    cluster[0].wait_ready().await;
}
