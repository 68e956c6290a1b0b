//! A full or hung backup directory does not harm the node, and a node with old or wrong data keeps
//! its earlier backups.

use std::fs;
use std::path::Path;

use conclave_tests::api::backups::{names, number, wait_backup, wait_failing, wait_saved};
use conclave_tests::faults::clocks::{self, FakedClocks, WallClock};
use conclave_tests::faults::loop_disk;
use conclave_tests::faults::native::has_compiler;
use conclave_tests::faults::stalled_disk::StalledDisk;
use conclave_tests::report::skipped;
use conclave_tests::tools::{run, text};
use conclave_tests::{Cluster, TestNode};

use super::health_reports::{WRITTEN, damage_log, start_diverged};

/// Makes a node save a backup every second, from its next start.
fn schedule(node: &mut TestNode, target: &Path, keep: &str) {
    fs::create_dir_all(target).expect("a folder");
    node.add_args([
        "-backup-dir",
        &text(target),
        "-backup-every=1s",
        "-backup-keep",
        keep,
    ]);
}

#[tokio::test]
async fn backups_on_the_data_disk_stop_before_it_is_full() {
    if let Some(what) = loop_disk::missing() {
        return skipped(&format!("a full disk needs {what}"));
    }
    let mut cluster = Cluster::builder().nodes(1).disks(96).start().await;
    let node = &mut cluster[0];
    for key in 0..5 {
        let value = "v".repeat(1_000_000);
        node.put(&format!("/api/keys/{key}"), &value)
            .await
            .expect_status(201);
    }
    node.kill();
    let target = node.disk().unwrap().folder().join("backups");
    schedule(node, &target, "100");
    node.start().await;
    let backup = wait_failing(node, "free some space").await;
    assert_eq!(backup["on_data_disk"], true);
    let saved = names(&target, ".backup");
    assert_eq!(saved.len() as u64, number(&backup).max(1), "{backup}");
    node.put("/api/keys/a", "1").await.expect_status(201);
    node.post("/api/cluster/snapshot", "")
        .await
        .expect_status(200);
    assert_eq!(node.status().await["disk"]["state"], "ok");

    for name in saved {
        fs::remove_file(target.join(name)).unwrap();
    }
    wait_saved(node, 1).await;
}

#[tokio::test]
async fn a_hung_directory_blocks_no_write_snapshot_stop_or_start() {
    if !has_compiler() {
        return skipped("a hung directory needs a C compiler");
    }
    let mut cluster = Cluster::builder().nodes(1).prepare().await;
    let folder = cluster.folder().to_owned();
    let (node, target) = (&mut cluster[0], folder.join("backups"));
    schedule(node, &target, "1");
    let disk = StalledDisk::of_files(node, &folder, ".unfinished-");
    node.start().await;
    wait_saved(node, 1).await;
    disk.stop();
    let backup = wait_failing(node, "has not responded").await;
    let leftovers = names(&target, ".unfinished-");
    assert_eq!(leftovers.len(), 1, "attempts must not pile up");
    node.put("/api/keys/a", "1").await.expect_status(201);
    node.post("/api/cluster/snapshot", "")
        .await
        .expect_status(200);
    assert!(node.stop().await.success());

    node.start().await;
    let found = wait_backup(node, "the old file", |it| it["file"] == backup["file"]).await;
    assert!(found["age_ms"].as_u64() >= backup["age_ms"].as_u64());
    disk.go_on();
    wait_saved(node, number(&backup) + 1).await;
    assert!(!target.join(&leftovers[0]).exists());
}

#[tokio::test]
async fn a_node_that_is_diverged_empty_or_cut_off_saves_no_wrong_data() {
    let mut cluster = Cluster::builder().links().start().await;
    let (leader, odd) = (cluster.leader().await, cluster.followers().await[0]);
    let target = cluster.folder().join("backups");
    for key in ["/api/keys/a", "/api/multi/keys/b"] {
        cluster[leader].put(key, WRITTEN).await.expect_status(201);
    }
    cluster.assert_converged().await;
    cluster[odd].kill();
    damage_log(&cluster[odd]);
    schedule(&mut cluster[odd], &target, "100");
    start_diverged(&mut cluster[odd]).await;
    let backup = wait_failing(&cluster[odd], "data differs").await;
    assert!(backup["file"].is_null(), "{backup}");

    let member = format!("/api/cluster/members/{}", cluster[odd].name());
    cluster[leader].delete(&member).await.expect_status(200);
    cluster.wipe(odd, &cluster.addresses_of(&[leader]));
    schedule(&mut cluster[odd], &target, "100");
    cluster[odd].start().await;
    wait_saved(&cluster[odd], 1).await;
    let first = text(&target.join(&names(&target, "-1.backup")[0]));
    let restored = run(
        cluster.folder(),
        &["restore", "--in", &first, "--out=new"],
        0,
    )
    .await;
    assert_eq!(restored.stdout.matches("keys 1").count(), 2, "{restored:?}");

    cluster.links().isolate(odd);
    let before = wait_failing(&cluster[odd], "cannot confirm").await;
    let after = wait_backup(&cluster[odd], "a retry", |it| {
        it["failures"] != before["failures"]
    })
    .await;
    assert_eq!(after["file"], before["file"]);
    cluster.links().heal();
    wait_saved(&cluster[odd], number(&before) + 1).await;
}

#[tokio::test]
async fn backups_continue_after_the_clock_is_set_back() {
    let Some(library) = clocks::library(FakedClocks::Wall) else {
        return skipped("clock jumps need libfaketime");
    };
    let mut cluster = Cluster::builder().nodes(1).prepare().await;
    let folder = cluster.folder().to_owned();
    let (node, target) = (&mut cluster[0], folder.join("backups"));
    schedule(node, &target, "1");
    let clock = WallClock::of(node, &library, &folder);
    node.start().await;
    let before = wait_saved(node, 1).await;
    clock.jump(node, -3_600).await;
    let is_dated_earlier = |name: &str| name < before.as_str();
    wait_backup(node, "a backup", |it| {
        it["file"].as_str().is_some_and(is_dated_earlier)
    })
    .await;
    assert!(!target.join(before).exists());
}
