//! The data of a secured cluster starts open only on request, whichever way it was saved.

use std::fs;

use conclave_tests::api::backups::{number, wait_saved};
use conclave_tests::tools::{run, text};
use conclave_tests::{Cluster, Request, TestNode};
use tempfile::TempDir;

const KEY: &str = "/api/keys/password";
const VALUE: &str = "hunter2";

/// Starts a secured node that has the key.
async fn secured(args: &[&str]) -> Cluster {
    let builder = Cluster::builder().nodes(1).secured();
    let cluster = builder.args(args).start().await;
    cluster[0].put(KEY, VALUE).await.expect_status(201);
    cluster
}

/// Runs `restore` or `recover` for a node, and returns the start command that it prints.
async fn create(node: &TestNode, command: [&str; 3]) -> String {
    let out = text(&node.data_dir());
    let line = [&command[..], &["--out", &out, "--id", node.name()]].concat();
    let report = run(&node.working_dir(), &line, 0).await.stdout;
    let start = report.lines().find(|it| it.starts_with("start it:"));
    start.expect("a start command").to_owned()
}

async fn assert_needs_secret(node: &TestNode) {
    let mut line = node.usual_args();
    line.push(text(&node.data_dir()));
    let line = Vec::from_iter(line.iter().map(String::as_str));
    let refused = run(&node.working_dir(), &line, 78).await;
    refused.assert_refused(&["secured", "-secret FILE", "-secure=false"]);
}

/// Checks that a command makes a directory which starts with `-secure=false`, and never open without it.
async fn assert_stays_closed(command: [&str; 3]) -> Cluster {
    let mut copy = Cluster::builder().nodes(1).prepare().await;
    let node = &mut copy[0];
    let start = create(node, command).await;
    assert!(start.contains(" -secret FILE "), "{command:?}: {start}");
    assert_needs_secret(node).await;
    node.add_args(["-secure=false"]);
    node.start().await;
    assert_eq!(node.get(KEY).await.text(), VALUE, "{command:?}");
    let public = Request::get(KEY).header("X-Forwarded-For", "203.0.113.7");
    node.send(&public).await.expect_status(403);
    node.kill();
    assert_needs_secret(node).await;
    copy
}

/// Backs a running node up with its stored secret, and returns the file's path.
async fn back_up(node: &TestNode) -> String {
    let (address, secret) = (node.http_address(), text(&node.data_dir().join("secret")));
    let line = ["backup", "-a", &address, "-secret", &secret, "--out=saved"];
    run(&node.working_dir(), &line, 0).await;
    text(&node.working_dir().join("saved"))
}

#[tokio::test]
async fn every_kind_of_backup_restores_as_a_node_that_needs_a_secret() {
    let target = TempDir::new().unwrap();
    let folder = target.path();
    let mut cluster = secured(&["-backup-dir", &text(folder), "-backup-every=1s"]).await;
    let node = &mut cluster[0];
    // The next backup may have begun before the write.
    let later = number(&node.status().await["backup"]) + 2;
    let scheduled = wait_saved(node, later).await;
    let saved = back_up(node).await;
    let download = node.get("/api/cluster/snapshot").await;
    fs::write(folder.join("download"), &download.body).unwrap();
    node.kill();
    let data = text(&node.data_dir());
    run(folder, &["backup", "--data-dir", &data, "--out=stopped"], 0).await;

    for name in [&scheduled, &saved, "download", "stopped"] {
        assert_stays_closed(["restore", "--in", &text(&folder.join(name))]).await;
    }
}

#[tokio::test]
async fn a_restored_node_starts_with_any_secret_and_then_keeps_it() {
    let cluster = secured(&[]).await;
    let saved = back_up(&cluster[0]).await;
    let mut staging = Cluster::builder().nodes(1).secured().prepare().await;
    let node = &mut staging[0];
    create(node, ["restore", "--in", &saved]).await;
    // `conclave config` writes this default, so it asks for no open copy.
    fs::write(node.working_dir().join("node.toml"), "secure = false\n").unwrap();
    let from_file = ["-c", "node.toml", &text(&node.data_dir())];
    let refused = run(&node.working_dir(), &from_file, 78).await;
    refused.assert_refused(&["-secure=false"]);
    node.start().await;
    assert_eq!(node.status().await["security"], "secured");
    assert_eq!(node.get(KEY).await.text(), VALUE);
    node.kill();
    let open = ["-id", node.name(), "-insecure", &text(&node.data_dir())];
    let refused = run(&node.working_dir(), &open, 78).await;
    refused.assert_refused(&["-insecure cannot be used"]);
}

#[tokio::test]
async fn the_backup_of_a_cluster_that_admits_everybody_is_not_marked() {
    let cluster = secured(&["-securing"]).await;
    let saved = back_up(&cluster[0]).await;
    let mut copy = Cluster::builder().nodes(1).prepare().await;
    let start = create(&copy[0], ["restore", "--in", &saved]).await;
    assert!(!start.contains("-secret"), "{start}");
    copy[0].start().await;
}

#[tokio::test]
async fn the_mark_outlives_a_reset_a_move_a_recovery_and_another_backup() {
    let mut cluster = secured(&[]).await;
    cluster[0].stop().await;
    let (folder, data) = (cluster.folder(), cluster[0].data_dir());
    run(folder, &["reset", "--data-dir", &text(&data)], 0).await;
    let moved = folder.join("moved");
    fs::rename(data.join("left-1"), &moved).unwrap();
    assert!(!moved.join("secret").exists());

    let recovered = assert_stays_closed(["recover", "--data-dir", &text(&moved)]).await;
    let data = text(&recovered[0].data_dir());
    run(folder, &["backup", "--data-dir", &data, "--out=again"], 0).await;
    assert_stays_closed(["restore", "--in", &text(&folder.join("again"))]).await;
}
