//! The other nodes keep the log that an absent member lacks, so that its history survives.

use std::process::Command;
use std::time::{Duration, Instant};

use conclave_tests::api::key_history::put;
use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::faults::loop_disk;
use conclave_tests::report::{measured, skipped};
use conclave_tests::tools::run;
use conclave_tests::wait::observe_for;
use conclave_tests::{Cluster, Request, TestNode, wait_for};
use serde_json::json;
use tokio::task::JoinSet;

/// More than the usual 16 MiB of log, and more than the 8 MiB of changes in a snapshot.
const BEYOND_USUAL_LOG: BusyWrites = BusyWrites::large(56);
/// A node considers a purge four times a second.
const PURGE_TIME: Duration = Duration::from_millis(600);
const CAUGHT_UP_WITHIN: Duration = Duration::from_secs(120);

/// Writes to a few keys, with one key for each client.
#[derive(Debug, Clone, Copy)]
pub(crate) struct BusyWrites {
    pub(crate) clients: usize,
    pub(crate) each: usize,
    pub(crate) bytes: usize,
}

impl BusyWrites {
    pub(crate) const fn large(count: usize) -> Self {
        Self {
            clients: 1,
            each: count,
            bytes: 500_000,
        }
    }

    /// Sends the writes, of which none may be refused. Then every running node takes a snapshot.
    async fn send(self, cluster: &Cluster) {
        let leader = &cluster[cluster.leader().await];
        let mut writers = JoinSet::new();
        for number in 0..self.clients {
            let request = Request::put(&format!("/api/keys/busy/{number}"), vec![b'x'; self.bytes]);
            let mut client = leader.client();
            writers.spawn(async move {
                for _ in 0..self.each {
                    let answer = client.send(&request).await.expect("a response");
                    assert!(matches!(answer.status, 200 | 201), "{answer:?}");
                }
            });
        }
        writers.join_all().await;
        let last = leader.status_number("applied_index").await;
        cluster.wait_applied(last).await;
        for node in running(cluster) {
            let snapshot = node.post("/api/cluster/snapshot", "").await;
            snapshot.expect_status(200);
        }
    }
}

fn running(cluster: &Cluster) -> impl Iterator<Item = &TestNode> {
    cluster.nodes().iter().filter(|node| node.is_started())
}

/// Stops a node that is up to date, and returns an index that it lacks.
async fn stop(cluster: &mut Cluster, away: usize) -> u64 {
    let written = put(&cluster[away], "before-stop", "x").await;
    cluster.wait_applied(written).await;
    cluster[away].stop().await;
    let leader = cluster.leader().await;
    put(&cluster[leader], "after-stop", "x").await
}

async fn bring_back(cluster: &mut Cluster, away: usize) {
    let leader = cluster.leader().await;
    let last = cluster[leader].status_number("applied_index").await;
    cluster[away].spawn();
    wait_for("the node catches up", CAUGHT_UP_WITHIN, async || {
        let status = cluster[away].try_status().await?;
        let has_all = status["applied_index"].as_u64() >= Some(last);
        has_all.then_some(()).ok_or_else(|| status.to_string())
    })
    .await;
    cluster[away].wait_ready().await;
}

async fn assert_log_stays(cluster: &Cluster, missed: u64) {
    observe_for(PURGE_TIME, async || {
        for node in running(cluster) {
            let (name, purged) = (node.name(), node.status_number("purged_index").await);
            assert!(purged < missed, "{name} has purged a missed entry");
        }
    })
    .await;
}

async fn wait_purged(nodes: impl IntoIterator<Item = &TestNode>, missed: u64) {
    for node in nodes {
        wait_for("the extra log is purged", RECOVERED_WITHIN, async || {
            let purged = node.status_number("purged_index").await;
            (purged >= missed).then_some(()).ok_or(purged.to_string())
        })
        .await;
    }
}

async fn assert_own_history_has(node: &TestNode, key: &str, revision: u64) {
    let target = format!("/api/keys/{key}?history=true&level=stale");
    let history = node.get(&target).await.expect_status(200).json();
    let versions = history["versions"].as_array().expect("a list");
    let has_it = versions.iter().any(|it| it["revision"] == revision);
    assert!(has_it, "{}: {history}", node.name());
}

/// Stops each node during `writes`, and then undoes an earlier change through each.
pub(crate) async fn stop_each_in_turn(writes: BusyWrites) {
    let mut cluster = Cluster::start().await;
    let mut settings = Vec::new();
    for node in cluster.nodes() {
        let key = format!("pool/{}", node.name());
        let good = put(node, &key, "10").await;
        put(node, &key, "1").await;
        settings.push((key, good));
    }
    for away in 0..3 {
        let missed = stop(&mut cluster, away).await;
        writes.send(&cluster).await;
        assert_log_stays(&cluster, missed).await;
        bring_back(&mut cluster, away).await;
    }
    for (node, (key, good)) in cluster.nodes().iter().zip(&settings) {
        assert_own_history_has(node, key, *good).await;
        let address = node.http_address();
        run(cluster.folder(), &["undo", key, "--addr", &address], 0).await;
        assert_eq!(node.get(&format!("/api/keys/{key}")).await.text(), "10");
    }
    cluster.assert_converged().await;
}

#[tokio::test]
async fn undo_works_on_every_node_after_each_was_stopped_in_turn() {
    stop_each_in_turn(BEYOND_USUAL_LOG).await;
}

/// Restarts the nodes that keep `writes` for an absent member, and lets the earlier follower lead.
pub(crate) async fn restart_keepers(writes: BusyWrites) {
    let mut cluster = Cluster::start().await;
    let (leader, followers) = (cluster.leader().await, cluster.followers().await);
    let (away, successor) = (followers[0], followers[1]);
    let good = put(&cluster[leader], "pool", "10").await;
    let missed = stop(&mut cluster, away).await;
    writes.send(&cluster).await;

    for keeper in [leader, successor] {
        cluster[keeper].kill();
        let began = Instant::now();
        cluster[keeper].start().await;
        let (megabytes, took) = (writes.each * writes.bytes / 1_000_000, began.elapsed());
        measured(&format!(
            "a node with {megabytes} MB of extra log was ready after {took:.1?}"
        ));
    }
    let target = json!({"to": cluster[successor].name()}).to_string();
    wait_for("the follower leads", RECOVERED_WITHIN, async || {
        if cluster.leader().await == successor {
            return Ok(());
        }
        Err(cluster[leader]
            .post("/api/cluster/transfer", &target)
            .await
            .text())
    })
    .await;
    assert_log_stays(&cluster, missed).await;

    bring_back(&mut cluster, away).await;
    assert_own_history_has(&cluster[away], "pool", good).await;
    wait_purged([&cluster[leader], &cluster[successor]], missed).await;
}

#[tokio::test]
async fn the_extra_log_outlasts_restarts_and_a_new_leader_and_goes_after_the_return() {
    restart_keepers(BEYOND_USUAL_LOG).await;
}

#[tokio::test]
async fn a_member_that_lacks_more_than_the_history_holds_gets_a_snapshot() {
    let builder = Cluster::builder().args(&["-history-bytes", "8MiB"]);
    let mut cluster = builder.start().await;
    let away = cluster.followers().await[0];
    let missed = stop(&mut cluster, away).await;
    BEYOND_USUAL_LOG.send(&cluster).await;
    wait_purged(running(&cluster), missed).await;
    let leader = cluster.leader().await;
    cluster[leader].wait_logs(&["start a new history"]).await;
    bring_back(&mut cluster, away).await;
    cluster.assert_converged().await;
}

/// Takes all of a node's disk but the reserve, and the room that a busy node needs without an extra log.
async fn take_spare_room(node: &TestNode) {
    let status = node.status().await;
    let bytes = |field: &str| status["disk"][field].as_u64().expect("a size");
    let spare = bytes("free_bytes") - bytes("reserve_bytes") - (70 << 20);
    let path = node.disk().expect("a disk").folder().join("filler");
    let mut command = Command::new("fallocate");
    let taken = command.arg("-l").arg(spare.to_string()).arg(path).status();
    assert!(taken.expect("fallocate runs").success());
}

/// Lets another program take the room of the extra log for a dead member, and then sends `writes`.
pub(crate) async fn fill_small_disks(writes: BusyWrites) {
    if let Some(what) = loop_disk::missing() {
        return skipped(&format!("small disks need {what}"));
    }
    // The newest 100,000 revisions would fill these disks.
    let builder = Cluster::builder().args(&["-history-bytes", "48MiB"]);
    let mut cluster = builder.disks(512).start().await;
    let dead = cluster.followers().await[0];
    let missed = stop(&mut cluster, dead).await;
    BEYOND_USUAL_LOG.send(&cluster).await;
    assert_log_stays(&cluster, missed).await;

    for node in running(&cluster) {
        take_spare_room(node).await;
    }
    wait_purged(running(&cluster), missed).await;
    writes.send(&cluster).await;
}

#[tokio::test]
async fn the_log_for_a_dead_member_goes_before_a_small_disk_refuses_a_write() {
    fill_small_disks(BusyWrites::large(20)).await;
}
