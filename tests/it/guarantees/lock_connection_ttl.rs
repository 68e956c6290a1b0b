//! Locks held by a connection for longer than their TTL, and through a killed node.

use std::time::{Duration, Instant};

use conclave_tests::Cluster;
use conclave_tests::api::locks::{LATE, SOON, connect, connection, page};
use conclave_tests::sse::SseItem;

/// The TTL of an open connection's claim.
const CONNECTION_TTL: Duration = Duration::from_secs(10);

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
