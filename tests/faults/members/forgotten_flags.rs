//! Nodes whose first start lacked `-join`, so that each formed a cluster alone; nodes without
//! `-raddr`; and nodes that start before their machine has a network.

use std::time::Duration;

use conclave_tests::cluster::node::READY_WITHIN;
use conclave_tests::faults::bridge::Bridge;
use conclave_tests::faults::far_host;
use conclave_tests::report::skipped;
use conclave_tests::{Cluster, Ports, TestNode, wait_for};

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

#[tokio::test]
async fn a_forgotten_raddr_is_named_by_both_sides_of_a_formation_and_by_a_refused_join() {
    if let Some(what) = far_host::missing() {
        return skipped(&format!("several machines need {what}"));
    }
    let bridge = Bridge::create(2);
    let mut cluster = Cluster::builder().nodes(2).prepare().await;
    for (node, host) in cluster.nodes_mut().iter_mut().zip(bridge.hosts()) {
        node.live_on(host);
    }
    let (first, second) = (cluster[0].http_address(), cluster[1].http_address());
    let list = format!("{first},{second}");
    cluster[0].set_args(["-id", "forgetful", "-haddr", &first, "-cluster", &list]);
    cluster[1].add_args(["-cluster", &list]);
    cluster[0].spawn();
    cluster[1].spawn();
    let own = ["WARN", "this node has", "localhost:12000", "-raddr"];
    cluster[0].wait_logs(&own).await;
    let other = ["WARN", "`forgetful` has", "localhost:12000", "-raddr"];
    cluster[1].wait_logs(&other).await;

    // Without -id and -raddr, both nodes have the same name, and the join is refused at once.
    let mut twins = Vec::new();
    for (index, host) in bridge.hosts().iter().enumerate() {
        cluster[index].kill();
        let name = format!("twin{index}");
        let mut twin = TestNode::new(&name, cluster.folder(), Ports::reserve());
        twin.live_on(host);
        twin.set_args(["-haddr".to_owned(), twin.http_address()]);
        twins.push(twin);
    }
    twins[0].start().await;
    let target = twins[0].http_address();
    twins[1].add_args(["-join", &target]);
    twins[1].assert_start_fails(&["refused the join"]).await;
    twins[1].wait_logs(&own).await;
}

#[tokio::test]
async fn a_failed_join_on_one_machine_does_not_blame_raddr() {
    let mut cluster = Cluster::builder().nodes(1).prepare().await;
    let nobody = format!("localhost:{}", Ports::reserve().http);
    cluster[0].add_args(["-join", &nobody, "-join-timeout", "1s"]);
    cluster[0].assert_start_fails(&["could not join"]).await;
    let log = cluster[0].stderr();
    assert!(!log.contains("-raddr"), "{log}");
}
