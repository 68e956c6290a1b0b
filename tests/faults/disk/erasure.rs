//! After an erasure, no API, new backup or file of a running member has the old value.

use std::path::{Path, PathBuf};
use std::time::Duration;

use conclave_tests::http::assert_problem;
use conclave_tests::sse::EventStream;
use conclave_tests::tools::{contents, run, text};
use conclave_tests::{Cluster, Request, TestNode, wait_for};
use serde_json::{Value, json};

const PASSWORD: &str = "Mistaken-Password";
const SOON: Duration = Duration::from_secs(20);
/// Includes the time that open watches get.
const ERASED_WITHIN: Duration = Duration::from_secs(60);

fn files_with_password(folder: &Path) -> Vec<PathBuf> {
    let has_it = |bytes: &[u8]| memchr::memmem::find(bytes, PASSWORD.as_bytes()).is_some();
    let files = contents(folder).into_iter();
    let found = files.filter(|(_, bytes)| has_it(bytes));
    found.map(|(path, _)| path).collect()
}

async fn put(node: &TestNode, key: &str, value: &str) -> u64 {
    let written = node.put(&format!("/api/keys/{key}"), value).await;
    written.expect_number("conclave-revision")
}

/// Gets the password into the log, the history and a snapshot of every member, and overwrites it.
/// Returns the revision at which it was written.
async fn leak_password(cluster: &Cluster) -> u64 {
    let written = put(&cluster[0], "db", PASSWORD).await;
    let replaced = put(&cluster[0], "db", "new").await;
    cluster.wait_applied(replaced).await;
    for node in cluster.nodes() {
        let read = node.get(&format!("/api/keys/db?revision={written}")).await;
        assert_eq!(read.text(), PASSWORD);
        let snapshot = node.post("/api/cluster/snapshot", "").await;
        snapshot.expect_status(200);
        wait_for("the password in all files", SOON, async || {
            let lacks = |it: &&str| files_with_password(&node.data_dir().join(it)).is_empty();
            let folders = ["raft", "snapshots", "history/pages"];
            let lacking = folders.into_iter().find(lacks);
            lacking.map_or(Ok(()), |folder| Err(folder.to_owned()))
        })
        .await;
    }
    written
}

async fn erase(node: &TestNode) -> u64 {
    let erased = node.post("/api/history/erase", "").await.expect_status(200);
    erased.json()["floor"].as_u64().expect("a floor")
}

async fn wait_finished(node: &TestNode, floor: u64) -> Value {
    wait_for("a finished erasure", ERASED_WITHIN, async || {
        let erasure = node.try_status().await?["erasure"].clone();
        let is_finished = erasure["finished"] == floor;
        is_finished
            .then(|| erasure.clone())
            .ok_or(erasure.to_string())
    })
    .await
}

async fn assert_hidden(cluster: &Cluster, node: &TestNode, written: u64) {
    for target in ["keys/db?revision", "keys?revision", "events?since"] {
        let answer = node.get(&format!("/api/{target}={written}")).await;
        assert_problem(&answer, 410, "revision_gone");
    }
    let versions = node.get("/api/keys/db?history=true").await;
    assert!(!versions.expect_status(200).text().contains(PASSWORD));
    let backups = tempfile::tempdir().expect("a folder");
    let (from, out) = (node.http_address(), text(&backups.path().join("saved")));
    let backup = ["backup", "--from", &from, "--out", &out];
    run(cluster.folder(), &backup, 0).await;
    assert_eq!(files_with_password(backups.path()), [] as [PathBuf; 0]);
}

#[tokio::test]
async fn no_member_keeps_an_erased_value_even_if_it_was_down_or_is_killed_meanwhile() {
    let mut cluster = Cluster::start().await;
    let written = leak_password(&cluster).await;
    let (leader, followers) = (cluster.leader().await, cluster.followers().await);
    let (absent, killed) = (followers[0], followers[1]);
    cluster[absent].kill();
    let present = put(&cluster[leader], "other", "first").await;
    let watch = Request::get(&format!("/api/events?since={present}"));
    let mut open = EventStream::expect_open(&cluster[leader].http_address(), &watch).await;
    open.expect("hello", SOON).await;

    let floor = erase(&cluster[leader]).await;
    assert_hidden(&cluster, &cluster[leader], written).await;
    let later = put(&cluster[leader], "other", "second").await;
    wait_for("the floor on a follower", SOON, async || {
        let erasure = cluster[killed].status().await["erasure"].clone();
        let has_floor = erasure["floor"] == floor;
        has_floor.then_some(()).ok_or(erasure.to_string())
    })
    .await;
    cluster[killed].kill();
    cluster[killed].start().await;
    for node in [leader, killed] {
        wait_finished(&cluster[node], floor).await;
    }
    cluster[absent].start().await;

    for node in cluster.nodes() {
        assert_eq!(wait_finished(node, floor).await["set_aside"], json!([]));
        assert_eq!(files_with_password(&node.data_dir()), [] as [PathBuf; 0]);
        assert_hidden(&cluster, node, written).await;

        // The present stays, and a later change keeps the value that it has replaced.
        assert_eq!(node.get("/api/keys/db").await.text(), "new");
        let replaced = format!("/api/keys/other?revision={present}");
        assert_eq!(node.get(&replaced).await.text(), "first");
    }
    assert_eq!(open.expect("put", SOON).await.json()["revision"], later);
    cluster.assert_converged().await;
}

#[tokio::test]
async fn no_file_keeps_a_deleted_or_replaced_multi_master_value() {
    let mut cluster = Cluster::start().await;
    let (leader, absent) = (cluster.leader().await, cluster.followers().await[0]);
    let (deleted, replaced) = ("/api/multi/keys/deleted", "/api/multi/keys/replaced");
    for key in [deleted, replaced] {
        cluster[leader].put(key, PASSWORD).await.expect_status(201);
    }
    wait_for("the password on a follower", SOON, async || {
        let read = cluster[absent].get(replaced).await.text();
        (read == PASSWORD).then_some(()).ok_or(read)
    })
    .await;
    cluster[absent].kill();
    cluster[leader].delete(deleted).await.expect_status(200);
    let written = cluster[leader].put(replaced, "new").await;
    written.expect_status(200);

    let floor = erase(&cluster[leader]).await;
    wait_finished(&cluster[leader], floor).await;
    cluster[absent].start().await;
    for node in cluster.nodes() {
        wait_finished(node, floor).await;
        assert_eq!(files_with_password(&node.data_dir()), [] as [PathBuf; 0]);
    }

    // The new files alone have the present values.
    for node in 0..3 {
        cluster[node].kill();
    }
    cluster[absent].spawn();
    wait_for("the present value", SOON, async || {
        let read = cluster[absent].try_get(replaced).await;
        let read = read.map_err(|failure| failure.to_string())?.text();
        (read == "new").then_some(()).ok_or(read)
    })
    .await;
    cluster[absent].get(deleted).await.expect_status(404);
}

#[tokio::test]
async fn a_folder_that_a_repair_has_set_aside_is_named_and_kept() {
    let mut cluster = Cluster::single().await;
    let written = leak_password(&cluster).await;
    cluster[0].stop().await;
    let data = cluster[0].data_dir();
    std::fs::write(data.join("history/damaged"), "").expect("a marker");
    cluster[0].start().await;

    let floor = erase(&cluster[0]).await;
    let erasure = wait_finished(&cluster[0], floor).await;
    let named = erasure["set_aside"][0].as_str().expect("a folder");
    assert!(named.ends_with("history.broken-1"), "{erasure}");
    let is_set_aside = |path: &PathBuf| path.iter().any(|part| part == "history.broken-1");
    let left = files_with_password(&data);
    assert!(
        !left.is_empty() && left.iter().all(is_set_aside),
        "{left:?}"
    );

    cluster[0].kill();
    cluster[0].start().await;
    assert_hidden(&cluster, &cluster[0], written).await;
    assert_eq!(cluster[0].get("/api/keys/db").await.text(), "new");
}
