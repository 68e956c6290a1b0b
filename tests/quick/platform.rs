//! The fallbacks for systems other than Linux, selected with `CONCLAVE_TEST_PORTABLE`.

use std::fs;
use std::path::Path;

use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::settings::PORTABLE;
use conclave_tests::tools::{run, text};
use conclave_tests::{Cluster, TestNode, wait_for};

const FALLBACKS: [(&str, &str); 1] = [(PORTABLE, "1")];

async fn portable_cluster(nodes: usize, flags: &[&str]) -> Cluster {
    let mut cluster = Cluster::builder().nodes(nodes).args(flags).prepare().await;
    for node in cluster.nodes_mut() {
        node.set_env(&FALLBACKS);
    }
    cluster.form().await;
    cluster
}

/// Returns what the node's file descriptors refer to.
fn open_files(node: &TestNode) -> String {
    let id = node.process_id();
    let descriptors = fs::read_dir(format!("/proc/{id}/fd")).expect("the node's descriptors");
    let targets = descriptors
        .flatten()
        .flat_map(|it| fs::read_link(it.path()));
    format!("{:?}", Vec::from_iter(targets))
}

#[tokio::test]
async fn a_cluster_keeps_its_keys_when_the_leader_is_killed() {
    let mut cluster = portable_cluster(3, &[]).await;
    cluster[0].put("/api/keys/a", "1").await.expect_status(201);
    let snapshot = cluster[0].post("/api/cluster/snapshot", "").await;
    snapshot.expect_status(200);
    cluster[1].put("/api/keys/b", "2").await.expect_status(201);
    let killed = cluster.leader().await;
    cluster[killed].kill();
    cluster.leader().await;
    cluster[killed].start().await;
    cluster.assert_converged().await;
    for (key, value) in [("a", "1"), ("b", "2")] {
        let target = format!("/api/keys/{key}?level=stale");
        assert_eq!(cluster[killed].get(&target).await.text(), value);
    }
    let metrics = cluster[killed].get("/metrics").await.text();
    assert!(metrics.contains("\nprocess_open_fds "), "{metrics}");
}

#[tokio::test]
async fn a_node_in_memory_keeps_its_snapshot_in_a_temporary_file() {
    let cluster = portable_cluster(1, &["-inmem"]).await;
    let node = &cluster[0];
    node.put("/api/keys/a", "1").await.expect_status(201);
    let snapshot = node.post("/api/cluster/snapshot", "").await;
    snapshot.expect_status(200);
    let files = open_files(node);
    assert!(files.contains("(deleted)"), "{files}");
    assert!(!files.contains("memfd"), "{files}");
}

fn add_finder_files(folder: &Path) {
    for entry in fs::read_dir(folder).expect("a folder").flatten() {
        if entry.path().is_dir() {
            add_finder_files(&entry.path());
        }
    }
    fs::write(folder.join(".DS_Store"), b"\0\0\0\x01Bud1").expect("a file");
}

#[tokio::test]
async fn the_finders_files_in_a_data_directory_cost_nothing() {
    let mut cluster = portable_cluster(1, &[]).await;
    let node = &mut cluster[0];
    for target in ["/api/keys/a", "/api/multi/keys/a"] {
        node.put(target, "1").await.expect_status(201);
    }
    assert_eq!(node.stop().await.code(), Some(0));
    add_finder_files(&node.data_dir());
    let backup = [
        "backup",
        "--data-dir",
        &text(&node.data_dir()),
        "--out",
        "saved",
    ];
    run(&node.working_dir(), &backup, 0).await;
    node.start().await;
    wait_for("both keys", RECOVERED_WITHIN, async || {
        let values = [
            node.get("/api/keys/a").await,
            node.get("/api/multi/keys/a").await,
        ];
        let values = values.map(|value| value.text());
        (values == ["1", "1"])
            .then_some(())
            .ok_or(format!("{values:?}"))
    })
    .await;
    let names = fs::read_dir(node.data_dir()).expect("the data directory");
    let names = format!(
        "{:?}",
        Vec::from_iter(names.flatten().map(|it| it.file_name()))
    );
    assert!(!names.contains("history.broken"), "{names}");
}
