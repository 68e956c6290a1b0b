//! Low-bandwidth links: large messages are slow but still arrive, and none is sent without need.

use std::time::{Duration, Instant};

use conclave_tests::cluster::{RECOVERED_WITHIN, TestNode};
use conclave_tests::faults::go_on::wait_written;
use conclave_tests::faults::native::has_compiler;
use conclave_tests::faults::stalled_disk::StalledDisk;
use conclave_tests::report::{measured, skipped};
use conclave_tests::{Cluster, Links, wait_for};
use serde_json::json;

/// Each follower's half of the leader's 30 Mbit/s link, in bytes per second.
const HALF_OF_30_MBIT: u64 = 1_875_000;
/// Bandwidth of a follower's link, in bytes per second.
const SLOW: u64 = 1_000_000;
const MEGABYTE: usize = 1_000_000;

/// Limits every link to `rate` bytes per second.
fn limit_all(links: &Links, nodes: usize, rate: u64) {
    for from in 0..nodes {
        for to in (0..nodes).filter(|to| *to != from) {
            links.rate(from, to, Some(rate));
        }
    }
}

#[tokio::test]
async fn small_writes_go_on_after_a_transaction_of_7_mb() {
    const VALUES: usize = 7;
    /// The transaction saturates the link for 4 s.
    const GO_ON_WITHIN: Duration = Duration::from_secs(15);
    let cluster = Cluster::builder().links().start().await;
    let leader = cluster.leader().await;
    let followers = cluster.followers().await;
    limit_all(&cluster.links(), cluster.nodes().len(), HALF_OF_30_MBIT);
    let value = "x".repeat(MEGABYTE);
    let put = |n| json!({"op": "put", "key": format!("large/{n}"), "value": value});
    let transaction = json!({"then": (0..VALUES).map(put).collect::<Vec<_>>()});
    let began = Instant::now();
    let answer = cluster[leader]
        .post("/api/txn", &transaction.to_string())
        .await;
    measured(&format!(
        "a transaction of {VALUES} MB over links of 30 Mbit/s was answered with {} after {:.1} s",
        answer.status,
        began.elapsed().as_secs_f64()
    ));
    wait_written(&cluster[followers[0]], GO_ON_WITHIN).await;
    // Only Linux reports how much of a message the peer has received.
    if cfg!(target_os = "linux") {
        let log = cluster[leader].stderr();
        assert!(!log.contains("nothing was committed for"), "{log}");
    }
    cluster.links().heal();
    cluster.assert_converged().await;
    let last = format!("/api/keys/large/{}", VALUES - 1);
    let read = cluster[followers[1]].get(&last).await.expect_status(200);
    assert_eq!(read.body.len(), MEGABYTE);
}

#[tokio::test]
async fn a_follower_catches_up_over_a_slow_link() {
    const VALUES: usize = 7;
    const CAUGHT_UP_WITHIN: Duration = Duration::from_secs(20);
    let mut cluster = Cluster::builder().links().start().await;
    let leader = cluster.leader().await;
    let away = cluster.followers().await[0];
    cluster[away].kill();
    for n in 0..VALUES {
        let key = format!("/api/keys/large/{n}");
        cluster[leader]
            .put(&key, &"x".repeat(MEGABYTE))
            .await
            .expect_status(201);
    }
    let newest = cluster[leader].status_number("applied_index").await;
    limit_all(&cluster.links(), cluster.nodes().len(), SLOW);
    cluster[away].spawn();
    let began = Instant::now();
    wait_applied(&cluster[away], newest, CAUGHT_UP_WITHIN).await;
    measured(&format!(
        "a follower that lacked {VALUES} MB had them over a link of 8 Mbit/s after {:.1} s",
        began.elapsed().as_secs_f64()
    ));
    cluster.links().heal();
    cluster.assert_converged().await;
}

#[tokio::test]
async fn a_read_replica_gets_no_old_entries_after_a_slow_election() {
    const VALUES: usize = 40;
    const VALUE_BYTES: usize = 10_000;
    /// A learner's first probe waits for the term's first commit, but only for 0.5 s.
    const SYNC: Duration = Duration::from_millis(700);
    if !has_compiler() {
        return skipped("slow disks need a C compiler");
    }
    let mut cluster = Cluster::builder().links().prepare().await;
    let disks = StalledDisk::of_all(&mut cluster);
    cluster.form().await;
    let (old, new) = (cluster.leader().await, cluster.followers().await[0]);
    let replica = cluster.start_read_replica(&[]).await;
    let value = "x".repeat(VALUE_BYTES);
    for n in 0..VALUES {
        let key = format!("/api/keys/{n}");
        cluster[old].put(&key, &value).await.expect_status(201);
    }
    disks.iter().for_each(|disk| disk.slow_down(SYNC));
    wait_written(&cluster[old], RECOVERED_WITHIN).await;
    let last = cluster[old].status_number("applied_index").await;
    wait_applied(&cluster[replica], last, RECOVERED_WITHIN).await;

    let before = cluster.links().carried(new, replica);
    let target = json!({"to": cluster[new].name()}).to_string();
    let transfer = cluster[old].post("/api/cluster/transfer", &target).await;
    transfer.expect_status(200);
    wait_applied(&cluster[replica], last + 1, RECOVERED_WITHIN).await;
    let bytes = cluster.links().carried(new, replica) - before;
    // A search of the log would send half of the values again.
    assert!(bytes < (VALUES * VALUE_BYTES / 4) as u64, "{bytes} bytes");
}

async fn wait_applied(node: &TestNode, index: u64, deadline: Duration) {
    let what = format!("index {index} applied by {}", node.name());
    wait_for(&what, deadline, async || {
        let status = node.try_status().await?;
        match status["applied_index"].as_u64() >= Some(index) {
            true => Ok(()),
            false => Err(format!("{}", status["applied_index"])),
        }
    })
    .await;
}
