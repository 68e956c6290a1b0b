//! Machines are restored from snapshots of different times. A node with committed entries that the
//! cluster lacks heals, and what the cluster has acknowledged since the restore is kept.

use std::path::PathBuf;

use conclave_tests::api::locks;
use conclave_tests::tools::{run, text};
use conclave_tests::{Cluster, TestNode, settings};

use super::member_list::{ids, make_leader, wait_healed, wait_listed};

/// Writes between two snapshots.
const BATCH: usize = 10;
const LACKS: &str = "has writes which the cluster lacks";
/// Numbers of writes after the restore, which leave the cluster's log shorter and longer than the newest.
const SHORTER_LOG: usize = 1;
const LONGER_LOG: usize = 4 * BATCH;

/// Writes keys, and waits until every running node has applied them.
async fn put_keys(cluster: &Cluster, prefix: &str, count: usize) {
    let leader = &cluster[cluster.leader().await];
    for number in 0..count {
        let key = format!("/api/keys/{prefix}-{number}");
        leader.put(&key, "1").await.expect_status(201);
    }
    let applied = leader.status_number("applied_index").await;
    cluster.wait_applied(applied).await;
}

fn snapshot(cluster: &Cluster, index: usize) -> PathBuf {
    cluster.folder().join(format!("snapshot{index}"))
}

/// Checks that a node heals, and keeps its `keys` old keys where `recover` reads them.
async fn assert_heals_and_keeps(node: &mut TestNode, old_id: u64, keys: usize) {
    let status = wait_healed(node, old_id).await;
    let reason = status["healed"]["reason"].as_str().unwrap_or_default();
    assert!(reason.contains(LACKS), "{status}");
    node.wait_logs(&[LACKS]).await;
    let left = text(&node.data_dir().join("left-1"));
    let args = ["recover", "--dry-run", "--data-dir", &left];
    let read = run(&node.working_dir(), &args, 0).await;
    assert!(read.stdout.contains(&format!("keys {keys},")), "{read:?}");
}

/// Whether the newest machine reaches the others when it boots.
#[derive(Clone, Copy, PartialEq)]
enum BootNetwork {
    Connected,
    /// Its start finds no leader, so it meets the leader with a running Raft.
    CutOff,
}

/// Restores three machines, and boots the newest last. `leaders` lead in turn before its snapshot.
async fn restore_all(leaders: &[usize], writes_since: usize, network: BootNetwork) {
    let mut cluster = Cluster::builder().links().start().await;
    let mut ids = ids(&cluster).await;
    for (index, leaders) in [&[], &[], leaders].into_iter().enumerate() {
        for leader in leaders {
            make_leader(&cluster, *leader).await;
        }
        put_keys(&cluster, &format!("before{index}"), BATCH).await;
        let snapshot = snapshot(&cluster, index);
        cluster[index].save_directory(&snapshot).await;
    }
    for index in 0..3 {
        let snapshot = snapshot(&cluster, index);
        cluster[index].revert_to(&snapshot);
    }
    cluster[0].spawn();
    cluster[1].start().await;
    put_keys(&cluster, "after", writes_since).await;
    let claim = |owner| format!(r#"{{"owner": "{owner}", "ttl_ms": 300000}}"#);
    let granted = cluster[0].post("/api/locks/job", &claim("first")).await;
    granted.expect_status(200);

    if network == BootNetwork::CutOff {
        cluster.links().isolate(2);
    }
    cluster[2].spawn();
    if network == BootNetwork::CutOff {
        cluster[2].wait_logs(&["is up"]).await;
        cluster.links().heal();
    }
    assert_heals_and_keeps(&mut cluster[2], ids[2], 3 * BATCH).await;
    ids[2] = cluster[2].status_number("id").await;
    wait_listed(&cluster, &ids).await;
    make_leader(&cluster, 2).await;
    let node = &cluster[2];
    for number in 0..writes_since {
        let key = format!("/api/keys/after-{number}");
        node.get(&key).await.expect_status(200);
    }
    node.get("/api/keys/before2-0").await.expect_status(404);
    let refused = node.post("/api/locks/job", &claim("second")).await;
    refused.expect_status(423);
    assert_eq!(
        locks::page(node, "job").await.json()["holder"]["owner"],
        "first"
    );
    cluster.assert_converged_after_damage(Some(2)).await;
}

#[tokio::test]
async fn the_newest_snapshot_heals_if_it_has_the_term_of_the_others() {
    for writes_since in settings::by_tier(&[LONGER_LOG][..], &[LONGER_LOG, SHORTER_LOG]) {
        restore_all(&[], *writes_since, BootNetwork::Connected).await;
    }
}

#[tokio::test]
async fn the_newest_snapshot_heals_if_it_could_win_an_election() {
    for writes_since in settings::by_tier(&[SHORTER_LOG][..], &[SHORTER_LOG, LONGER_LOG]) {
        restore_all(&[1, 0, 1, 0, 2], *writes_since, BootNetwork::Connected).await;
    }
}

#[tokio::test]
async fn the_newest_snapshot_deposes_no_leader_that_it_meets_later() {
    restore_all(&[1, 0, 1, 0, 2], SHORTER_LOG, BootNetwork::CutOff).await;
}

#[tokio::test]
async fn the_newest_snapshot_takes_no_entries_of_a_leader_that_it_meets_later() {
    restore_all(&[], LONGER_LOG, BootNetwork::CutOff).await;
}

#[tokio::test]
async fn the_read_replicas_of_a_reverted_sole_voter_heal() {
    let mut cluster = Cluster::single().await;
    let running = cluster.start_read_replica(&[]).await;
    let restarted = cluster.start_read_replica(&[]).await;
    let ids = ids(&cluster).await;
    put_keys(&cluster, "kept", 1).await;
    let snapshot = snapshot(&cluster, 0);
    cluster[0].save_directory(&snapshot).await;
    put_keys(&cluster, "lost", BATCH).await;
    cluster[restarted].stop().await;

    cluster[0].revert_to(&snapshot);
    cluster[0].start().await;
    let written = cluster[0].put("/api/keys/after", "1").await;
    written.expect_status(201);
    cluster[restarted].spawn();
    for index in [running, restarted] {
        assert_heals_and_keeps(&mut cluster[index], ids[index], 1 + BATCH).await;
    }
    let replicas = [running, restarted];
    cluster.assert_converged_after_healing(&replicas).await;
    for index in replicas {
        let status = cluster[index].status().await;
        assert!(
            status["role"] == "learner" && status["keys"] == 2,
            "{status}"
        );
    }
    assert_eq!(cluster[0].status_number("id").await, ids[0]);
}
