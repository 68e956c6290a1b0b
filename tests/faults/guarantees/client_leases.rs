//! The client crate's leases against real nodes.

use std::time::{Duration, Instant};

use conclave_client::{ChangeKind, Conclave, StreamExt as _, Update};
use conclave_tests::Cluster;
use tokio::task::JoinSet;
use tokio::time::timeout;

const SOON: Duration = Duration::from_secs(30);
const MINUTE: Duration = Duration::from_secs(60);

fn client_of(addresses: &str) -> Conclave {
    let builder = Conclave::builder(addresses).timeout(SOON);
    builder.build().expect("valid addresses")
}

#[tokio::test]
async fn a_lease_is_granted_listed_renewed_and_revoked_with_its_keys() {
    let cluster = Cluster::single().await;
    let client = client_of(&cluster[0].http_address());
    let id = client.grant_lease(MINUTE).send().await.unwrap();
    let chosen = || client.grant_lease(MINUTE).with_id(u64::MAX).send();
    assert_eq!(chosen().await.unwrap(), u64::MAX);
    assert_eq!(chosen().await.unwrap_err().code(), Some("lease_exists"));
    for key in ["/a", "a"] {
        client.put(key, key).lease(id).send().await.unwrap();
    }
    let record = client.get("/a").await.unwrap().unwrap();
    assert_eq!((record.lease, record.value), (Some(id), "/a".into()));
    assert_eq!(client.renew_lease(id).await.unwrap(), MINUTE);
    let lease = client.lease(id).await.unwrap().unwrap();
    assert_eq!(lease.granted_ttl, MINUTE);
    assert_eq!(lease.keys.unwrap(), ["/a", "a"]);

    // More than one page.
    let mut wanted = Vec::new();
    for _ in 0..20 {
        let grants = (0..50).map(|_| client.grant_lease(MINUTE).send());
        let granted = grants.collect::<JoinSet<_>>().join_all().await;
        wanted.extend(granted.into_iter().map(Result::unwrap));
    }
    wanted.extend([id, u64::MAX]);
    wanted.sort_unstable();
    let (mut listing, mut listed) = (client.leases(), Vec::new());
    while let Some(page) = listing.next_page().await.unwrap() {
        listed.extend(page.iter().map(|it| it.id));
    }
    assert_eq!(listed, wanted);

    let revoked = client.revoke_lease(id).send().await.unwrap();
    assert_eq!(revoked.count, Some(2));
    assert_eq!(client.count("").await.unwrap(), 0);
    assert_eq!(client.lease(id).await.unwrap(), None);
    let late = client.renew_lease(id).await.unwrap_err();
    assert_eq!(late.code(), Some("lease_gone"));

    let held = client.hold_lease(MINUTE).await.unwrap();
    let written = held.put("/b", "").send().await.unwrap();
    drop(held);
    let mut watch = client.watch("/").resume(written.revision);
    let Ok(Some(Ok(Update::Change(change)))) = timeout(SOON, watch.next()).await else {
        panic!("a dropped lease was not revoked");
    };
    assert_eq!((change.kind, &*change.key), (ChangeKind::Delete, "/b"));
}

#[tokio::test]
async fn a_held_lease_outlives_its_node_and_is_lost_within_its_ttl() {
    let ttl = Duration::from_secs(3);
    let mut cluster = Cluster::start().await;
    // The client begins at a follower, so that the TTL need not cover an election.
    let leader = cluster.leader().await;
    let order = [1, 2, 0].map(|offset| (leader + offset) % 3);
    let client = client_of(&order.map(|node| cluster[node].http_address()).join(","));
    let held = client.hold_lease(ttl).await.unwrap();
    held.put("a", "1").send().await.unwrap();
    cluster[order[0]].kill();
    assert!(timeout(ttl, held.lost()).await.is_err(), "no renewal");
    assert!(client.get("a").await.unwrap().is_some());

    // The cluster's own count is read later, and still must not be shorter.
    let reliable_until = Instant::now() + held.time_left();
    let lease = client.lease(held.id()).await.unwrap().unwrap();
    assert!(reliable_until <= Instant::now() + lease.ttl + Duration::from_millis(1));

    cluster[order[1]].kill();
    assert!(held.time_left() <= ttl);
    timeout(ttl + Duration::from_secs(1), held.lost())
        .await
        .unwrap();
}
