//! A one-way firewall: the leader can connect to its peers, but they cannot connect to the leader.

use std::time::{Duration, Instant};

use conclave_tests::Cluster;
use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::faults::go_on::wait_written;
use conclave_tests::faults::links::DialRule;
use conclave_tests::report::measured;

/// Timeout for writes to succeed through the followers again.
const GO_ON_WITHIN: Duration = Duration::from_secs(5);

pub(crate) async fn write_through_followers(cluster: Cluster, dials: DialRule) {
    let leader = cluster.leader().await;
    let followers = cluster.followers().await;
    for &follower in &followers {
        wait_written(&cluster[follower], RECOVERED_WITHIN).await;
    }
    let links = cluster.links();
    for &follower in &followers {
        links.dials(follower, leader, dials);
        // Existing connections would otherwise stay open.
        links.reset(follower, leader);
    }
    let began = Instant::now();
    for &follower in &followers {
        let left = GO_ON_WITHIN.saturating_sub(began.elapsed());
        wait_written(&cluster[follower], left).await;
    }
    measured(&format!(
        "writes through followers went on {:.1} s after the leader could no longer be dialled ({dials:?})",
        began.elapsed().as_secs_f64()
    ));
    wait_written(&cluster[leader], RECOVERED_WITHIN).await;
    links.heal();
    cluster.assert_converged().await;
}

#[tokio::test]
async fn writes_through_followers_go_on_when_the_leader_drops_their_connections() {
    let cluster = Cluster::builder().links().alone().start().await;
    write_through_followers(cluster, DialRule::Dropped).await;
}

/// On slow disks, a new leader's first heartbeats are answered long before its first commit.
#[tokio::test]
async fn a_leader_that_was_elected_on_slow_disks_need_not_be_dialled() {
    let Some((cluster, disks)) =
        crate::disk::slow_disks::start(Cluster::builder().links().alone()).await
    else {
        return;
    };
    disks
        .iter()
        .for_each(|disk| disk.slow_down(Duration::from_millis(150)));
    cluster[0]
        .post("/api/cluster/transfer", "")
        .await
        .expect_status(200);
    wait_written(&cluster[0], RECOVERED_WITHIN).await;
    disks.iter().for_each(|disk| disk.go_on());
    write_through_followers(cluster, DialRule::Refused).await;
}
