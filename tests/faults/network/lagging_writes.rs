//! Writes and renewals through a follower that gets heartbeats, but no entries.

use conclave_tests::api::leases::{HOUR_MS, grant_request};
use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::etcd::ServedCluster;
use conclave_tests::etcd::json::{encode, number};
use conclave_tests::faults::links::DialRule;
use conclave_tests::http::{ClientSocket, assert_problem};
use conclave_tests::secured::secret_at;
use conclave_tests::{Cluster, Request, TestNode, wait_closely_for, wait_for};
use serde_json::json;
use tokio::task::JoinSet;

use super::lagging_nodes::{SMALL_MESSAGE_BYTES, block_entries, with_stuck_follower};

#[tokio::test]
async fn every_etcd_write_through_a_lagging_node_gets_the_leaders_result() {
    let (served, stuck) = with_stuck_follower().await;
    // The node does not count as behind yet, and would wait longer than this deadline.
    let mut client = served.client(stuck).header("Grpc-Timeout", "1500m");
    let key = encode(b"b");
    let put = |value: &[u8]| json!({"key": key, "value": encode(value), "prev_kv": true});
    let first = client.ok("kv/put", &put(b"1")).await;
    let mut client = served.client(stuck);
    let second = client.ok("kv/put", &put(b"2")).await;
    let revision = &first["header"]["revision"];
    assert_eq!(&second["prev_kv"]["mod_revision"], revision);

    let steps = json!([{"request_range": {"key": key}}, {"request_delete_range": {"key": key}}]);
    let txn = client.ok("kv/txn", &json!({"success": steps})).await;
    let range = &txn["responses"][0]["response_range"];
    assert_eq!(range["kvs"][0]["value"], encode(b"2"));

    let lease = json!({"ID": 7, "TTL": 600});
    client.ok("lease/grant", &lease).await;
    let mut renewals = client
        .stream("lease/keepalive", std::slice::from_ref(&lease))
        .await;
    let renewed = renewals.next().await;
    assert!(number(&renewed["header"]["revision"]) >= number(&txn["header"]["revision"]));
    let candidate = json!({"name": encode(b"job"), "lease": 7, "value": encode(b"1")});
    let elected = client.ok("election/campaign", &candidate).await;
    let leader = json!({"leader": elected["leader"], "value": encode(b"2")});
    for (call, body) in [
        ("election/proclaim", &leader),
        ("election/resign", &leader),
        ("lock/unlock", &json!({"key": encode(b"a")})),
        ("lease/revoke", &lease),
        ("kv/compaction", &json!({"revision": revision})),
    ] {
        client.ok(call, body).await;
    }
}

#[tokio::test]
async fn a_current_node_applies_an_etcd_write_before_it_answers() {
    /// The link needs 0.6 s for the value, and much less for the leader's answer.
    const BYTES_PER_SECOND: u64 = 100_000;
    let served = ServedCluster::start(Cluster::builder().links()).await;
    let cluster = &served.cluster;
    let (leader, slow) = (cluster.leader().await, cluster.followers().await[0]);
    cluster.links().rate(leader, slow, Some(BYTES_PER_SECOND));
    let put = json!({"key": encode(b"a"), "value": encode(&vec![b'x'; 60_000])});
    served.client(slow).ok("kv/put", &put).await;
    let read = cluster[slow].get("/api/keys/a?level=stale").await;
    read.expect_status(200);
}

#[tokio::test]
async fn a_lagging_node_passes_on_a_write_with_a_list_of_revisions() {
    let cluster = Cluster::builder().links().start().await;
    let node = &cluster[block_entries(&cluster).await];
    let written = node.put("/api/keys/b", "1").await.expect_status(201);
    let revisions = format!(r#""1", "{}""#, written.json()["revision"]);
    let put = Request::put("/api/keys/b", "2").header("If-Match", &revisions);
    let put = put.header("Idempotency-Key", "once");
    node.send(&put).await.expect_status(200);
}

/// Writes until the cluster has evicted request ids. It keeps 104,857 ids of this length.
async fn evict_request_ids(leader: &TestNode) {
    const CLIENTS: usize = 200;
    const WRITES_EACH: usize = 530;
    let mut writers = JoinSet::new();
    for client_number in 0..CLIENTS {
        let mut client = leader.client();
        writers.spawn(async move {
            for write in 0..WRITES_EACH {
                let id = format!("{client_number:032}{write:032}");
                let put = Request::put("/api/keys/k", "1").header("Idempotency-Key", &id);
                let answer = client.send(&put).await.expect("an answer");
                assert!(answer.status < 300, "{answer:?}");
            }
        });
    }
    writers.join_all().await;
}

/// Repeats a request while the node starts or has no leader, until it has this status or error code.
async fn wait_answer(node: &TestNode, request: &Request, expected: &str) {
    wait_closely_for(expected, RECOVERED_WITHIN, async || {
        let answer = node.client().send(request).await;
        let answer = answer.map_err(|error| error.to_string())?;
        assert!(!answer.text().contains("not_caught_up"), "{answer:?}");
        let is_expected = answer.status.to_string() == expected
            || answer.text().contains(&format!(r#""{expected}""#));
        is_expected.then_some(()).ok_or_else(|| answer.text())
    })
    .await;
}

/// Freezes a node, with two writes in its sockets: one is then repeated through the leader, and one is
/// withdrawn.
async fn freeze_with_settled_writes(
    node: &TestNode,
    leader: &TestNode,
    token: &str,
) -> Vec<ClientSocket> {
    let address = node.http_address();
    let put = |id: &str| {
        let put = Request::put("/api/keys/app/order", "old").token(token);
        put.header("Idempotency-Key", id)
    };
    let mut sockets = Vec::new();
    for _ in 0..2 {
        let mut socket = ClientSocket::open(&address).await.expect("a connection");
        let probe = socket.exchange(&Request::get("/livez"), &address).await;
        probe.expect("an answer");
        sockets.push(socket);
    }
    node.pause();
    for (socket, id) in sockets.iter_mut().zip(["repeated", "withdrawn"]) {
        let sent = socket.send_raw(&put(id).render(&address)).await;
        sent.expect("an open connection");
    }
    leader.send(&put("repeated")).await.expect_status(201);
    let withdrawal = leader.delete("/api/requests/withdrawn").await;
    withdrawal.expect_status(200);
    sockets
}

/// A node that has been frozen cannot tell new ids from those that have waited, for a few seconds.
async fn assert_refused_until_all_are_read(node: &TestNode, waiting: Vec<ClientSocket>) {
    for mut socket in waiting {
        // A connection that was idle for too long is closed instead.
        if let Ok(answer) = socket.read_response("PUT").await {
            answer.expect_status(503);
        }
    }
    let new = Request::put("/api/keys/new", "1").header("Idempotency-Key", "new");
    wait_for("a new id is taken", RECOVERED_WITHIN, async || {
        let answer = node.send(&new).await;
        (answer.status == 201).then_some(()).ok_or(answer.text())
    })
    .await;
}

#[tokio::test]
async fn missed_writes_cause_no_refusal_and_hide_no_revocation() {
    // The short log makes the leaders try to send a snapshot too.
    let flags = [
        "-snapshot-log-bytes",
        "4000000",
        "-snapshot-log-keep",
        "100",
    ];
    let builder = Cluster::builder().links().secured().args(&flags);
    let mut cluster = builder.start().await;
    let (leader, stuck) = (cluster.leader().await, block_entries(&cluster).await);
    let (other, links) = (3 - leader - stuck, cluster.links());
    links.largest_request(other, stuck, SMALL_MESSAGE_BYTES);
    let secret = secret_at(&cluster[stuck].http_address()).expect("a secured node");
    let [owner, leaked] =
        ["owner", "leaked"].map(|name| secret.token(&format!("create {name} write:app/")));
    let granted = grant_request(HOUR_MS).token(&owner);
    let granted = cluster[leader].send(&granted).await.expect_status(201);
    let lease = format!("/api/leases/{}", granted.json()["id"].as_str().unwrap());
    let _report = secret.token(&format!(
        "revoke leaked -at {}",
        cluster[leader].http_address()
    ));
    let node = &cluster[stuck];
    let waiting = freeze_with_settled_writes(node, &cluster[leader], &owner).await;
    evict_request_ids(&cluster[leader]).await;

    // The first write can arrive before a heartbeat has brought the new commit index.
    node.resume();
    wait_answer(node, &Request::put("/api/keys/thawed", "1"), "201").await;
    let renewal = Request::post(&format!("{lease}/renew"), "").token(&owner);
    node.send(&renewal).await.expect_status(200);
    assert_refused_until_all_are_read(node, waiting).await;
    let put = |token: &str| Request::put("/api/keys/app/a", "1").token(token);
    let once = put(&owner).header("Idempotency-Key", "once");
    let first = node.send(&once).await.expect_status(201);
    wait_for("the revocation holds", RECOVERED_WITHIN, async || {
        let answer = node.send(&put(&leaked)).await;
        let is_refused = answer.text().contains("was revoked");
        is_refused.then_some(()).ok_or_else(|| answer.text())
    })
    .await;

    let transfer = json!({"to": cluster[other].name()}).to_string();
    let moved = cluster[leader].post("/api/cluster/transfer", &transfer);
    moved.await.expect_status(200);
    wait_answer(node, &renewal, "200").await;

    // After a restart, a write arrives before the first heartbeat.
    links.dials(other, stuck, DialRule::Refused);
    cluster[stuck].kill();
    cluster[stuck].spawn();
    let node = &cluster[stuck];
    let early = Request::put("/api/keys/early", "1");
    wait_answer(node, &early, "no_leader").await;
    assert_problem(&node.send(&put(&leaked)).await, 503, "no_leader");
    links.dials(other, stuck, DialRule::Pass);
    wait_answer(node, &early, "201").await;

    let again = node.send(&once).await.expect_status(201);
    assert_eq!(again.header("conclave-replayed"), Some("true"));
    assert_eq!(again.json()["revision"], first.json()["revision"]);
    let revocation = Request::delete(&lease).token(&owner);
    node.send(&revocation).await.expect_status(200);
    assert!(node.status_number("applied_index").await < 1_000);
}
