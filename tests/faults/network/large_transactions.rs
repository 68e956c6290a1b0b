//! The largest transactions and deletes, sent to a follower, cost no election.

use std::time::Instant;

use conclave_tests::etcd::json::encode;
use conclave_tests::etcd::{GrpcClient, ServedCluster};
use conclave_tests::report::measured;
use conclave_tests::{Cluster, Request};
use serde_json::{Value, json};

const OPERATIONS: usize = 20_000;

fn keys(part: usize) -> Vec<String> {
    (0..OPERATIONS).map(|n| format!("big/{part}/{n}")).collect()
}

fn each(part: usize, entry: impl Fn(&String) -> Value) -> Vec<Value> {
    keys(part).iter().map(entry).collect()
}

#[tokio::test]
async fn the_largest_transactions_and_deletes_cost_no_election() {
    let served = ServedCluster::start(Cluster::builder()).await;
    let follower = served.cluster.followers().await[0];
    let (node, mut client) = (&served.cluster[follower], served.client(follower));
    let term = node.status_number("term").await;
    let native = json!({
        "if": each(0, |key| json!({"key": key, "exists": false})),
        "then": each(0, |key| json!({"op": "put", "key": key, "value": "x"})),
    });
    let native = Request::post("/api/txn", native.to_string()).header("Idempotency-Key", "once");
    let first = node.send(&native).await.expect_status(200).json();
    assert_eq!(first["results"][OPERATIONS - 1]["created"], true);
    let etcd = json!({
        "compare": each(0, |key| json!({"key": encode(key.as_bytes()), "target": "VERSION", "result": "EQUAL", "version": "1"})),
        "success": each(1, |key| json!({"request_put": {"key": encode(key.as_bytes()), "value": "eA=="}})),
    });
    assert_eq!(client.ok("kv/txn", &etcd).await["succeeded"], true);
    let grpc = GrpcClient::connect(&served.addresses[follower]).await;
    for part in 2..5 {
        grpc.put_all(&keys(part), 10).await;
    }
    node.put("/api/keys/big", "").await.expect_status(201);
    let from = |start: &[u8]| json!({"key": encode(start), "range_end": encode(b"big0")});
    client
        .refused("kv/deleterange", &from(b"big"), (3, "100000 keys at most"))
        .await;
    let began = Instant::now();
    assert_eq!(
        client.ok("kv/deleterange", &from(b"big/")).await["deleted"],
        "100000"
    );
    measured(&format!(
        "a delete of 100,000 keys took {:.2?}",
        began.elapsed()
    ));
    // The conditions hold again, but a repeated request changes nothing.
    assert_eq!(
        node.send(&native).await.json()["revision"],
        first["revision"]
    );
    served.cluster.assert_converged().await;
    for node in served.cluster.nodes() {
        assert_eq!(
            (
                node.status_number("term").await,
                node.status_number("keys").await
            ),
            (term, 1)
        );
    }
}
