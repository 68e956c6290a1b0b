//! Leases and the data format in the log, in snapshots, in backups and after a recovery.

use std::fs;

use conclave_tests::api::leases::{
    HOUR_MS, all_keys, assert_format, attach, grant, grant_eventually, lease, stored_format,
};
use conclave_tests::api::watch::put;
use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::tools::{run, text};
use conclave_tests::{Cluster, TestNode, wait_for};
use serde_json::json;

/// Makes a lease whose keys are partly in a snapshot and partly in the log after it, and a second
/// lease that is granted after the snapshot. Returns both lease ids.
async fn fill(cluster: &Cluster) -> [String; 2] {
    let node = &cluster[0];
    let early = grant_eventually(node, HOUR_MS).await;
    attach(node, &early, &["/early", "detached"]).await;
    for node in cluster.nodes() {
        lease(node, &early).await;
        let snapshot = node.post("/api/cluster/snapshot", "").await;
        snapshot.expect_status(200);
    }
    let late = grant(node, HOUR_MS).await;
    attach(node, &early, &["early"]).await;
    attach(node, &late, &["late"]).await;
    put(node, "detached", "2").await;
    [early, late]
}

async fn assert_kept(node: &TestNode, [early, late]: &[String; 2]) {
    assert_eq!(lease(node, early).await["keys"], json!(["/early", "early"]));
    assert_eq!(lease(node, late).await["keys"], json!(["late"]));
    assert_format(node, 6).await;
}

async fn assert_keys_end_with_their_leases(node: &TestNode, ids: &[String; 2]) {
    for id in ids {
        let renewed = node.post(&format!("/api/leases/{id}/renew"), "").await;
        assert_eq!(renewed.expect_status(200).json()["ttl_ms"], HOUR_MS);
        let revoked = node.delete(&format!("/api/leases/{id}")).await;
        revoked.expect_status(200);
    }
    assert_eq!(all_keys(node).await, ["detached"]);
}

#[tokio::test]
async fn leases_survive_a_restart_of_all_nodes_and_still_expire() {
    let mut cluster = Cluster::start().await;
    let ids = fill(&cluster).await;
    let short = grant(&cluster[0], 2_000).await;
    attach(&cluster[0], &short, &["short"]).await;
    cluster.restart_all().await;
    for node in cluster.nodes() {
        assert_kept(node, &ids).await;
    }
    wait_for("the short lease expires", RECOVERED_WITHIN, async || {
        let read = cluster[0].get("/api/keys/short").await;
        (read.status == 404).then_some(()).ok_or(read.text())
    })
    .await;
    assert_keys_end_with_their_leases(&cluster[1], &ids).await;
    cluster.assert_converged().await;
}

/// A recovered node has no log, so a new member can only get a snapshot.
#[tokio::test]
async fn leases_survive_a_recovery_and_reach_a_new_member_in_a_snapshot() {
    let mut cluster = Cluster::single().await;
    let ids = fill(&cluster).await;
    cluster[0].kill();
    let data = text(&cluster[0].data_dir());
    fs::rename(&data, cluster.folder().join("dead")).unwrap();
    let recover = ["recover", "--data-dir", "dead", "--out", &data];
    run(cluster.folder(), &recover, 0).await;
    assert_eq!(stored_format(&cluster[0]), 6);
    cluster[0].start().await;
    assert_kept(&cluster[0], &ids).await;

    let (new, address) = (cluster.add_node(), cluster[0].http_address());
    cluster[new].add_args(["-join", &address]);
    cluster[new].start().await;
    cluster.wait_voters(2).await;
    assert_kept(&cluster[new], &ids).await;
    let snapshots = fs::read_dir(cluster[new].data_dir().join("snapshots")).unwrap();
    assert_eq!(snapshots.count(), 1, "the member received no snapshot");
    assert_keys_end_with_their_leases(&cluster[new], &ids).await;
    cluster.assert_converged().await;
}

#[tokio::test]
async fn leases_survive_the_backup_of_a_running_and_of_a_stopped_node() {
    let mut cluster = Cluster::single().await;
    let ids = fill(&cluster).await;
    let (address, folder) = (cluster[0].http_address(), cluster.folder().to_owned());
    run(&folder, &["backup", "--from", &address, "--out", "live"], 0).await;
    let node = &mut cluster[0];
    node.kill();
    let (data, raft) = (text(&node.data_dir()), node.raft_address());
    fs::rename(&data, folder.join("dead")).unwrap();
    run(
        &folder,
        &["backup", "--data-dir", "dead", "--out", "cold"],
        0,
    )
    .await;
    let member = ["--id", "node0", "--haddr", &address, "--raddr", &raft];
    for backup in ["live", "cold"] {
        let args = [&["restore", "--in", backup, "--out", &data], &member[..]].concat();
        run(&folder, &args, 0).await;
        assert_eq!(stored_format(node), 6, "{args:?}");
        node.start().await;
        assert_kept(node, &ids).await;
        assert_keys_end_with_their_leases(node, &ids).await;
        node.kill();
        fs::remove_dir_all(&data).unwrap();
    }
}
