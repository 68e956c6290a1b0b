//! The services `Lock` and `Election`.

use std::time::Duration;

use conclave_tests::etcd::messages::{LockRequest, LockResponse, frame};
use conclave_tests::etcd::{GrpcClient, GrpcStream, JsonClient, ServedCluster, json as field};
use conclave_tests::wait_for;
use serde_json::{Value, json};

use super::security::{client, secured};
use super::{base64, below, pair, put, with};

const SOON: Duration = Duration::from_secs(60);

/// Dropping the result cancels the call.
fn lock(grpc: &GrpcClient, name: &str, lease: i64) -> GrpcStream {
    let mut call = grpc.open_with(http::Request::post("http://localhost/v3lockpb.Lock/Lock"));
    call.send(frame(&LockRequest {
        name: name.to_owned(),
        lease,
    }));
    call.close();
    call
}

pub(super) async fn with_leases(ids: &[i64]) -> (ServedCluster, JsonClient, GrpcClient) {
    let served = ServedCluster::single().await;
    let mut client = served.client(0);
    for id in ids {
        client
            .ok("lease/grant", &json!({"ID": id, "TTL": 3_600}))
            .await;
    }
    let grpc = GrpcClient::connect(&served.addresses[0]).await;
    (served, client, grpc)
}

/// Waits until the number at `pointer` in a range below `prefix` is `wanted`.
pub(super) async fn reach(client: &mut JsonClient, prefix: &str, pointer: &str, wanted: u64) {
    wait_for(pointer, SOON, async || {
        let range = client
            .ok("kv/range", &with(&below(prefix), &json!({"limit": 5})))
            .await;
        let number = range.pointer(pointer).and_then(field::number).unwrap_or(0);
        (number == wanted).then_some(()).ok_or(range.to_string())
    })
    .await;
}

#[tokio::test]
async fn a_lock_goes_to_the_oldest_waiter_that_is_still_there() {
    let (_served, mut client, grpc) = with_leases(&[1, 2, 26, -27]).await;
    // The key of a client that locks without the service.
    put(&mut client, "job/ff", "").await;
    let mut waiters = Vec::new();
    for (count, lease) in (2..).zip([1, 2, 26, -27]) {
        waiters.push(lock(&grpc, "job", lease));
        reach(&mut client, "job/", "/count", count).await;
    }
    let [leaving, expiring, first, second] = waiters.try_into().unwrap();
    drop(leaving);
    reach(&mut client, "job/", "/count", 4).await;
    client.ok("lease/revoke", &json!({"ID": 2})).await;
    assert_eq!(expiring.status().await, "2");
    for (holder, waiter, key) in [("job/ff", first, "job/1a"), ("job/1a", second, "job/-1b")] {
        let unlocked = client
            .ok("lock/unlock", &json!({"key": base64(holder)}))
            .await;
        let granted: LockResponse = waiter.only().await;
        assert_eq!(
            (granted.key.as_str(), granted.header.unwrap().revision),
            (key, super::revision(&unlocked))
        );
    }
    let unknown = json!({"name": base64("job"), "lease": 9});
    client
        .refused("lock/lock", &unknown, (2, "requested lease not found"))
        .await;
}

#[tokio::test]
async fn a_repeated_call_keeps_its_place_when_the_first_one_leaves() {
    let (_served, mut client, grpc) = with_leases(&[1, 2]).await;
    put(&mut client, "job/ff", "").await;
    let first = lock(&grpc, "job", 1);
    reach(&mut client, "job/", "/count", 2).await;
    let (other, again) = (lock(&grpc, "job", 2), lock(&grpc, "job", 1));
    reach(&mut client, "job/", "/count", 3).await;
    reach(&mut client, "job/", "/kvs/0/version", 2).await;
    drop((first, other));
    reach(&mut client, "job/", "/count", 2).await;
    client
        .ok("lock/unlock", &json!({"key": base64("job/ff")}))
        .await;
    assert_eq!(again.only::<LockResponse>().await.key, "job/1");
}

#[tokio::test]
async fn more_waiters_than_call_slots_block_no_call_and_leave_no_key() {
    const WAITERS: u64 = 1_100;
    let (_served, mut client, grpc) = with_leases(&[1]).await;
    let holders: Vec<_> = (0..WAITERS).map(|n| format!("jobs/{n}/ff")).collect();
    grpc.put_all(&holders, 0).await;
    let waiters: Vec<_> = (0..WAITERS)
        .map(|n| lock(&grpc, &format!("jobs/{n}"), 1))
        .collect();
    reach(&mut client, "jobs/", "/count", 2 * WAITERS).await;
    grpc.put_all(&["other".to_owned()], 1).await;
    drop(waiters);
    reach(&mut client, "jobs/", "/count", WAITERS).await;
}

#[tokio::test]
async fn a_node_that_stops_ends_its_waiters_and_removes_their_keys() {
    let (mut served, mut client, grpc) = with_leases(&[1]).await;
    // Without a lease, a lock gets one.
    client
        .ok("lock/lock", &json!({"name": base64("job")}))
        .await;
    let waiter = lock(&grpc, "job", 1);
    reach(&mut client, "job/", "/count", 2).await;
    let (_, status) = tokio::join!(served.cluster[0].stop(), waiter.status());
    assert_eq!(status, "14");
    served.cluster[0].start().await;
    let left = served.client(0).ok("kv/range", &below("job/")).await;
    assert!(
        left["count"] == "1" && left["kvs"][0]["lease"].is_string(),
        "{left}"
    );
}

#[tokio::test]
async fn an_observer_sees_each_leader_and_each_proclamation() {
    let (served, mut client, _grpc) = with_leases(&[1, 2]).await;
    let name = json!({"name": base64("boss")});
    let candidate =
        |lease: u8, value| with(&name, &json!({"lease": lease, "value": base64(value)}));
    client
        .refused("election/leader", &name, (2, "election: no leader"))
        .await;
    let mut observer = client
        .stream("election/observe", std::slice::from_ref(&name))
        .await;
    let first = client.ok("election/campaign", &candidate(1, "one")).await;
    assert_eq!(observer.next().await["kv"]["value"], base64("one"));
    let (mut other, request) = (served.client(0), candidate(2, "two"));
    let second = tokio::spawn(async move { other.ok("election/campaign", &request).await });
    reach(&mut client, "boss/", "/count", 2).await;
    let says = |won: &Value, value| json!({"leader": won["leader"], "value": base64(value)});
    for value in ["a", "b"] {
        client.ok("election/proclaim", &says(&first, value)).await;
    }
    assert!(!second.is_finished());
    client.ok("election/resign", &says(&first, "")).await;
    assert_eq!(second.await.unwrap()["leader"]["key"], base64("boss/2"));
    for value in ["a", "b", "two"] {
        assert_eq!(observer.next().await["kv"]["value"], base64(value));
    }
    client
        .refused(
            "election/proclaim",
            &says(&first, "late"),
            (2, "election: not leader"),
        )
        .await;
    assert_eq!(
        client.ok("election/leader", &name).await["kv"]["value"],
        base64("two")
    );
}

#[tokio::test]
async fn locks_and_elections_need_the_permissions_of_their_keys() {
    let served = secured().await;
    let mut jobs = client(&served, "jobs write:jobs/ read:shared/");
    let name = |name| json!({"name": base64(name)});
    jobs.ok("lock/lock", &name("jobs")).await;
    let leader = json!({"leader": {"key": base64("shared/1")}});
    for (call, body) in [
        ("lock/lock", name("shared")),
        ("lock/unlock", pair("shared/1", "")),
        ("election/campaign", name("shared")),
        ("election/proclaim", leader.clone()),
        ("election/resign", leader),
        ("election/leader", name("other")),
    ] {
        jobs.refused(call, &body, (7, "permission denied")).await;
    }
    let observed = jobs
        .stream("election/observe", &[name("other")])
        .await
        .next()
        .await;
    assert_eq!(observed["error"]["grpc_code"], 7);
}

#[tokio::test]
async fn a_proclamation_without_a_lease_leaves_the_key_leased() {
    let (_served, mut client, _grpc) = with_leases(&[1]).await;
    let request = json!({"name": base64("boss"), "lease": 1});
    let mut won = client.ok("election/campaign", &request).await;
    won["leader"]["lease"] = Value::Null;
    client.ok("election/proclaim", &won).await;
    let key = client.ok("election/leader", &request).await["kv"].clone();
    assert!(key["version"] == "2" && key["lease"].is_string(), "{key}");
}

#[tokio::test]
async fn a_waiter_whose_token_ends_leaves_no_key() {
    let served = secured().await;
    let (mut admin, mut jobs) = (
        client(&served, "boss admin"),
        client(&served, "jobs write:job/"),
    );
    put(&mut admin, "job/ff", "").await;
    jobs.ok("lease/grant", &json!({"ID": 1, "TTL": 3_600}))
        .await;
    let request = json!({"name": base64("job"), "lease": 1});
    let revoke = async {
        reach(&mut admin, "job/", "/count", 2).await;
        put(&mut admin, "conclave/revoked/jobs", "").await;
        reach(&mut admin, "job/", "/count", 1).await;
    };
    tokio::join!(
        jobs.refused("lock/lock", &request, (16, "invalid auth token")),
        revoke
    );
}

#[tokio::test]
async fn a_repeated_lock_keeps_the_value_and_a_repeated_campaign_replaces_it() {
    let (_served, mut client, _) = with_leases(&[1]).await;
    let request = json!({"name": base64("job"), "lease": 1});
    client.ok("lock/lock", &request).await;
    client
        .ok(
            "kv/put",
            &with(&pair("job/1", "host"), &json!({"lease": 1})),
        )
        .await;
    for (call, value) in [
        ("lock/lock", json!(base64("host"))),
        ("election/campaign", Value::Null),
    ] {
        client.ok(call, &request).await;
        assert_eq!(
            client.ok("kv/range", &below("job/")).await["kvs"][0]["value"],
            value
        );
    }
}
