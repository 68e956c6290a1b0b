//! Only the leader's links are slower than `-round-trip`. The leader goes on, or is replaced.

use std::time::Duration;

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
