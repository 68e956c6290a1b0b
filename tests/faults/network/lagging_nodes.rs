//! Followers and read replicas behind a narrow link: what they serve, and what they report.

use std::time::{Duration, Instant};

use conclave_client::{Conclave, StreamExt as _, Update};
use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::etcd::json::encode;
use conclave_tests::etcd::{JsonClient, ServedCluster};
use conclave_tests::http::assert_problem;
use conclave_tests::secured::secret_at;
use conclave_tests::{Client, Cluster, Ports, Request, TestNode, wait_for};
use futures::future::join_all;
use serde_json::json;

const VALUE_BYTES: usize = 500_000;
/// Bytes per second of a link of 8 Mbit/s.
const NARROW: u64 = 1_000_000;
/// Heartbeats pass a link that carries no message above this size, and values do not.
pub(super) const SMALL_MESSAGE_BYTES: usize = 4_000;
/// A state counts as behind at an age of 4.8 s.
const BEHIND_WITHIN: Duration = Duration::from_secs(15);
const NO_LEADER: &str = "etcdserver: no leader";
const TIMED_OUT: (u64, &str) = (14, "etcdserver: request timed out");

async fn import(node: &TestNode, values: usize) {
    for number in 0..values {
        let path = format!("/api/keys/large/{number}");
        let written = node.put(&path, &"x".repeat(VALUE_BYTES)).await;
        written.expect_status(201);
    }
}

async fn wait_status(address: &str, path: &str, status: u16, limit: Duration) {
    wait_for(&format!("{status} for {path}"), limit, async || {
        let answer = Client::new(address).send(&Request::get(path)).await;
        match answer.map_err(|error| error.to_string())? {
            answer if answer.status == status => Ok(()),
            answer => Err(format!("{answer:?}")),
        }
    })
    .await;
}

/// Returns a cluster with one key, and a follower that gets heartbeats but no more entries.
pub(super) async fn with_stuck_follower() -> (ServedCluster, usize) {
    let served = ServedCluster::start(Cluster::builder().links()).await;
    let stuck = block_entries(&served.cluster).await;
    (served, stuck)
}

/// Writes the key `a`, and then keeps all further entries from one follower, which it returns.
pub(super) async fn block_entries(cluster: &Cluster) -> usize {
    let (leader, stuck) = (cluster.leader().await, cluster.followers().await[0]);
    let written = cluster[leader].put("/api/keys/a", "1").await;
    written.expect_status(201);
    cluster.assert_converged().await;
    let links = cluster.links();
    links.largest_request(leader, stuck, SMALL_MESSAGE_BYTES);
    import(&cluster[leader], 1).await;
    stuck
}

#[tokio::test]
async fn a_node_that_is_behind_is_unready_and_ends_only_streams_that_need_changes() {
    let (served, stuck) = with_stuck_follower().await;
    let (node, etcd) = (&served.cluster[stuck], &served.addresses[stuck]);
    let leader = served.cluster.leader().await;
    let lease = json!({"ID": 7, "TTL": 600});
    served.client(leader).ok("lease/grant", &lease).await;
    let strict = || JsonClient::new(etcd).header("Grpc-Metadata-hasleader", "true");
    let create = [json!({"create_request": {"key": encode(b"a")}})];
    let mut watch = strict().stream("watch", &create).await;
    assert_eq!(watch.next().await["created"], true);
    let mut ordinary = served.client(stuck).stream("watch", &create).await;
    assert_eq!(ordinary.next().await["created"], true);

    wait_status(&node.http_address(), "/readyz", 503, BEHIND_WITHIN).await;
    assert!(node.get("/readyz").await.text().contains("is behind"));
    wait_status(etcd, "/health", 503, RECOVERED_WITHIN).await;
    assert_eq!(watch.next().await["error"]["message"], NO_LEADER);
    let refused = node.get("/api/events").await;
    assert_problem(&refused, 503, "no_leader");

    for path in [
        "/readyz?level=stale",
        "/api/keys/a?level=stale",
        "/api/keys/a?level=default",
    ] {
        node.get(path).await.expect_status(200);
    }
    wait_status(etcd, "/health?serializable=true", 200, RECOVERED_WITHIN).await;
    let mut renewals = strict().stream("lease/keepalive", &[lease]).await;
    assert_eq!(renewals.next().await["TTL"], "600");
    let read = node.get("/api/keys/a").await;
    assert_problem(&read, 503, "not_caught_up");
    let range = json!({"key": encode(b"a")});
    strict().refused("kv/range", &range, TIMED_OUT).await;

    served.cluster.links().heal();
    wait_status(&node.http_address(), "/readyz", 200, BEHIND_WITHIN).await;
    node.put("/api/keys/a", "2").await.expect_status(200);
    assert!(ordinary.next().await["events"].is_array());
}

#[tokio::test]
async fn a_watch_of_the_client_crate_leaves_a_node_that_is_behind() {
    let cluster = Cluster::builder().links().start().await;
    let node = &cluster[block_entries(&cluster).await];
    let applied = node.status_number("revision").await;
    let client = Conclave::new(&node.http_address()).expect("a valid address");
    let mut watch = client.watch("large/").resume(applied);
    let update = tokio::time::timeout(BEHIND_WITHIN + RECOVERED_WITHIN, watch.next()).await;
    match update.expect("an update from another node") {
        Some(Ok(Update::Change(change))) => assert_eq!(change.key, "large/0"),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn writes_through_a_lagging_node_fail_no_serializable_read() {
    let (served, stuck) = with_stuck_follower().await;
    let mut client = served.client(stuck);
    let put = json!({"key": encode(b"b"), "value": encode(b"1")});
    client.ok("kv/put", &put).await;
    let written = served.cluster[stuck].put("/api/keys/c", "1").await;
    written.expect_status(201);
    let range = json!({"key": encode(b"a"), "serializable": true});
    assert_eq!(client.ok("kv/range", &range).await["count"], "1");
    let create = [json!({"create_request": {"key": encode(b"a")}})];
    let mut watch = client.stream("watch", &create).await;
    assert_eq!(watch.next().await["created"], true);
}

#[tokio::test]
async fn a_lagging_node_grants_a_free_lock_with_or_without_a_lease() {
    let (served, stuck) = with_stuck_follower().await;
    let mut leader = served.client(served.cluster.leader().await);
    leader
        .ok("lease/grant", &json!({"ID": 7, "TTL": 600}))
        .await;
    for (name, lease) in [(b"one", 7), (b"two", 0)] {
        let lock = json!({"name": encode(name), "lease": lease});
        let granted = served.client(stuck).ok("lock/lock", &lock).await;
        let range = json!({"key": granted["key"]});
        assert_eq!(leader.ok("kv/range", &range).await["count"], "1");
    }
}

#[tokio::test]
async fn a_lagging_node_that_stops_removes_the_keys_of_its_waiters() {
    let (mut served, stuck) = with_stuck_follower().await;
    let mut leader = served.client(served.cluster.leader().await);
    leader
        .ok("lease/grant", &json!({"ID": 7, "TTL": 600}))
        .await;
    leader
        .ok("lock/lock", &json!({"name": encode(b"job")}))
        .await;
    let queue = json!({"key": encode(b"job/"), "range_end": encode(b"job0")});
    let lock = json!({"name": encode(b"job"), "lease": 7});
    let mut waiter = served.client(stuck);
    let stop = async {
        wait_for("the waiter's key", RECOVERED_WITHIN, async || {
            let keys = leader.ok("kv/range", &queue).await;
            (keys["count"] == "2")
                .then_some(())
                .ok_or_else(|| keys.to_string())
        })
        .await;
        served.cluster[stuck].stop().await
    };
    let (answer, _exit) = tokio::join!(waiter.send("lock/lock", &lock), stop);
    answer.expect_status(503);
    assert_eq!(leader.ok("kv/range", &queue).await["count"], "1");
}

#[tokio::test]
async fn a_lagging_node_renews_a_lease_that_it_has_not_applied_for_its_owner_only() {
    let cluster = Cluster::builder().links().secured().start().await;
    let node = &cluster[block_entries(&cluster).await];
    let secret = secret_at(&node.http_address()).expect("a secured node");
    let post = async |user: &str, path: &str, body: &str| {
        let token = secret.token(&format!("create {user} write:app/"));
        node.send(&Request::post(path, body).token(&token)).await
    };
    let granted = post("owner", "/api/leases", r#"{"ttl_ms": 600000}"#).await;
    let lease = granted.expect_status(201).json();
    let renew = format!("/api/leases/{}/renew", lease["id"].as_str().expect("an id"));
    post("owner", &renew, "").await.expect_status(200);
    assert_problem(&post("other", &renew, "").await, 503, "not_caught_up");
}

#[tokio::test]
async fn a_consistent_read_waits_while_its_node_catches_up() {
    let cluster = Cluster::builder().links().start().await;
    let (leader, slow) = (cluster.leader().await, cluster.followers().await[0]);
    cluster.links().rate(leader, slow, Some(NARROW));
    import(&cluster[leader], 7).await;
    let read = cluster[slow]
        .get("/api/keys/large/6?level=consistent")
        .await;
    assert_eq!(read.expect_status(200).body.len(), VALUE_BYTES);
}

#[tokio::test]
async fn a_burst_of_forwarded_reads_leaves_no_backlog() {
    /// The link would need 24 s for the values of all reads.
    const READS: usize = 48;
    const WRITTEN_WITHIN: Duration = Duration::from_secs(12);
    let cluster = Cluster::builder().links().start().await;
    let (leader, slow) = (cluster.leader().await, cluster.followers().await[0]);
    import(&cluster[leader], 1).await;
    cluster.assert_converged().await;
    let (node, path) = (&cluster[slow], "/api/keys/large/0?level=default");
    let ordinary = node.get(path).await.expect_status(200);
    assert_eq!(ordinary.header("conclave-forwarded"), Some("true"));

    cluster.links().rate(leader, slow, Some(NARROW));
    let began = Instant::now();
    for read in join_all((0..READS).map(|_| node.get(path))).await {
        assert!(read.status == 503 || read.body.len() == VALUE_BYTES);
    }
    let left = WRITTEN_WITHIN.saturating_sub(began.elapsed());
    conclave_tests::faults::go_on::wait_written(node, left).await;
}

#[tokio::test]
async fn a_new_member_serves_nothing_until_it_has_the_data() {
    let mut cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    import(&cluster[leader], 12).await;
    let (through, added) = (cluster[leader].http_address(), cluster.add_node());
    let etcd = format!("127.0.0.1:{}", Ports::reserve().http);
    let usual = ["-join", &through, "-non-voter", "-etcd-addr", &etcd];
    cluster[added].add_args(usual);
    // With this reserve the node accepts only the first 2 MiB of the log.
    cluster[added].add_args(["-disk-reserve-bytes", "18446744073709551615"]);
    cluster[added].spawn();
    wait_for("the node has joined", RECOVERED_WITHIN, async || {
        let status = cluster[added].try_status().await?;
        status["id"].as_u64().ok_or_else(|| status.to_string())
    })
    .await;
    let node = &cluster[added];
    let last = "/api/keys/large/11?level=stale";
    for path in [last, "/api/keys?level=stale", "/api/history?level=stale"] {
        assert_problem(&node.get(path).await, 503, "starting");
    }
    assert_problem(&node.get("/api/events").await, 503, "starting");
    let probe = node.get("/readyz?level=stale").await.expect_status(503);
    assert!(probe.text().contains("has not received"), "{probe:?}");
    wait_status(&etcd, "/health?serializable=true", 503, RECOVERED_WITHIN).await;

    cluster[added].kill();
    let args = cluster[added].usual_args();
    cluster[added].set_args(args);
    cluster[added].add_args(usual);
    cluster[added].spawn();
    let address = cluster[added].http_address();
    wait_status(&address, "/readyz?level=stale", 200, BEHIND_WITHIN).await;
    cluster[added].get(last).await.expect_status(200);
}
