//! Clients write more than a link carries. They are slowed or refused, and locks and leases stay.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use conclave_tests::api::leases::grant;
use conclave_tests::api::locks::{CONNECTION_TTL, assert_held_until, hold};
use conclave_tests::report::measured;
use conclave_tests::wait::keep_fault_for;
use conclave_tests::{Cluster, TestNode};
use futures::future::join_all;

/// 10 Mbit/s, in bytes per second.
const NARROW: u64 = 1_250_000;
/// One value from each writer fills the link for longer than a lock's TTL.
const WRITERS: usize = 14;
const VALUE_BYTES: usize = 1_000_000;
const LEASE_TTL_MS: u64 = 6_000;
/// The pause between renewals, and after a refused write.
const PAUSE: Duration = Duration::from_secs(1);

/// Returns the status of each write.
async fn write_until(node: &TestNode, end: Instant) -> Vec<u16> {
    let value = "x".repeat(VALUE_BYTES);
    let mut statuses = Vec::new();
    while Instant::now() < end {
        let status = node.put("/api/keys/bulk", &value).await.status;
        statuses.push(status);
        if status >= 300 {
            keep_fault_for(PAUSE).await;
        }
    }
    statuses
}

async fn renew_until(node: &TestNode, lease: &str, end: Instant) {
    while Instant::now() < end {
        keep_fault_for(PAUSE).await;
        let renewal = node.post(&format!("/api/leases/{lease}/renew"), "").await;
        assert_eq!(
            renewal.status,
            200,
            "renewal on {}: {renewal:?}",
            node.name()
        );
    }
}

/// Writes through `entry`, whose links to `peers` are narrow. Every node holds a lock and a lease.
async fn overload(cluster: &Cluster, entry: usize, peers: &[usize]) {
    let mut claims = Vec::new();
    for node in cluster.nodes() {
        claims.push((
            node,
            hold(node, node.name()).await,
            grant(node, LEASE_TTL_MS).await,
        ));
    }
    let links = cluster.links();
    for &peer in peers {
        links.rate(entry, peer, Some(NARROW));
        links.rate(peer, entry, Some(NARROW));
    }
    let end = Instant::now() + CONNECTION_TTL;
    let writes = join_all((0..WRITERS).map(|_| write_until(&cluster[entry], end)));
    let kept = join_all(claims.iter_mut().map(async |(node, holder, lease)| {
        tokio::join!(
            assert_held_until(holder, end),
            renew_until(node, lease, end)
        );
    }));
    let (statuses, _) = tokio::join!(writes, kept);
    let mut counts = BTreeMap::new();
    for status in statuses.concat() {
        *counts.entry(status).or_insert(0) += 1;
    }
    measured(&format!("bulk writes by status: {counts:?}"));
    assert!(
        counts.keys().all(|it| matches!(it, 200 | 201 | 429)),
        "{counts:?}"
    );
    assert!(counts.get(&200) >= Some(&3), "too few writes: {counts:?}");
    links.heal();
    cluster.assert_converged().await;
}

#[tokio::test]
async fn bulk_writes_on_the_leader_end_no_lock_or_lease() {
    let cluster = Cluster::builder().links().start().await;
    overload(&cluster, cluster.leader().await, &cluster.followers().await).await;
}

#[tokio::test]
async fn bulk_writes_through_a_follower_end_no_lock_or_lease() {
    let cluster = Cluster::builder().links().start().await;
    let follower = cluster.followers().await[0];
    overload(&cluster, follower, &[cluster.leader().await]).await;
}
