//! Multi-master keys: each node serves reads and writes independently, and connected nodes
//! converge.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use conclave_tests::faults::clocks::{self, FakedClocks, WallClock};
use conclave_tests::faults::native::has_compiler;
use conclave_tests::faults::stalled_disk::StalledDisk;
use conclave_tests::http::assert_problem;
use conclave_tests::report::{measured, skipped};
use conclave_tests::settings::rounds;
use conclave_tests::wait::before_retry;
use conclave_tests::{Cluster, Request, Response, TestNode, wait_for};
use serde_json::Value;

const KEYS: &str = "/api/multi/keys";
/// Timeout for a change to reach every node.
const SOON: Duration = Duration::from_secs(10);

async fn write(node: &TestNode, key: &str, value: &str) -> Response {
    let written = node.put(&format!("{KEYS}/{key}"), value).await;
    assert!(
        written.status < 300,
        "{key} on {}: {written:?}",
        node.name()
    );
    written
}

/// Waits until the given nodes return `value` for a key; `None` means absent.
async fn wait_shown(cluster: &Cluster, nodes: &[usize], key: &str, value: Option<&str>) {
    for &node in nodes {
        let what = format!("{value:?} for {key} on node{node}");
        wait_for(&what, SOON, async || {
            let shown = cluster[node].try_get(&format!("{KEYS}/{key}")).await;
            let shown = shown.map_err(|failure| format!("{failure:?}"))?;
            match (value, shown.status) {
                (None, 404) => Ok(()),
                (Some(value), 200) if shown.text() == value => Ok(()),
                _ => Err(format!("{} {}", shown.status, shown.text())),
            }
        })
        .await;
    }
}

/// Returns a field of `/api/multi`.
async fn figure(node: &TestNode, field: &str) -> Value {
    node.get("/api/multi").await.json()[field].clone()
}

/// Waits until all nodes have the same values.
async fn wait_equal(cluster: &Cluster) {
    wait_for("equal multi-master keys", SOON, async || {
        let mut hashes = Vec::new();
        for node in cluster.nodes() {
            hashes.push(figure(node, "hash").await);
        }
        match hashes.iter().all(|hash| *hash == hashes[0]) {
            true => Ok(()),
            false => Err(format!("{hashes:?}")),
        }
    })
    .await;
}

#[tokio::test]
async fn a_minority_takes_writes_and_the_others_get_them() {
    let mut cluster = Cluster::start().await;
    let created = write(&cluster[0], "a", "1").await;
    assert_eq!(created.status, 201);
    wait_shown(&cluster, &[1, 2], "a", Some("1")).await;
    cluster[1].kill();
    cluster[2].kill();
    write(&cluster[0], "b", "alone").await;
    let agreed = cluster[0].put("/api/keys/b", "1").await;
    assert!(matches!(agreed.status, 503 | 504), "{agreed:?}");
    cluster[1].spawn();
    cluster[2].spawn();
    wait_shown(&cluster, &[1, 2], "b", Some("alone")).await;
    let headers = cluster[0].get(&format!("{KEYS}/b")).await;
    assert!(headers.expect_header("conclave-peers").ends_with("/2"));
}

#[tokio::test]
async fn writes_that_did_not_know_of_each_other_are_both_kept_until_one_replaces_them() {
    let mut cluster = Cluster::start().await;
    for node in 0..3 {
        cluster[node].kill();
    }
    for (node, value) in [(1, "x"), (2, "y")] {
        cluster[node].spawn();
        wait_for("the lone node accepts writes", SOON, async || {
            let written = cluster[node].try_get("/api/multi").await;
            let status = written.map_err(|failure| format!("{failure:?}"))?.json();
            match status["state"] == "open" {
                true => Ok(()),
                false => Err(status.to_string()),
            }
        })
        .await;
        write(&cluster[node], "c", value).await;
        cluster[node].kill();
    }
    for node in 0..3 {
        cluster[node].spawn();
    }
    wait_shown(&cluster, &[0, 1, 2], "c", Some("y")).await;
    wait_equal(&cluster).await;
    let mut contexts = Vec::new();
    for node in cluster.nodes() {
        let shown = node.get(&format!("{KEYS}/c")).await;
        assert_eq!(shown.expect_header("conclave-values"), "2");
        contexts.push(shown.expect_header("conclave-context").to_owned());
    }
    assert!(contexts.iter().all(|context| *context == contexts[0]));
    let conflicts = cluster[0].get(&format!("{KEYS}?conflicts=true")).await;
    assert_eq!(conflicts.json()[0]["values"][1]["value"], "x");
    let merged = Request::put(&format!("{KEYS}/c"), "z");
    let merged = merged.header("Conclave-Context", &contexts[0]);
    cluster[0].send(&merged).await.expect_status(200);
    wait_shown(&cluster, &[0, 1, 2], "c", Some("z")).await;
    wait_equal(&cluster).await;
    let ended = cluster[2].get(&format!("{KEYS}/c")).await;
    assert_eq!(ended.expect_header("conclave-values"), "1");
}

fn copy_folder(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a folder");
    for entry in fs::read_dir(from).expect("a folder") {
        let entry = entry.expect("an entry");
        fs::copy(entry.path(), to.join(entry.file_name())).expect("room for a copy");
    }
}

#[tokio::test]
async fn what_was_deleted_does_not_come_back_with_a_node_or_its_old_disk() {
    const LARGE: usize = 40;
    let mut cluster = Cluster::start().await;
    write(&cluster[0], "a", "1").await;
    wait_shown(&cluster, &[1, 2], "a", Some("1")).await;
    cluster[2].stop().await;
    let files = cluster[2].data_dir().join("multi");
    let old = cluster.folder().join("old");
    copy_folder(&files, &old);
    let deleted = cluster[0].delete(&format!("{KEYS}/a")).await;
    deleted.expect_status(200);
    let large = "x".repeat(1_000_000);
    for number in 0..LARGE {
        write(&cluster[0], &format!("large-{number}"), &large).await;
    }
    cluster[2].start().await;
    wait_shown(&cluster, &[0, 1, 2], "a", None).await;
    wait_equal(&cluster).await;
    let metrics = cluster[2].get("/metrics").await.text();
    assert!(
        metrics.contains("conclave_multi_copies_total 1\n"),
        "{metrics}"
    );

    cluster[2].stop().await;
    fs::remove_dir_all(&files).expect("its files");
    copy_folder(&old, &files);
    cluster[2].start().await;
    wait_equal(&cluster).await;
    wait_shown(&cluster, &[0, 1, 2], "a", None).await;
}

#[tokio::test]
async fn a_node_that_was_away_does_not_show_what_it_had() {
    let mut cluster = Cluster::start().await;
    write(&cluster[0], "e", "before").await;
    wait_shown(&cluster, &[2], "e", Some("before")).await;
    cluster[2].kill();
    for number in 0..200 {
        write(&cluster[0], "e", &number.to_string()).await;
    }
    cluster[2].spawn();
    let first = wait_for("an answer", SOON, async || {
        match cluster[2].try_get(&format!("{KEYS}/e")).await {
            Ok(shown) if shown.status == 200 => Ok(shown.text()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
    assert_eq!(first, "199");
}

#[tokio::test]
async fn a_removed_node_hands_on_what_only_it_has() {
    let cluster = Cluster::builder().links().start().await;
    let leader = cluster.leader().await;
    let gone = cluster.followers().await[0];
    let others: Vec<_> = (0..3).filter(|node| *node != gone).collect();
    cluster.links().isolate(gone);
    write(&cluster[gone], "d", "1").await;
    let member = format!("/api/cluster/members/node{gone}");
    cluster[leader].delete(&member).await.expect_status(200);
    cluster.links().heal();
    wait_shown(&cluster, &others, "d", Some("1")).await;
    wait_for("the node detects its removal", SOON, async || {
        let refused = cluster[gone].put(&format!("{KEYS}/other"), "2").await;
        match refused.status {
            503 => {
                assert_problem(&refused, 503, "node_removed");
                Ok(())
            }
            other => Err(other.to_string()),
        }
    })
    .await;
    wait_for("no unsent writes", SOON, async || {
        match figure(&cluster[gone], "unsent").await {
            unsent if unsent == 0 => Ok(()),
            unsent => Err(unsent.to_string()),
        }
    })
    .await;
    assert_eq!(cluster[gone].get(&format!("{KEYS}/d")).await.text(), "1");
}

#[tokio::test]
async fn a_slow_link_delays_a_large_value_and_loses_no_connection() {
    const RATE: u64 = 200_000;
    const WITHIN: Duration = Duration::from_secs(30);
    let cluster = Cluster::builder().links().start().await;
    for (from, to) in [(0, 1), (1, 0), (0, 2), (2, 0), (1, 2), (2, 1)] {
        cluster.links().rate(from, to, Some(RATE));
    }
    let large = "0".repeat(1_000_000);
    write(&cluster[0], "f", &large).await;
    wait_for("the large value on node2", WITHIN, async || {
        let shown = cluster[2].get(&format!("{KEYS}/f")).await;
        match shown.status {
            200 if shown.text() == large => Ok(()),
            other => Err(other.to_string()),
        }
    })
    .await;
}

#[tokio::test]
async fn a_write_is_answered_after_its_sync() {
    const WATCHED: Duration = Duration::from_secs(1);
    if !has_compiler() {
        return skipped("a disk that stands still needs a C compiler");
    }
    let mut cluster = Cluster::builder().prepare().await;
    let folder = cluster.folder().to_owned();
    let nodes = cluster.nodes_mut().iter_mut();
    let disks: Vec<_> = nodes.map(|node| StalledDisk::of(node, &folder)).collect();
    cluster.form().await;
    write(&cluster[0], "a", "1").await;
    wait_shown(&cluster, &[0], "a", Some("1")).await;
    disks[0].stop();
    let target = format!("{KEYS}/a");
    let written = cluster[0].put(&target, "2");
    let answered = tokio::time::timeout(WATCHED, written).await;
    assert!(answered.is_err(), "answered before the sync: {answered:?}");
    let shown = cluster[0].get(&target).await;
    assert_eq!(shown.text(), "1", "shown before the sync");
    disks[0].go_on();
    wait_shown(&cluster, &[0, 1, 2], "a", Some("2")).await;
}

#[tokio::test]
async fn both_sides_of_a_partition_become_equal_after_many_writes() {
    let writes = rounds(200, 20_000);
    let partition = Duration::from_secs(rounds(0, 60) as u64);
    let cluster = Cluster::builder().links().start().await;
    cluster.links().isolate(2);
    let began = Instant::now();
    let fill = async |node: usize| {
        let mut client = cluster[node].client();
        for number in 0..writes {
            let put = Request::put(&format!("{KEYS}/{node}/{number}"), "v".repeat(256));
            client
                .send(&put)
                .await
                .expect("an answer")
                .expect_status(201);
        }
    };
    tokio::join!(fill(0), fill(2));
    while began.elapsed() < partition {
        before_retry().await;
    }
    assert_eq!(figure(&cluster[2], "keys").await, writes);
    cluster.links().heal();
    let healed = Instant::now();
    wait_equal(&cluster).await;
    let took = healed.elapsed();
    assert_eq!(figure(&cluster[1], "keys").await, 2 * writes);
    measured(&format!(
        "{writes} multi-master writes on each side of a partition: equal after {took:.1?}"
    ));
}

#[tokio::test]
async fn a_write_replaces_a_value_from_a_clock_that_is_an_hour_ahead() {
    let Some(library) = clocks::library(FakedClocks::Wall) else {
        return skipped("a clock that is ahead needs libfaketime");
    };
    let mut cluster = Cluster::builder().prepare().await;
    let folder = cluster.folder().to_owned();
    let clock = WallClock::of(&mut cluster[1], &library, &folder);
    cluster.form().await;
    clock.jump(&cluster[1], 3_600).await;
    write(&cluster[1], "g", "first").await;
    wait_shown(&cluster, &[0], "g", Some("first")).await;
    write(&cluster[0], "g", "second").await;
    wait_shown(&cluster, &[0, 1, 2], "g", Some("second")).await;
    for node in cluster.nodes() {
        let shown = node.get(&format!("{KEYS}/g")).await;
        assert_eq!(shown.expect_number("conclave-values"), 1);
    }
}
