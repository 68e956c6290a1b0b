//! The switch to data format 4: on slow disks, and under load while the leader is killed.

use std::path::Path;
use std::time::Duration;

use conclave_tests::api::leases::{
    HOUR_MS, assert_format, attach, grant, grant_eventually, grant_request, lease, stored_format,
};
use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::faults::native::has_compiler;
use conclave_tests::faults::stalled_disk::StalledDisk;
use conclave_tests::report::skipped;
use conclave_tests::{Cluster, Writers, wait_closely_for};
use serde_json::json;

use super::rolling::{CLIENTS, settle};

/// Grants a lease, and kills the leader as soon as it begins to store the switch. Depending on the
/// moment, the entry is lost or a successor commits it.
pub(crate) async fn switch_and_kill_the_leader(cluster: &mut Cluster, writers: &Writers) {
    let leader = cluster.leader().await;
    let survivor = (leader + 1) % 3;
    let mut client = cluster[survivor].client();
    let first = tokio::spawn(async move { client.send(&grant_request(HOUR_MS)).await });
    wait_closely_for("the leader switches", RECOVERED_WITHIN, async || {
        let format = stored_format(&cluster[leader]);
        (format == 4).then_some(()).ok_or(format.to_string())
    })
    .await;
    cluster[leader].kill();
    let first = first.await.expect("no panic").expect("an answer");
    assert!(matches!(first.status, 201 | 503 | 504), "{first:?}");
    cluster[leader].start().await;
    settle(cluster, writers).await;
    let id = grant_eventually(&cluster[survivor], HOUR_MS).await;
    attach(&cluster[leader], &id, &["/leased"]).await;
    for node in cluster.nodes() {
        assert_eq!(lease(node, &id).await["keys"], json!(["/leased"]));
        assert_format(node, 4).await;
        if first.status == 201 {
            lease(node, first.json()["id"].as_str().expect("an id")).await;
        }
    }
}

/// Stops the load, and returns the number of acknowledged writes, all of which every node has.
pub(crate) async fn assert_nothing_lost(cluster: &Cluster, writers: Writers) -> usize {
    let log = writers.stop().await;
    cluster.assert_converged().await;
    for node in cluster.nodes() {
        log.assert_kept(node, "stale").await;
    }
    log.acknowledged()
}

/// Prepares three nodes for data format 3. Earlier versions ignore the variable.
pub(crate) async fn in_format_3(binary: Option<&Path>) -> Cluster {
    let mut cluster = Cluster::builder().binary(binary).prepare().await;
    for node in cluster.nodes_mut() {
        node.set_env(&[("CONCLAVE_INITIAL_FORMAT", "3")]);
    }
    cluster
}

#[tokio::test]
async fn the_switch_causes_no_election_on_slow_disks() {
    if !has_compiler() {
        return skipped("a disk that is slow needs a C compiler");
    }
    let mut cluster = in_format_3(None).await;
    let disks = StalledDisk::of_all(&mut cluster);
    cluster.form().await;
    let leader = &cluster[cluster.leader().await];
    assert_format(leader, 3).await;
    disks
        .iter()
        .for_each(|disk| disk.slow_down(Duration::from_secs(1)));
    leader.put("/api/keys/a", "1").await.expect_status(201);
    let term = leader.status_number("term").await;
    grant(leader, HOUR_MS).await;
    for node in cluster.nodes() {
        assert_format(node, 4).await;
        assert_eq!(node.status_number("term").await, term);
    }
}

#[tokio::test]
async fn the_switch_survives_a_leader_kill() {
    let mut cluster = in_format_3(None).await;
    cluster.form().await;
    let writers = Writers::start(&cluster.addresses(), CLIENTS);
    settle(&cluster, &writers).await;
    assert_format(&cluster[0], 3).await;
    switch_and_kill_the_leader(&mut cluster, &writers).await;
    assert_nothing_lost(&cluster, writers).await;
}
