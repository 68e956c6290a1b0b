//! A diverged replica and a stalled disk show wherever an operator looks, until they are repaired.

use std::fs;
use std::time::Duration;

use conclave_tests::api::metrics::scrape;
use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::cluster::run::run_node;
use conclave_tests::etcd::JsonClient;
use conclave_tests::faults::native::has_compiler;
use conclave_tests::faults::stalled_disk::StalledDisk;
use conclave_tests::report::skipped;
use conclave_tests::wait::before_retry;
use conclave_tests::{Cluster, Ports, TestNode, Writers, wait_for};

use super::restart_snapshots::fill;

/// Two values with the same CRC-32, so that the log's checksums accept one for the other.
pub(super) const WRITTEN: &str = "plumless";
pub(super) const DAMAGED: &str = "buckeroo";

/// Returns the output of `conclave status` or `conclave doctor`.
async fn output(command: &str, node: &TestNode) -> String {
    let address = node.http_address();
    let env = [("CONCLAVE_ADDR", address.as_str())];
    run_node(&[command], &env, RECOVERED_WITHIN).await.stdout
}

async fn wait_verdict(cluster: &Cluster, beginning: &str) {
    for node in cluster.nodes() {
        wait_for(beginning, RECOVERED_WITHIN, async || {
            let text = output("status", node).await;
            text.starts_with(beginning).then_some(()).ok_or(text)
        })
        .await;
    }
}

async fn assert_doctor_fails(node: &TestNode, reason: &str) {
    let text = output("doctor", node).await;
    let mut failures = text.lines().filter(|line| line.starts_with("FAIL"));
    assert!(failures.any(|line| line.contains(reason)), "{text}");
}

async fn wait_metric(node: &TestNode, name: &str, expected: f64) {
    wait_for(name, RECOVERED_WITHIN, async || {
        let value = scrape(node).await.value(name);
        (value == expected).then_some(()).ok_or(value.to_string())
    })
    .await;
}

async fn wait_readyz(node: &TestNode, status: u16, line: &str) {
    wait_for(line, RECOVERED_WITHIN, async || {
        let ready = node.get("/readyz?verbose").await;
        let is_expected = ready.status == status && ready.text().contains(line);
        is_expected.then_some(()).ok_or(ready.text())
    })
    .await;
}

/// Starts a node, and waits until it has found out that it has diverged.
pub(super) async fn start_diverged(node: &mut TestNode) {
    node.spawn();
    wait_for("a diverged node", RECOVERED_WITHIN, async || {
        let ready = node.try_get("/readyz").await;
        let text = ready.map_err(|failure| failure.to_string())?.text();
        text.contains("[-]data failed").then_some(()).ok_or(text)
    })
    .await;
}

pub(super) fn damage_log(node: &TestNode) {
    replace_in_log(node, WRITTEN, DAMAGED);
}

pub(super) fn replace_in_log(node: &TestNode, old: &str, new: &str) {
    for file in fs::read_dir(node.data_dir().join("raft")).expect("a log") {
        let path = file.expect("a log file").path();
        let mut bytes = fs::read(&path).expect("a readable file");
        if let Some(at) = memchr::memmem::find(&bytes, old.as_bytes()) {
            bytes[at..at + new.len()].copy_from_slice(new.as_bytes());
            fs::write(path, bytes).expect("a written file");
        }
    }
}

#[tokio::test]
async fn a_diverged_node_is_named_under_load_until_it_is_replaced() {
    let mut cluster = Cluster::start().await;
    let (leader, odd) = (cluster.leader().await, cluster.followers().await[0]);
    let name = cluster[odd].name().to_owned();
    cluster[leader]
        .put("/api/keys/a", WRITTEN)
        .await
        .expect_status(201);
    cluster.assert_converged().await;
    cluster[odd].kill();
    damage_log(&cluster[odd]);
    let writers = Writers::start(&cluster.addresses_of(&[leader]), 4);
    let etcd = format!("127.0.0.1:{}", Ports::reserve().http);
    cluster[odd].add_args(["-etcd-addr", &etcd]);
    start_diverged(&mut cluster[odd]).await;

    wait_metric(&cluster[odd], "conclave_state_diverged", 1.0).await;
    let listed = JsonClient::new(&etcd)
        .ok("maintenance/alarm", &serde_json::json!({}))
        .await;
    assert_eq!(listed["alarms"][0]["alarm"], "CORRUPT");
    wait_metric(&cluster[leader], "conclave_state_differing_members", 1.0).await;
    wait_metric(&cluster[leader], "conclave_state_diverged", 0.0).await;
    wait_verdict(&cluster, &format!("The data on {name} differs")).await;
    assert!(writers.stop().await.acknowledged() > 0);
    assert_doctor_fails(&cluster[leader], &format!("remove `{name}` from")).await;

    let filled = fill(&cluster[leader], 20, 1).await;
    cluster.wait_applied(filled).await;
    assert_eq!(cluster[odd].stop().await.code(), Some(0));
    start_diverged(&mut cluster[odd]).await;
    let snapshot = cluster[odd].status_number("snapshot_index").await;
    assert_eq!(snapshot, 0, "a snapshot of a diverged state");

    let member = format!("/api/cluster/members/{name}");
    cluster[leader].delete(&member).await.expect_status(200);
    cluster.wipe(odd, &cluster.addresses_of(&[leader]));
    cluster[odd].start().await;
    for node in cluster.nodes() {
        wait_for("two equal members", RECOVERED_WITHIN, async || {
            let found = node.status().await["state_comparisons"].clone();
            let are_equal = found[0]["equal"] == true && found[1]["equal"] == true;
            are_equal.then_some(()).ok_or(found.to_string())
        })
        .await;
        wait_metric(node, "conclave_state_differing_members", 0.0).await;
    }
    wait_verdict(&cluster, "Healthy").await;
    let log = cluster[leader].stderr();
    let reports = log.matches("differs from this node's at log index");
    assert_eq!(reports.count(), 1, "{log}");
}

/// Stalls one node's disk, checks every report, and lets the disk recover.
async fn check_stall(cluster: &Cluster, node: &TestNode, disk: &StalledDisk) {
    let name = node.name();
    disk.stop();
    let writers = Writers::start(&cluster.addresses(), 1);
    wait_readyz(node, 503, "[-]disk failed").await;
    for probe in ["/livez", "/readyz?level=stale"] {
        node.get(probe).await.expect_status(200);
    }
    assert!(scrape(node).await.value("conclave_disk_stalled_seconds") > 2.0);
    wait_verdict(cluster, &format!("The disk of {name} is stalled.")).await;
    let view = node.get("/api/cluster").await.json();
    let mut members = view["members"].as_array().expect("members").iter();
    assert!(
        members.any(|it| it["node"] == name && it["state"] == "behind"),
        "{view}"
    );
    assert_eq!(view["quorum"]["can_lose"], 0, "{view}");
    assert_doctor_fails(node, &format!("disk of `{name}`")).await;

    disk.go_on();
    writers.stop().await;
    wait_readyz(node, 200, "[+]disk ok").await;
    wait_metric(node, "conclave_disk_stalled_seconds", 0.0).await;
    wait_verdict(cluster, "Healthy").await;
}

#[tokio::test]
async fn a_sync_that_does_not_end_is_reported_and_a_slow_one_is_not() {
    if !has_compiler() {
        return skipped("a disk that stands still needs a C compiler");
    }
    let mut cluster = Cluster::builder().prepare().await;
    let disks = StalledDisk::of_all(&mut cluster);
    cluster.form().await;
    let (leader, followers) = (cluster.leader().await, cluster.followers().await);
    let (stalled, slow) = (followers[0], followers[1]);

    disks[slow].slow_down(Duration::from_secs(2));
    let first_stall_of_slow_disk = async {
        while cluster[slow].status().await["disk_stalled_ms"].is_null() {
            before_retry().await;
        }
    };
    tokio::select! {
        () = check_stall(&cluster, &cluster[stalled], &disks[stalled]) => {}
        () = first_stall_of_slow_disk => panic!("syncs of 2 s count as stalled"),
    }
    disks[slow].go_on();
    check_stall(&cluster, &cluster[leader], &disks[leader]).await;
    cluster.assert_converged().await;
}
