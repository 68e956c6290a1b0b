//! Only the leader's links are slower than `-round-trip`. The leader goes on, or is replaced.

use std::time::Duration;

use conclave_tests::faults::links::DialRule;
use conclave_tests::wait::keep_fault_for;
use conclave_tests::{Cluster, wait_for};

/// Longer than the leader lease, so that only heartbeats can renew the lease.
const WRITE_GAP: Duration = Duration::from_millis(1_500);
const GO_ON_WITHIN: Duration = Duration::from_secs(10);

async fn sparse_writes_go_on(round_trip: Duration) {
    let cluster = Cluster::builder().links().start().await;
    let leader = cluster.leader().await;
    let followers = cluster.followers().await;
    for &follower in &followers {
        cluster.links().detour(leader, follower, round_trip);
    }
    for follower in followers {
        keep_fault_for(WRITE_GAP).await;
        wait_for("a write through a follower", GO_ON_WITHIN, async || {
            let answer = cluster[follower].put("/api/keys/a", "1").await;
            (answer.status < 300)
                .then_some(())
                .ok_or(format!("{answer:?}"))
        })
        .await;
    }
    cluster.links().heal();
    cluster.assert_converged().await;
}

#[tokio::test]
async fn sparse_writes_go_on_while_the_leader_is_200_ms_away() {
    sparse_writes_go_on(Duration::from_millis(200)).await;
}

#[tokio::test]
async fn sparse_writes_go_on_while_the_leader_is_1_s_away() {
    sparse_writes_go_on(Duration::from_secs(1)).await;
}

/// The voter misses the new leader's first request. A search of its log would take many round trips,
/// and send it entries that it has.
#[tokio::test]
async fn a_distant_voter_that_missed_an_election_gets_only_the_entries_that_it_lacks() {
    const VALUE_BYTES: usize = 100_000;
    let cluster = Cluster::builder().links().start().await;
    let leader = cluster.leader().await;
    let followers = cluster.followers().await;
    let [successor, distant] = [followers[0], followers[1]];
    for _ in 0..80 {
        let written = cluster[leader]
            .put("/api/keys/large", &"x".repeat(VALUE_BYTES))
            .await;
        assert!(written.status < 300, "{written:?}");
    }
    cluster.assert_converged().await;

    let links = cluster.links();
    links.isolate(distant);
    links.dials(successor, distant, DialRule::Refused);
    let target = format!(r#"{{"to": "{}"}}"#, cluster[successor].name());
    cluster[leader]
        .post("/api/cluster/transfer", &target)
        .await
        .expect_status(200);
    keep_fault_for(WRITE_GAP).await;
    cluster[successor]
        .put("/api/keys/missed", "1")
        .await
        .expect_status(201);

    let before = links.carried(successor, distant);
    links.heal();
    links.detour(successor, distant, Duration::from_millis(450));
    wait_for("the voter has the write", 3 * GO_ON_WITHIN, async || {
        let read = cluster[distant].get("/api/keys/missed?level=stale").await;
        (read.status == 200)
            .then_some(())
            .ok_or(format!("{read:?}"))
    })
    .await;
    let sent = links.carried(successor, distant) - before;
    assert!(sent < VALUE_BYTES as u64, "{sent} bytes were sent");
}
