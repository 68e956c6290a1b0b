//! While a sync hangs, a node neither acknowledges nor votes. A disk that is merely slow adds
//! latency but causes no leader change. Needs a C compiler; without one the tests are reported as
//! skipped.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::faults::native::has_compiler;
use conclave_tests::faults::stalled_disk::StalledDisk;
use conclave_tests::load::multi_values::{self, MultiValues};
use conclave_tests::report::skipped;
use conclave_tests::wait::{self, before_retry};
use conclave_tests::{Cluster, wait_for};

/// How long to check that no leader is elected. Long enough for several elections.
const WATCHED: Duration = Duration::from_secs(5);

/// Starts three nodes on disks that can be stalled.
async fn start() -> (Cluster, Vec<StalledDisk>) {
    let mut cluster = Cluster::builder().prepare().await;
    let disks = StalledDisk::of_all(&mut cluster);
    cluster.form().await;
    (cluster, disks)
}

#[tokio::test]
async fn a_write_that_no_majority_has_synced_is_not_acknowledged() {
    if !has_compiler() {
        return skipped("a disk that stands still needs a C compiler");
    }
    let (cluster, disks) = start().await;
    let leader = cluster.leader().await;
    let multi = MultiValues::start("stalled/", &cluster.addresses(), 2, 1);
    for follower in cluster.followers().await {
        disks[follower].stop();
    }
    let written = cluster[leader].put("/api/keys/a", "1").await;
    assert!(
        matches!(written.status, 503 | 504),
        "acknowledged with one disk of three: {written:?}"
    );
    let multi = multi.stop().await;
    disks.iter().for_each(StalledDisk::go_on);
    wait_for("writes again", RECOVERED_WITHIN, async || {
        let written = cluster[leader].put("/api/keys/b", "1").await;
        match written.status {
            200 | 201 => Ok(()),
            _ => Err(format!("{written:?}")),
        }
    })
    .await;
    cluster.assert_converged().await;
    multi_values::assert_kept(&cluster, &multi).await;
}

#[tokio::test]
async fn a_vote_that_is_not_synced_elects_nobody() {
    if !has_compiler() {
        return skipped("a disk that stands still needs a C compiler");
    }
    let (mut cluster, disks) = start().await;
    let leader = cluster.leader().await;
    let others = cluster.followers().await;
    // Neither follower can be elected without the vote of the node whose disk is stalled.
    disks[others[0]].stop();
    cluster[leader].kill();
    wait::observe_for(WATCHED, async || {
        for &node in &others {
            let status = cluster[node].status().await;
            assert_ne!(status["role"], "leader", "elected by one disk: {status}");
        }
    })
    .await;
    disks[others[0]].go_on();
    cluster.leader().await;
    cluster[leader].start().await;
    cluster.assert_converged().await;
}

#[tokio::test]
async fn slow_disks_take_no_leader_its_quorum() {
    const SYNC: Duration = Duration::from_millis(500);
    const WRITES: usize = 8;
    /// Limit for the median time since a quorum last responded. Heartbeats are 50 ms apart.
    const USUAL_MS: u64 = 300;
    if !has_compiler() {
        return skipped("a disk that is slow needs a C compiler");
    }
    let (cluster, disks) = start().await;
    let leader = cluster.leader().await;
    let term = cluster[leader].status_number("term").await;
    disks.iter().for_each(|disk| disk.slow_down(SYNC));
    let is_over = AtomicBool::new(false);
    let write = async |writer: usize| {
        for write in 0..WRITES {
            let key = format!("/api/keys/{writer}-{write}");
            let written = cluster[writer % 3].put(&key, "1").await;
            assert_eq!(written.status, 201, "{key}: {written:?}");
        }
    };
    let writes = async {
        tokio::join!(write(0), write(1), write(2), write(3), write(4), write(5));
        is_over.store(true, Ordering::Relaxed);
    };
    let watch = async {
        let mut ages = Vec::new();
        while !is_over.load(Ordering::Relaxed) {
            let status = cluster[leader].status().await;
            ages.push(status["quorum_ack_age_ms"].as_u64().unwrap_or(u64::MAX));
            before_retry().await;
        }
        ages.sort_unstable();
        ages[ages.len() / 2]
    };
    let ((), age) = tokio::join!(writes, watch);
    assert!(age < USUAL_MS, "no majority has answered for {age} ms");
    let now = cluster[leader].status_number("term").await;
    assert_eq!(now, term, "another leader was elected");
}
