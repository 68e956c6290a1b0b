//! The check of a session's owner, on a follower that cannot learn of the session.

use conclave_tests::Cluster;
use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::faults::filler::Filler;
use conclave_tests::faults::loop_disk;
use conclave_tests::http::assert_problem;
use conclave_tests::report::skipped;
use conclave_tests::wait_for;
use serde_json::json;

#[tokio::test]
async fn a_follower_that_lags_renews_for_the_owner_and_for_nobody_else() {
    if let Some(what) = loop_disk::missing() {
        return skipped(&format!("a full disk needs {what}"));
    }
    let cluster = Cluster::builder().disks(96).start().await;
    let (leader, follower) = (cluster.leader().await, cluster.followers().await[0]);
    let (leader, follower) = (&cluster[leader], &cluster[follower]);
    let _filler = Filler::fill(&[follower]);
    let large = "x".repeat(500_000);
    wait_for(
        "a follower that takes no entries",
        RECOVERED_WITHIN,
        async || {
            leader.put("/api/keys/large", &large).await;
            let disk = follower.status().await["disk"].clone();
            (disk["state"] == "full")
                .then_some(())
                .ok_or(disk.to_string())
        },
    )
    .await;
    // A full follower still takes the entries that may have been under way, up to a limit.
    for _ in 0..10 {
        leader
            .put("/api/keys/large", &large)
            .await
            .expect_status(200);
    }
    let claim = json!({"owner": "a", "ttl_ms": 60_000}).to_string();
    let granted = leader.post("/api/locks/l", &claim).await.expect_status(200);
    let (grant, revision) = (granted.json(), granted.expect_number("conclave-revision"));
    let renew = async |owner: &str| {
        let body = json!({"owner": owner, "session": grant["session"]});
        follower.post("/api/locks/l", &body.to_string()).await
    };
    renew("a").await.expect_status(200);
    assert_problem(&renew("b").await, 409, "lock_lost");
    let applied = follower.status_number("applied_index").await;
    assert!(applied < revision, "the follower has caught up");
}
