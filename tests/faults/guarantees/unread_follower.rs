//! The age of a follower's state after a long time without reads.

use std::time::Duration;

use conclave_tests::{Cluster, wait_for};

/// Time without reads on a follower. It spans more heartbeats than a lagging follower keeps track
/// of.
const UNREAD_MS: u64 = 10_000;

const UNREAD_WITHIN: Duration = Duration::from_secs(20);

#[tokio::test]
async fn a_follower_that_nobody_has_read_for_long_knows_how_old_its_state_is() {
    let cluster = Cluster::start().await;
    let leader = &cluster[cluster.leader().await];
    let follower = &cluster[cluster.followers().await[0]];
    leader.put("/api/keys/a", "1").await.expect_status(201);
    cluster.assert_converged().await;
    let unread_from = leader.status_number("uptime_ms").await;
    let until = unread_from + UNREAD_MS;
    wait_for(
        "more heartbeats than are remembered",
        UNREAD_WITHIN,
        async || {
            let now = leader.status_number("uptime_ms").await;
            if now >= until {
                Ok(())
            } else {
                Err(format!("{now} of {until} ms"))
            }
        },
    )
    .await;
    let read = follower.get("/api/keys/a?level=stale").await;
    let age = read
        .expect_status(200)
        .expect_number("conclave-last-contact");
    assert!(age < UNREAD_MS / 4, "{age} ms");
}
