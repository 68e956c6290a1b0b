//! A leadership transfer that cannot succeed ends by itself, and its error names the target.

use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::faults::filler::Filler;
use conclave_tests::faults::links::DialRule;
use conclave_tests::faults::loop_disk;
use conclave_tests::report::skipped;
use conclave_tests::{Cluster, TestNode, wait_for};

/// Starts two voters. The follower cannot dial the leader, so it can never win an election.
async fn start() -> (Cluster, usize, usize) {
    let cluster = Cluster::builder().nodes(2).links().start().await;
    let (leader, follower) = (cluster.leader().await, cluster.followers().await[0]);
    cluster.links().dials(follower, leader, DialRule::Refused);
    (cluster, leader, follower)
}

async fn wait_works(leader: &TestNode) {
    wait_for("writes and reads again", RECOVERED_WITHIN, async || {
        let written = leader.put("/api/keys/a", "1").await;
        let read = leader.get("/api/keys/a").await;
        match (written.status, read.status) {
            (200 | 201, 200) => Ok(()),
            _ => Err(format!("{written:?}, {read:?}")),
        }
    })
    .await;
}

#[tokio::test]
async fn the_leader_returns_after_a_requested_transfer() {
    let (cluster, leader, follower) = start().await;
    let target = cluster[follower].name();
    let body = format!(r#"{{"to": "{target}"}}"#);
    let refused = cluster[leader].post("/api/cluster/transfer", &body).await;
    let text = refused.expect_status(503).text();
    assert!(text.contains(&format!("`{target}` has not")), "{text}");
    wait_works(&cluster[leader]).await;
}

#[tokio::test]
async fn the_leader_returns_after_the_transfer_for_its_removal() {
    let (cluster, leader, follower) = start().await;
    let member = format!("/api/cluster/members/{}", cluster[leader].name());
    let refused = cluster[leader].delete(&member).await;
    let target = format!("`{}`", cluster[follower].name());
    assert!(matches!(refused.status, 409 | 503), "{refused:?}");
    assert!(refused.text().contains(&target), "{refused:?}");
    wait_works(&cluster[leader]).await;
    cluster.wait_voters(2).await;
}

#[tokio::test]
async fn a_stopping_leader_names_the_target_and_stops() {
    let (mut cluster, leader, follower) = start().await;
    assert_eq!(cluster[leader].stop().await.code(), Some(0));
    let log = cluster[leader].stderr();
    let line = log
        .lines()
        .find(|line| line.contains("without a successor"));
    let target = format!("`{}`", cluster[follower].name());
    assert!(line.is_some_and(|line| line.contains(&target)), "{log}");
}

#[tokio::test]
async fn a_leader_with_a_low_disk_tries_each_voter_once_and_then_serves_reads() {
    if let Some(what) = loop_disk::missing() {
        return skipped(&format!("a full disk needs {what}"));
    }
    let cluster = Cluster::builder().disks(96).links().start().await;
    let (leader, followers) = (&cluster[cluster.leader().await], cluster.followers().await);
    wait_works(leader).await;
    for (from, to) in followers
        .iter()
        .flat_map(|from| (0..3).map(|to| (*from, to)))
    {
        if from != to {
            cluster.links().dials(from, to, DialRule::Refused);
        }
    }
    let filler = Filler::fill(&[leader]);
    for follower in followers {
        let failed = format!("transfer failed: `{}`", cluster[follower].name());
        leader.wait_logs(&[&failed]).await;
    }
    wait_for("a refusal for the disk", RECOVERED_WITHIN, async || {
        let written = leader.put("/api/keys/a", "2").await;
        let read = leader.get("/api/keys/a").await;
        match (written.status, read.status) {
            (507, 200) => Ok(()),
            _ => Err(format!("{written:?}, {read:?}")),
        }
    })
    .await;
    drop(filler);
    wait_works(leader).await;
}
