//! Waiters and holders of locks and elections on a follower that gets heartbeats, but no entries.

use std::time::{Duration, Instant};

use conclave_tests::api::locks::{assert_held_until, connect, connection, hold, page, waiting};
use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::etcd::json::encode;
use conclave_tests::etcd::messages::{LockRequest, LockResponse};
use conclave_tests::etcd::{GrpcClient, JsonClient, ServedCluster};
use conclave_tests::http::assert_problem;
use conclave_tests::secured::secret_at;
use conclave_tests::sse::EventStream;
use conclave_tests::{Cluster, Request, TestNode, wait_for};
use serde_json::json;

/// Heartbeats pass a link that carries no message above this size.
const SMALL_MESSAGE_BYTES: usize = 4_000;
const TOLD_WITHIN: Duration = Duration::from_secs(15);

/// Keeps all further entries from a follower, until the links are healed.
async fn block_entries(cluster: &Cluster, leader: usize, stuck: usize) {
    cluster.assert_converged().await;
    let links = cluster.links();
    links.largest_request(leader, stuck, SMALL_MESSAGE_BYTES);
    let large = "x".repeat(100 * SMALL_MESSAGE_BYTES);
    let written = cluster[leader].put("/api/keys/large", &large).await;
    written.expect_status(201);
}

/// Joins the queue of `job` with a connection.
async fn queue(node: &TestNode) -> EventStream {
    let mut waiter = connect(node, &connection("job")).await;
    waiter.expect("not_granted", TOLD_WITHIN).await;
    waiter
}

/// Returns the sessions that wait for `job`, once there are `count`.
async fn sessions(leader: &TestNode, count: usize) -> Vec<String> {
    wait_for("the waiters", RECOVERED_WITHIN, async || {
        let lock = page(leader, "job").await.json();
        let next = lock["next"].as_array().into_iter().flatten();
        let sessions = Vec::from_iter(next.filter_map(|it| it["session"].as_str().map(From::from)));
        (sessions.len() == count)
            .then_some(sessions)
            .ok_or_else(|| lock.to_string())
    })
    .await
}

async fn wait_for_keys(leader: &mut JsonClient, count: &str) {
    let queue = json!({"key": encode(b"job/"), "range_end": encode(b"job0")});
    wait_for("the waiters' keys", RECOVERED_WITHIN, async || {
        let keys = leader.ok("kv/range", &queue).await;
        (keys["count"] == count)
            .then_some(())
            .ok_or_else(|| keys.to_string())
    })
    .await;
}

/// Returns a cluster with the leases 1 to 3, its leader and a follower. Lease 1 holds `job`.
async fn with_held_job() -> (ServedCluster, usize, usize) {
    let served = ServedCluster::start(Cluster::builder().links()).await;
    let leader = served.cluster.leader().await;
    let mut client = served.client(leader);
    for id in 1..=3 {
        let lease = json!({"ID": id, "TTL": 600});
        client.ok("lease/grant", &lease).await;
    }
    let lock = json!({"name": encode(b"job"), "lease": 1});
    client.ok("lock/lock", &lock).await;
    let follower = served.cluster.followers().await[0];
    (served, leader, follower)
}

#[tokio::test]
async fn connections_get_a_lock_in_order_and_keep_it_when_their_node_catches_up() {
    let cluster = Cluster::builder().links().start().await;
    let (leader, stuck) = (cluster.leader().await, cluster.followers().await[0]);
    let holder = hold(&cluster[leader], "job").await;
    let mut early = queue(&cluster[stuck]).await;
    block_entries(&cluster, leader, stuck).await;
    let mut late = queue(&cluster[stuck]).await;
    let mut last = queue(&cluster[stuck]).await;

    drop(holder);
    early.expect("granted", TOLD_WITHIN).await;
    let broken = cluster[leader].delete("/api/locks/job?force=true").await;
    broken.expect_status(200);
    early.expect("lost", TOLD_WITHIN).await;
    let granted = late.expect("granted", TOLD_WITHIN).await.json();

    cluster.links().heal();
    cluster.assert_converged().await;
    for stream in [&mut late, &mut last] {
        assert_held_until(stream, Instant::now() + Duration::from_millis(200)).await;
    }
    let lock = page(&cluster[stuck], "job").await.json();
    assert_eq!(lock["token"], granted["token"]);
    drop(late);
    last.expect("granted", TOLD_WITHIN).await;
}

#[tokio::test]
async fn a_revoked_waiter_is_refused_its_grant_and_audited() {
    let cluster = Cluster::builder().links().secured().start().await;
    let (leader, stuck) = (cluster.leader().await, cluster.followers().await[0]);
    let secret = secret_at(&cluster[stuck].http_address()).expect("a secured node");
    let request = connection("job").token(&secret.token("create leaked lock:"));
    let holder = hold(&cluster[leader], "job").await;
    let mut revoked = connect(&cluster[stuck], &request).await;
    revoked.expect("not_granted", TOLD_WITHIN).await;
    let mut next = queue(&cluster[leader]).await;
    block_entries(&cluster, leader, stuck).await;
    for name in ["leaked", "probe"] {
        let path = format!("/api/keys/conclave/revoked/{name}");
        cluster[leader].put(&path, "").await.expect_status(201);
    }
    // A node trusts its own state for two seconds, and only then asks the leader about revocations.
    let probe = Request::put("/api/keys/a", "").token(&secret.token("create probe write:"));
    wait_for("the revocations hold", RECOVERED_WITHIN, async || {
        let answer = cluster[stuck].send(&probe).await;
        let is_refused = answer.text().contains("was revoked");
        is_refused.then_some(()).ok_or_else(|| answer.text())
    })
    .await;

    drop(holder);
    let (events, _end) = revoked.ended_within(TOLD_WITHIN).await.unwrap();
    assert!(events.iter().all(|it| it.name == "ping"), "{events:?}");
    next.expect("granted", TOLD_WITHIN).await;
    let line = "audit: refused as unauthenticated: GET /api/locks/job token=leaked ";
    cluster[stuck].wait_logs(&[line]).await;
    let metrics = cluster[stuck].get("/metrics").await.text();
    // The probe and the waiter.
    let counted = "conclave_refused_total{code=\"unauthenticated\"} 2\n";
    assert!(metrics.contains(counted), "{metrics}");
}

#[tokio::test]
async fn a_request_that_waits_learns_of_its_grant_or_of_the_end_of_its_claim() {
    let cluster = Cluster::builder().links().start().await;
    let (leader, stuck) = (cluster.leader().await, cluster.followers().await[0]);
    let holder = hold(&cluster[leader], "job").await;
    block_entries(&cluster, leader, stuck).await;

    // Neither a renewal nor the end of the wait is due during the test.
    let body = r#"{"ttl_ms": 3600000, "wait_ms": 3600000}"#;
    let (request, leader) = (Request::post("/api/locks/job", body), &cluster[leader]);
    let remove_second = async {
        let session = &sessions(leader, 2).await[1];
        let path = format!("/api/locks/job?session={session}");
        leader.delete(&path).await.expect_status(200);
    };
    let second_then_release = async {
        sessions(leader, 1).await;
        let (removed, ()) = tokio::join!(cluster[stuck].send(&request), remove_second);
        assert_problem(&removed, 409, "lock_lost");
        drop(holder);
    };
    let (first, ()) = tokio::join!(cluster[stuck].send(&request), second_then_release);
    first.expect_status(200);
    assert!(waiting(leader, "job").await.is_empty());
}

#[tokio::test]
async fn etcd_locks_are_granted_in_order_and_a_catch_up_grants_none() {
    let (served, leader, stuck) = with_held_job().await;
    let mut client = served.client(leader);
    let grpc = GrpcClient::connect(&served.addresses[stuck]).await;
    let lock = |lease| {
        let name = "job".to_owned();
        grpc.begin_lock("Lock", &LockRequest { name, lease })
    };
    let early = lock(2);
    wait_for_keys(&mut client, "2").await;
    block_entries(&served.cluster, leader, stuck).await;
    let late = lock(3);
    wait_for_keys(&mut client, "3").await;

    let unlock = |key: &[u8]| json!({"key": encode(key)});
    client.ok("lock/unlock", &unlock(b"job/1")).await;
    assert_eq!(early.only::<LockResponse>().await.key, "job/2");
    let last = lock(1);
    wait_for_keys(&mut client, "3").await;
    let mut lagging = served.client(stuck);
    lagging.ok("lock/unlock", &unlock(b"job/2")).await;
    assert_eq!(late.only::<LockResponse>().await.key, "job/3");

    served.cluster.links().heal();
    served.cluster.assert_converged().await;
    wait_for_keys(&mut lagging, "2").await;
    let unlocked = lagging.ok("lock/unlock", &unlock(b"job/3")).await;
    let header = last.only::<LockResponse>().await.header.expect("a header");
    assert_eq!(unlocked["header"]["revision"], header.revision.to_string());
}

#[tokio::test]
async fn an_election_runs_for_clients_that_require_a_leader() {
    let (served, leader, stuck) = with_held_job().await;
    block_entries(&served.cluster, leader, stuck).await;
    let strict = || {
        served
            .client(stuck)
            .header("Grpc-Metadata-hasleader", "true")
    };
    let campaign = |lease: i64| json!({"name": encode(b"job"), "lease": lease});
    let revoke_third = async {
        let mut client = served.client(leader);
        wait_for_keys(&mut client, "3").await;
        client.ok("lease/revoke", &json!({"ID": 3})).await;
    };
    let third_then_vacancy = async {
        let (mut client, mut third, request) = (served.client(leader), strict(), campaign(3));
        wait_for_keys(&mut client, "2").await;
        let expired = third.refused("election/campaign", &request, (2, "session is expired"));
        tokio::join!(expired, revoke_third);
        client.ok("lease/revoke", &json!({"ID": 1})).await;
    };
    let (mut client, request) = (strict(), campaign(2));
    let (won, ()) = tokio::join!(client.ok("election/campaign", &request), third_then_vacancy);

    let proclaim = json!({"leader": won["leader"], "value": encode(b"new")});
    client.ok("election/proclaim", &proclaim).await;
    let name = json!({"name": encode(b"job")});
    let shown = client.ok("election/leader", &name).await;
    assert_eq!(shown["kv"]["value"], encode(b"new"));
    let resign = json!({"leader": won["leader"]});
    client.ok("election/resign", &resign).await;
    let no_leader = (2, "election: no leader");
    client.refused("election/leader", &name, no_leader).await;
}
