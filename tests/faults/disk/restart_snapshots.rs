//! Snapshots before a clean stop and after a quiet time, which shorten the next start.

use std::time::Duration;

use conclave_tests::{Cluster, TestNode, wait_for};
use serde_json::{Map, Value};

/// Sets `thousands` of keys with few entries, and returns the last log index.
pub(super) async fn fill(node: &TestNode, thousands: usize, value_bytes: usize) -> u64 {
    for part in 0..10 * thousands {
        let pair = |key| {
            (
                format!("filled/{part}/{key}"),
                "x".repeat(value_bytes).into(),
            )
        };
        let body = Value::from(Map::from_iter((0..100).map(pair)));
        node.post("/key", &body.to_string())
            .await
            .expect_status(200);
    }
    node.status_number("applied_index").await
}

/// Returns the index of the snapshot after a clean restart.
pub(super) async fn restart(node: &mut TestNode) -> u64 {
    assert_eq!(node.stop().await.code(), Some(0), "{}", node.log_tail());
    node.start().await;
    node.status_number("snapshot_index").await
}

#[tokio::test]
async fn a_stop_takes_a_snapshot_only_if_that_halves_the_start_and_keeps_the_history() {
    let mut cluster = Cluster::single().await;
    let node = &mut cluster[0];
    let filled = fill(node, 10, 1_000).await;
    assert_eq!(restart(node).await, filled);
    fill(node, 1, 1_000).await;
    assert_eq!(restart(node).await, filled);

    // One small entry, whose changes are too large for a snapshot to hold.
    node.delete("/api/keys/filled/?recursive=true")
        .await
        .expect_status(200);
    assert!(restart(node).await > filled);
    let earlier = node
        .get(&format!("/api/keys/filled/9/9?revision={filled}"))
        .await;
    assert_eq!(earlier.expect_status(200).text().len(), 1_000);
    assert_eq!(node.status_number("oldest_revision").await, 1);
}

#[tokio::test]
async fn a_stop_takes_no_snapshot_below_an_explicit_minimum_or_without_room() {
    let mut cluster = Cluster::builder()
        .nodes(1)
        .args(&["-snapshot-log-bytes", "17MiB"])
        .start()
        .await;
    let (usual, node) = (cluster[0].usual_args(), &mut cluster[0]);
    let filled = fill(node, 10, 1).await;
    node.set_args(usual.clone());
    node.add_args(["-disk-reserve-bytes", "1000000GiB"]);
    assert_eq!(restart(node).await, 0, "below the minimum");
    node.set_args(usual);
    assert_eq!(restart(node).await, 0, "without room");
    assert!(restart(node).await >= filled);
}

#[tokio::test]
async fn every_quiet_node_takes_a_snapshot_although_a_ttl_keeps_the_log_growing() {
    let cluster = Cluster::start().await;
    cluster[0]
        .put("/api/keys/a?ttl=1h", "1")
        .await
        .expect_status(201);
    let filled = fill(&cluster[0], 10, 1).await;
    for node in cluster.nodes() {
        wait_for("a snapshot", Duration::from_secs(30), async || {
            let index = node.status_number("snapshot_index").await;
            (index > filled).then_some(()).ok_or(index.to_string())
        })
        .await;
    }
}

/// A stopping node refuses renewals.
#[tokio::test]
async fn nothing_expires_during_the_snapshot_of_a_stop() {
    let Some((mut cluster, disks)) = super::slow_disks::start(Cluster::builder().nodes(1)).await
    else {
        return;
    };
    let node = &mut cluster[0];
    fill(node, 10, 1).await;
    node.put("/api/keys/a?ttl=3s", "1").await.expect_status(201);
    disks[0].slow_down(Duration::from_secs(1));
    assert_eq!(node.stop().await.code(), Some(0));
    disks[0].go_on();
    node.start().await;
    node.get("/api/keys/a").await.expect_status(200);
    assert!(node.status_number("snapshot_index").await > 0);
}
