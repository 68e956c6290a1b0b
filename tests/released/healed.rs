//! The directories of a released cluster with a healed member and a read replica. The member has
//! healed from a rollback, so its folder `left-1` is whole, and lacks only the later writes.

use std::fs;
use std::path::Path;

use conclave_tests::tools::{run, text};
use conclave_tests::{Cluster, TestNode, wait_for};
use serde_json::{Value, json};

use crate::directories::{
    SOON, assert_opened_format, copy, multi_master_keys, named, prepare_in, restored, save,
};
use crate::recording::{self, RecordedFacts};
use crate::turn::Turn;

const DIRECTORIES: &str = "healed";
const VOTERS: usize = 3;
const HEALED: usize = 2;
const REPLICA: usize = 3;
const LEFT: &str = "left-1";

/// Returns what the tools find in the old files, and what each node has after a start.
pub(crate) async fn facts(from: &Path) -> RecordedFacts {
    let _turn = Turn::Healed.take().await;
    let saved = from.join(DIRECTORIES);
    if recording::target().is_some() {
        record(&saved).await;
    }
    let mut cluster = prepare().await;
    for node in cluster.nodes() {
        copy(&saved.join(node.name()), &node.data_dir()).expect("a recorded directory");
    }
    for index in 0..VOTERS {
        cluster[index].spawn();
    }
    for index in 0..VOTERS {
        cluster[index].wait_ready().await;
    }
    let mut facts = RecordedFacts::new();
    // Only the voters' directories can tell this while the replica is down.
    let replicas = cluster[0].status().await["read_replicas"].take();
    facts.insert("read replicas that are down".to_owned(), replicas);
    start_replica(&mut cluster).await;
    cluster[REPLICA]
        .put("/api/keys/new", "1")
        .await
        .expect_status(201);
    cluster[0].delete("/api/keys/new").await.expect_status(200);
    cluster.assert_converged().await;
    for node in cluster.nodes() {
        assert_opened_format(node).await;
        facts.insert(node.name().to_owned(), contents(node).await);
    }
    assert_roles(&cluster).await;
    facts.insert(LEFT.to_owned(), old_files(&cluster).await);
    facts
}

async fn prepare() -> Cluster {
    prepare_in("127.83.18", VOTERS + 1).await
}

async fn start_replica(cluster: &mut Cluster) {
    let voter = cluster[0].http_address();
    cluster[REPLICA].add_args(["-non-voter", "-join", &voter]);
    cluster[REPLICA].start().await;
}

/// Checks what the recording is made for, so that it cannot be made without it.
async fn assert_roles(cluster: &Cluster) {
    let healed = cluster[HEALED].status().await;
    let left = cluster[HEALED].data_dir().join(LEFT);
    assert_eq!(healed["healed"]["folder"], text(&left), "{healed}");
    assert_ne!(healed["role"], "learner");
    let replica = cluster[REPLICA].status().await;
    assert_eq!(replica["role"], "learner");
    assert_eq!(replica["read_replicas"], json!([replica["id"]]));
}

/// Returns a node's identity, its view of the members, and its keys.
async fn contents(node: &TestNode) -> Value {
    let mut status = node.status().await;
    if let Some(healed) = status["healed"].as_object_mut() {
        // The directory has another path in each run.
        healed.remove("folder");
        healed.remove("advice");
    }
    let metrics = node.get("/metrics").await.expect_status(200).text();
    let metric = metrics
        .lines()
        .find_map(|line| line.strip_prefix("conclave_healed "));
    let listing = node.get("/api/keys?level=stale").await.expect_status(200);
    json!({
        "id": status["id"],
        "cluster": status["cluster_id"],
        "members": named(&status["members"], "node"),
        "read_replicas": status["read_replicas"],
        "non_voter": status["non_voter"],
        "healed": status["healed"],
        "conclave_healed": metric,
        "keys": named(&listing.json()["keys"], "key"),
        "multi-master keys": multi_master_keys(node).await,
    })
}

/// Returns the keys in the healed member's old files, which the tools read beside the running node.
async fn old_files(cluster: &Cluster) -> Value {
    let folder = cluster.folder();
    let left = text(&cluster[HEALED].data_dir().join(LEFT));
    run(folder, &["recover", "--data-dir", &left, "--dry-run"], 0).await;
    run(folder, &["backup", "--data-dir", &left, "--out", "old"], 0).await;
    restored(&folder.join("old")).await["keys"].take()
}

/// Rolls one member back, waits until it has healed, and saves all directories after a clean stop.
async fn record(saved: &Path) {
    let mut cluster = prepare().await;
    cluster.form_of(VOTERS).await;
    start_replica(&mut cluster).await;
    write(&cluster, "before").await;
    let (directory, older) = (cluster[HEALED].data_dir(), cluster.folder().join("older"));
    cluster[HEALED].stop().await;
    copy(&directory, &older).expect("a copy");
    cluster[HEALED].start().await;
    write(&cluster, "lost").await;
    cluster[HEALED].stop().await;
    fs::remove_dir_all(&directory).expect("a directory");
    fs::rename(&older, &directory).expect("a rollback");
    cluster[HEALED].spawn();
    wait_for("a healed voter", SOON * 2, async || {
        let status = cluster[HEALED].try_status().await?;
        let members = status["members"].as_array().map_or(0, Vec::len);
        let is_voter = status["role"] == "follower" && members == VOTERS + 1;
        (is_voter && status["healed"].is_object())
            .then_some(())
            .ok_or(status.to_string())
    })
    .await;
    write(&cluster, "after").await;
    // The leader stops last, so that there is no election.
    for node in cluster.nodes_mut().iter_mut().rev() {
        assert_eq!(node.stop().await.code(), Some(0));
    }
    if saved.exists() {
        fs::remove_dir_all(saved).expect("an old recording");
    }
    for node in cluster.nodes() {
        save(&node.data_dir(), &saved.join(node.name())).expect("a saved directory");
    }
}

/// Writes a key and a multi-master key through both special nodes, and waits until all nodes have them.
async fn write(cluster: &Cluster, part: &str) {
    for writer in [&cluster[HEALED], &cluster[REPLICA]] {
        for route in ["keys", "multi/keys"] {
            let target = format!("/api/{route}/{part}/{}", writer.name());
            let answer = writer.put(&target, part).await;
            assert!(matches!(answer.status, 200 | 201), "{target}: {answer:?}");
            for node in cluster.nodes() {
                wait_for("the key on every node", SOON, async || {
                    let read = node.get(&target).await;
                    (read.status == 200).then_some(()).ok_or(read.text())
                })
                .await;
            }
        }
    }
    cluster.assert_converged_after_damage(Some(HEALED)).await;
}
