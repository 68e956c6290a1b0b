//! Locks held by a connection for longer than their TTL, and through outages.

use std::time::{Duration, Instant};

use conclave_tests::api::locks::{
    CONNECTION_TTL, LATE, SOON, assert_held_until, connect, connection, page, waiting,
};
use conclave_tests::secured::secret_at;
use conclave_tests::sse::SseItem;
use conclave_tests::{Cluster, Request, wait_for};

#[tokio::test]
async fn a_connection_is_kept_alive_and_told_when_its_claim_is_gone() {
    let cluster = Cluster::start().await;
    let mut holder = connect(&cluster[0], &connection("l")).await;
    let granted = holder.expect("granted", SOON).await.json();
    let mut waiter = connect(&cluster[1], &connection("l")).await;
    waiter.expect("not_granted", SOON).await;
    // Wait longer than the TTL to show that the claims are renewed.
    for _ in 0..3 {
        for stream in [&mut holder, &mut waiter] {
            let ping = stream.expect("ping", Duration::from_secs(7)).await;
            assert!(!ping.data.is_empty(), "{ping:?}");
        }
    }
    assert_eq!(
        page(&cluster[2], "l").await.json()["token"],
        granted["token"]
    );
    cluster[2]
        .delete("/api/locks/l?force=true")
        .await
        .expect_status(200);
    holder.expect("lost", SOON).await;
    waiter.expect("granted", SOON).await;
}

#[tokio::test]
async fn a_connection_whose_node_is_killed_loses_its_lock_in_time() {
    let mut cluster = Cluster::start().await;
    let node = cluster.followers().await[0];
    let other = (0..3).find(|index| *index != node).expect("another");
    let mut holder = connect(&cluster[node], &connection("l")).await;
    holder.expect("granted", SOON).await;
    let mut waiter = connect(&cluster[other], &connection("l")).await;
    waiter.expect("not_granted", SOON).await;
    let killed = Instant::now();
    cluster[node].kill();
    assert!(matches!(
        holder.next(SOON).await,
        SseItem::Event(_) | SseItem::End(_)
    ));
    waiter.expect("granted", CONNECTION_TTL + LATE).await;
    let took = killed.elapsed();
    assert!(took <= CONNECTION_TTL + LATE, "{took:?}");
}

#[tokio::test]
async fn holder_and_waiter_outlast_an_outage_that_ends_before_their_ttl() {
    /// Covers the renewals at one and two thirds of the TTL, and their waits for a leader.
    const OUTAGE: Duration = Duration::from_millis(8_100);
    let cluster = Cluster::builder().nodes(2).start().await;
    let (leader, follower) = (cluster.leader().await, cluster.followers().await[0]);
    let mut holder = connect(&cluster[leader], &connection("l")).await;
    holder.expect("granted", SOON).await;
    let mut waiter = connect(&cluster[leader], &connection("l")).await;
    waiter.expect("not_granted", SOON).await;
    let began = Instant::now();
    cluster[follower].pause();
    assert_held_until(&mut holder, began + OUTAGE).await;
    cluster[follower].resume();
    assert_held_until(
        &mut holder,
        began + CONNECTION_TTL + Duration::from_millis(500),
    )
    .await;
    drop(holder);
    waiter.expect("granted", SOON).await;
}

#[tokio::test]
async fn a_waiter_keeps_its_position_while_a_frozen_leader_has_its_renewal() {
    let cluster = Cluster::start().await;
    let (leader, node) = (
        &cluster[cluster.leader().await],
        &cluster[cluster.followers().await[0]],
    );
    node.post("/api/locks/l", r#"{"ttl_ms": 60000}"#)
        .await
        .expect_status(200);
    // The wait ends before a new leader is elected, with a renewal that hangs for longer than the TTL.
    let claim = r#"{"owner": "next", "ttl_ms": 4500, "wait_ms": 700}"#;
    let freeze = async {
        wait_for("a waiter", SOON, async || {
            waiting(node, "l")
                .await
                .pop()
                .ok_or_else(|| "none".to_owned())
        })
        .await;
        leader.pause();
    };
    let (answer, ()) = tokio::join!(node.post("/api/locks/l", claim), freeze);
    answer.expect_status(423);
    assert_eq!(waiting(node, "l").await, ["next"]);
}

#[tokio::test]
async fn a_holder_gets_lost_when_its_token_is_revoked_or_its_node_stops() {
    let mut cluster = Cluster::builder().secured().start().await;
    let leader = cluster.leader().await;
    let follower = cluster.followers().await[0];
    let secret = secret_at(&cluster[0].http_address()).unwrap();
    let request = connection("l").token(&secret.token("create job lock:"));
    let mut revoked = connect(&cluster[leader], &request).await;
    revoked.expect("granted", SOON).await;
    let mut stopped = connect(&cluster[follower], &connection("l")).await;
    stopped.expect("not_granted", SOON).await;

    cluster[leader]
        .put("/api/keys/conclave/revoked/job", "")
        .await
        .expect_status(201);
    revoked.expect("lost", SOON).await;
    stopped.expect("granted", SOON).await;

    let mut changes = connect(&cluster[leader], &Request::get("/api/events?types=lock")).await;
    cluster[follower].stop().await;
    stopped.expect("lost", SOON).await;
    assert_eq!(
        changes.expect("lock", SOON).await.json()["change"],
        "released"
    );
}
