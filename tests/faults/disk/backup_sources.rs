//! A backup comes from memory: it needs no data disk, and a slow one cannot exhaust the node.

use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::cluster::usage::peak_resident_bytes;
use conclave_tests::faults::native::has_compiler;
use conclave_tests::faults::stalled_disk::StalledDisk;
use conclave_tests::http::{ClientSocket, Response, assert_problem};
use conclave_tests::report::skipped;
use conclave_tests::tools::run;
use conclave_tests::{Cluster, TestNode, Writers, wait_for};

use super::health_reports::{WRITTEN, damage_log, start_diverged};

const FULL_DISK: [&str; 2] = ["-disk-reserve-bytes", "900000000000000"];
/// With values of 1 MiB, these nearly fill a node with a limit of 512 MiB.
const LARGE_KEYS: usize = 80;

/// Backs a node up, and returns the export of that backup.
async fn saved_keys(cluster: &Cluster, node: usize, level: &str) -> String {
    let folder = tempfile::tempdir_in(cluster.folder()).expect("a folder");
    let from = cluster[node].http_address();
    run(
        folder.path(),
        &["backup", "--from", &from, "--level", level, "--out=b"],
        0,
    )
    .await;
    run(folder.path(), &["export", "--backup=b"], 0)
        .await
        .stdout
}

#[tokio::test]
async fn a_node_with_a_full_disk_gives_a_backup() {
    let mut cluster = Cluster::single().await;
    cluster[0]
        .put("/api/keys/a", WRITTEN)
        .await
        .expect_status(201);
    cluster[0].stop().await;
    cluster[0].add_args(FULL_DISK);
    cluster[0].start().await;
    assert_problem(&cluster[0].put("/api/keys/b", "1").await, 507, "disk_full");
    assert!(
        saved_keys(&cluster, 0, "consistent")
            .await
            .contains(WRITTEN)
    );
    assert_eq!(cluster[0].status_number("snapshot_index").await, 0);
}

#[tokio::test]
async fn the_command_asks_the_leader_if_a_full_follower_is_behind() {
    let mut cluster = Cluster::start().await;
    let (leader, full) = (cluster.leader().await, cluster.followers().await[0]);
    cluster[full].stop().await;
    write_large(&cluster[leader], 0..4).await;
    cluster[leader]
        .put("/api/keys/a", WRITTEN)
        .await
        .expect_status(201);
    cluster[full].add_args(FULL_DISK);
    cluster[full].spawn();
    wait_for("a known leader", RECOVERED_WITHIN, async || {
        let status = cluster[full].try_status().await?;
        status["leader"]
            .is_string()
            .then_some(())
            .ok_or(status.to_string())
    })
    .await;
    assert!(
        saved_keys(&cluster, full, "consistent")
            .await
            .contains(WRITTEN)
    );
    assert!(!saved_keys(&cluster, full, "stale").await.contains(WRITTEN));
}

#[tokio::test]
async fn a_node_with_a_hung_disk_gives_a_stale_backup() {
    if !has_compiler() {
        return skipped("a disk that stands still needs a C compiler");
    }
    let mut cluster = Cluster::builder().nodes(1).prepare().await;
    let disks = StalledDisk::of_all(&mut cluster);
    cluster.form().await;
    cluster[0]
        .put("/api/keys/a", WRITTEN)
        .await
        .expect_status(201);
    disks[0].stop();
    let writers = Writers::start(&cluster.addresses(), 1);
    wait_for("a stalled disk", RECOVERED_WITHIN, async || {
        let status = cluster[0].try_status().await?;
        status["disk_stalled_ms"].as_u64().ok_or(status.to_string())
    })
    .await;
    assert!(saved_keys(&cluster, 0, "stale").await.contains(WRITTEN));
    disks[0].go_on();
    writers.stop().await;
}

#[tokio::test]
async fn a_diverged_node_gives_only_a_stale_backup() {
    let mut cluster = Cluster::start().await;
    let (leader, odd) = (cluster.leader().await, cluster.followers().await[0]);
    cluster[leader]
        .put("/api/keys/a", WRITTEN)
        .await
        .expect_status(201);
    cluster.assert_converged().await;
    cluster[odd].kill();
    damage_log(&cluster[odd]);
    start_diverged(&mut cluster[odd]).await;
    for level in ["consistent", "default"] {
        let answer = cluster[odd]
            .get(&format!("/api/cluster/snapshot?level={level}"))
            .await;
        assert_problem(&answer, 503, "diverged");
    }
    assert!(!saved_keys(&cluster, odd, "stale").await.contains(WRITTEN));
    assert!(
        saved_keys(&cluster, leader, "consistent")
            .await
            .contains(WRITTEN)
    );
}

#[tokio::test]
async fn backup_and_restore_name_the_last_write_and_a_limit_that_fits() {
    let mut cluster = Cluster::single().await;
    write_large(&cluster[0], 0..8).await;
    cluster[0]
        .put("/api/multi/keys/m", &"m".repeat(500_000))
        .await
        .expect_status(201);
    let from = cluster[0].http_address();
    let saved = run(cluster.folder(), &["backup", "--from", &from, "--out=b"], 0).await;
    let restored = run(cluster.folder(), &["restore", "--in=b", "--out=new"], 0).await;
    let times = [saved.stderr, restored.stderr].map(|text| {
        assert!(text.contains("memory limit of at least 77 MiB"), "{text}");
        let (_, rest) = text.split_once("last write: 20").expect("a date");
        rest.split(',').next().map(str::to_owned)
    });
    assert_eq!(times[0], times[1]);
    for (limit, status) in [("76MiB", 507), ("77MiB", 201)] {
        cluster[0].stop().await;
        cluster[0].set_env(&[("CONCLAVE_MEMORY_LIMIT", limit)]);
        cluster[0].start().await;
        cluster[0].get("/api/multi/keys/m").await.expect_status(200);
        cluster[0]
            .put("/api/keys/new", "1")
            .await
            .expect_status(status);
    }
}

async fn write_large(node: &TestNode, keys: impl Iterator<Item = usize>) {
    let value = "v".repeat(1 << 20);
    for key in keys {
        let answer = node.put(&format!("/api/keys/k{key}"), &value).await;
        assert!(matches!(answer.status, 200 | 201), "{answer:?}");
    }
}

/// Begins a download, and reads only its head.
async fn stalled_download(node: &TestNode, path: &str) -> (ClientSocket, Response) {
    let mut connection = ClientSocket::open(&node.http_address())
        .await
        .expect("a connection");
    let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n");
    connection
        .send_raw(request.as_bytes())
        .await
        .expect("a sent request");
    let head = connection.read_head().await.expect("a head");
    (connection, head.expect_status(200))
}

#[tokio::test]
async fn stalled_downloads_end_before_they_exhaust_the_memory() {
    let cluster = Cluster::builder()
        .nodes(1)
        .args(&["-memory-limit", "512MiB"])
        .start()
        .await;
    let node = &cluster[0];
    write_large(node, 0..LARGE_KEYS).await;

    // A key that is written again and again pins only one old value.
    let (mut connection, head) = stalled_download(node, "/api/cluster/snapshot").await;
    write_large(node, std::iter::repeat_n(0, 50)).await;
    connection
        .read_body(head, "GET")
        .await
        .expect("a whole backup");

    let mut downloads = Vec::new();
    for _ in 0..4 {
        downloads.push(stalled_download(node, "/api/cluster/snapshot").await);
        write_large(node, 0..LARGE_KEYS).await;
    }
    let peak = peak_resident_bytes(node.process_id()).unwrap() >> 20;
    println!("measured: memory: a peak of {peak} MiB with four stalled backups");
    assert!(peak <= 512, "{peak} MiB");
    assert!(node.stderr().contains("the backup was ended"));
    for (mut connection, head) in downloads {
        assert!(connection.read_body(head, "GET").await.is_err());
    }
}

#[tokio::test]
async fn backups_of_multi_master_keys_pin_only_one_old_state() {
    const PATH: &str = "/api/multi/snapshot";
    let cluster = Cluster::single().await;
    let (node, value) = (&cluster[0], "v".repeat(1 << 20));
    let write = async |keys: usize| {
        for key in 0..keys {
            let answer = node.put(&format!("/api/multi/keys/k{key}"), &value).await;
            assert!(matches!(answer.status, 200 | 201), "{answer:?}");
        }
    };
    write(24).await;
    let (mut connection, head) = stalled_download(node, PATH).await;
    drop(stalled_download(node, PATH).await);
    write(16).await;
    assert_problem(&node.get(PATH).await, 429, "overloaded");
    connection.read_body(head, "GET").await.unwrap();
    stalled_download(node, PATH).await;
}
