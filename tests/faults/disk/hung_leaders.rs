//! A leader whose disk hangs makes way, and shows nothing older than its followers do meanwhile.
//! Needs a C compiler; without one the tests are reported as skipped.

use std::time::Duration;

use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::faults::go_on;
use conclave_tests::faults::stalled_disk::StalledDisk;
use conclave_tests::{Cluster, TestNode, wait_for};

use super::slow_disks::start;

/// The promised time from the start of a hung sync to the next write.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(10);
/// A node syncs its log before it applies a write of this key.
const REVOCATION: &str = "/api/keys/conclave/revoked/jobs";

async fn wait_status(node: &TestNode, path: &str, status: u16) {
    wait_for(path, RECOVERED_WITHIN, async || {
        let answer = node.get(path).await;
        (answer.status == status)
            .then_some(())
            .ok_or(format!("{answer:?}"))
    })
    .await;
}

async fn wait_written(node: &TestNode, within: Duration) {
    wait_for("a write", within, async || {
        let answer = node.put("/api/keys/a", "1").await;
        matches!(answer.status, 200 | 201)
            .then_some(())
            .ok_or(format!("{answer:?}"))
    })
    .await;
}

#[tokio::test]
async fn a_leader_with_a_hung_disk_serves_no_old_read_and_makes_way() {
    let Some((cluster, disks)) = start(Cluster::builder()).await else {
        return;
    };
    let hung = cluster.leader().await;
    let (leader, follower) = (&cluster[hung], &cluster[cluster.followers().await[0]]);
    disks[hung].stop();
    let reads = async {
        wait_status(follower, &format!("{REVOCATION}?level=stale"), 200).await;
        // The first read takes longer than the age that the others allow.
        let bounded = format!("{REVOCATION}?level=stale&max_stale=500ms");
        for path in [REVOCATION, &bounded] {
            let (direct, forwarded) = tokio::join!(leader.get(path), follower.get(path));
            assert_eq!(direct.status, 503, "{direct:?}");
            assert!(matches!(forwarded.status, 200 | 503), "{forwarded:?}");
        }
    };
    let failover = async {
        wait_for("another leader", FAILOVER_TIMEOUT, async || {
            let status = leader.status().await;
            (status["role"] == "follower")
                .then_some(())
                .ok_or(status.to_string())
        })
        .await;
        wait_written(follower, RECOVERED_WITHIN).await;
    };
    let (revoked, (), ()) = tokio::join!(leader.put(REVOCATION, "{}"), reads, failover);
    assert_eq!(revoked.status, 504, "applied before the sync: {revoked:?}");
    disks[hung].go_on();
    cluster.assert_converged().await;
}

#[tokio::test]
async fn a_leader_with_a_hung_disk_and_one_cut_link_makes_way() {
    /// Allows for a split vote, and for a write that the old leader still holds.
    const MARGIN: Duration = Duration::from_secs(3);
    let Some((cluster, disks)) = start(Cluster::builder().links()).await else {
        return;
    };
    let hung = cluster.leader().await;
    let followers = cluster.followers().await;
    cluster.links().partition(&[hung], &followers[1..]);
    disks[hung].stop();
    go_on::wait_written(&cluster[followers[0]], FAILOVER_TIMEOUT + MARGIN).await;
    go_on::wait_written(&cluster[followers[1]], MARGIN).await;
    disks[hung].go_on();
    cluster.links().heal();
    cluster.assert_converged().await;
}

#[tokio::test]
async fn the_leader_stays_and_serves_reads_while_all_disks_hang() {
    let Some((cluster, disks)) = start(Cluster::builder()).await else {
        return;
    };
    let leader = &cluster[cluster.leader().await];
    wait_written(leader, RECOVERED_WITHIN).await;
    let term = leader.status_number("term").await;
    disks.iter().for_each(StalledDisk::stop);
    leader.put("/api/keys/b", "1").await.expect_status(504);
    leader
        .wait_logs(&["this leader could not sync its log"])
        .await;
    leader
        .get("/api/keys/a?level=consistent")
        .await
        .expect_status(200);
    disks.iter().for_each(StalledDisk::go_on);
    wait_written(leader, RECOVERED_WITHIN).await;
    assert_eq!(leader.status_number("term").await, term);
}

#[tokio::test]
async fn a_default_read_waits_for_a_leader_that_applies_late() {
    let Some((cluster, disks)) = start(Cluster::builder()).await else {
        return;
    };
    let slow = cluster.leader().await;
    let (leader, follower) = (&cluster[slow], &cluster[cluster.followers().await[0]]);
    disks[slow].slow_down(Duration::from_secs(1));
    // From this write the nodes learn that the disk is slow.
    leader
        .put(&format!("{REVOCATION}-old"), "{}")
        .await
        .expect_status(201);
    let read = async {
        wait_status(follower, &format!("{REVOCATION}?level=stale"), 200).await;
        follower.get(REVOCATION).await.expect_status(200);
    };
    tokio::join!(leader.put(REVOCATION, "{}"), read);
}

#[tokio::test]
async fn a_node_with_a_hung_disk_stops_within_25_s() {
    let Some((mut cluster, disks)) = start(Cluster::builder().nodes(1)).await else {
        return;
    };
    wait_written(&cluster[0], RECOVERED_WITHIN).await;
    disks[0].stop();
    cluster[0].terminate();
    let status = cluster[0].wait_exit(Duration::from_secs(25)).await;
    assert_eq!(status.code(), Some(0), "{}", cluster[0].log_tail());
    assert!(cluster[0].stderr().contains("check its disk"));
    disks[0].go_on();
    cluster[0].start().await;
    assert_eq!(cluster[0].get("/api/keys/a").await.text(), "1");
}
