//! High-latency links, which delay every message and every new connection.

use std::time::Duration;

use conclave_tests::Cluster;
use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::faults::go_on::wait_written;

/// Forms a cluster with the given round-trip time and writes through each node.
pub(crate) async fn form_and_write(round_trip: Duration, flags: &[&str]) {
    let mut cluster = Cluster::builder().args(flags).links().prepare().await;
    let links = cluster.links();
    let nodes = cluster.nodes().len();
    for from in 0..nodes {
        for to in (0..nodes).filter(|to| *to != from) {
            links.delay(from, to, round_trip / 2);
        }
    }
    cluster.form().await;
    for _ in 0..3 {
        for node in cluster.nodes() {
            wait_written(node, RECOVERED_WITHIN).await;
        }
    }
    let leader = cluster.leader().await;
    let term = cluster[leader].status_number("term").await;
    for n in 0..10 {
        let key = format!("/api/keys/far/{n}");
        cluster[n % nodes]
            .put(&key, "value")
            .await
            .expect_status(201);
    }
    let now = cluster[leader].status_number("term").await;
    assert_eq!(now, term, "the latency caused an election");
    cluster.assert_converged().await;
}

#[tokio::test]
async fn nodes_250_ms_apart_form_a_cluster_that_was_told_so_and_write() {
    form_and_write(Duration::from_millis(250), &["-round-trip", "250ms"]).await;
}

#[tokio::test]
async fn a_leader_is_removed_although_its_successor_waits_over_a_second_for_answers() {
    let cluster = Cluster::builder()
        .args(&["-round-trip", "1s"])
        .links()
        .start()
        .await;
    let leader = &cluster[cluster.leader().await];
    let followers = cluster.followers().await;
    for (from, to) in [(0, 1), (1, 0)] {
        cluster
            .links()
            .delay(followers[from], followers[to], Duration::from_millis(500));
    }
    let path = format!("/api/cluster/members/{}", leader.name());
    leader.delete(&path).await.expect_status(200);
}
