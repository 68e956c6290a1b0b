//! A refusal inside a stream is audited and counted, on both ports.

use std::time::Duration;

use conclave_tests::etcd::ServedCluster;
use conclave_tests::etcd::json::encode;
use conclave_tests::secured::secret_at;
use conclave_tests::sse::EventStream;
use conclave_tests::{Cluster, Request, TestNode};
use serde_json::json;

const WITHIN: Duration = Duration::from_secs(20);

async fn secured() -> ServedCluster {
    ServedCluster::start(Cluster::builder().nodes(1).secured()).await
}

fn token(node: &TestNode, description: &str) -> String {
    let secret = secret_at(&node.http_address()).expect("a secret");
    secret.token(&format!("create {description}"))
}

async fn revoke(node: &TestNode, name: &str) {
    let path = format!("/api/keys/conclave/revoked/{name}");
    node.put(&path, "").await.expect_status(201);
}

async fn assert_audited(node: &TestNode, code: &str, name: &str, request: &str) {
    let line = format!("audit: refused as {code}: {request} token={name} ");
    node.wait_logs(&[&line]).await;
}

async fn refusals(node: &TestNode, code: &str) -> u64 {
    let start = format!("conclave_refused_total{{code=\"{code}\"}} ");
    let metrics = node.get("/metrics").await.text();
    let count = metrics.lines().find_map(|line| line.strip_prefix(&start));
    count.expect("the metric").parse().expect("a count")
}

#[tokio::test]
async fn each_forbidden_watch_renewal_and_observer_counts() {
    let served = secured().await;
    let node = &served.cluster[0];
    let client = |name: &str| {
        let token = token(node, &format!("{name} write:a/"));
        served.client(0).header("Authorization", &token)
    };
    let watch = |key: &[u8]| json!({"create_request": {"key": encode(key)}});
    let requests = [watch(b"b/1"), watch(b"b/2"), watch(b"a/1")];
    let mut watches = client("watcher").stream("watch", &requests).await;
    for is_refused in [true, true, false] {
        assert_eq!(watches.next().await["canceled"] == true, is_refused);
    }
    assert_eq!(refusals(node, "forbidden").await, 2);
    assert_audited(node, "forbidden", "watcher", "POST /v3/watch").await;

    let lease = json!({"ID": 7, "TTL": 600});
    client("owner").ok("lease/grant", &lease).await;
    for (name, call, request) in [
        ("renewer", "lease/keepalive", lease),
        (
            "observer",
            "election/observe",
            json!({"name": encode(b"b")}),
        ),
    ] {
        let mut stream = client(name).stream(call, &[request]).await;
        assert_eq!(stream.next().await["error"]["grpc_code"], 7);
        assert_audited(node, "forbidden", name, &format!("POST /v3/{call}")).await;
    }

    // Another error of a stream is no refusal.
    let mut malformed = client("clumsy").stream("watch", &[json!([])]).await;
    assert_eq!(malformed.next().await["error"]["grpc_code"], 3);
    assert_eq!(refusals(node, "forbidden").await, 4);
}

#[tokio::test]
async fn an_etcd_stream_that_ends_with_its_token_counts_once() {
    let served = secured().await;
    let node = &served.cluster[0];
    let before = refusals(node, "unauthenticated").await;
    let client = served
        .client(0)
        .header("Authorization", &token(node, "gone read:a/"));
    let watch = json!({"create_request": {"key": encode(b"a/1")}});
    let mut stream = client.stream("watch", &[watch]).await;
    assert_eq!(stream.next().await["created"], true);

    revoke(node, "gone").await;
    assert_eq!(stream.next().await["error"]["grpc_code"], 16);
    assert_audited(node, "unauthenticated", "gone", "POST /v3/watch").await;
    assert_eq!(refusals(node, "unauthenticated").await, before + 1);
}

#[tokio::test]
async fn a_native_stream_that_ends_with_its_token_counts_once() {
    let cluster = Cluster::builder().nodes(1).secured().start().await;
    let (node, address) = (&cluster[0], cluster[0].http_address());
    let before = refusals(node, "unauthenticated").await;
    // These end in three ways: before a change, with the connection, and by the lock's own check.
    let cases = [
        ("busy", "/api/events", "?prefix=a/", "hello"),
        ("idle", "/api/events", "?prefix=b/", "hello"),
        ("holder", "/api/locks/job", "", "granted"),
    ];
    let mut streams = Vec::new();
    for (name, path, query, first_event) in cases {
        let token = token(node, &format!("{name} read: lock:"));
        let request = Request::get(&format!("{path}{query}")).token(&token);
        let mut stream = EventStream::expect_open(&address, &request).await;
        stream.expect(first_event, WITHIN).await;
        streams.push(stream);
        revoke(node, name).await;
    }
    node.put("/api/keys/a/1", "").await.expect_status(201);

    for ((name, path, _, _), mut stream) in cases.into_iter().zip(streams) {
        stream.ended_within(WITHIN).await.unwrap();
        assert_audited(node, "unauthenticated", name, &format!("GET {path}")).await;
    }
    assert_eq!(refusals(node, "unauthenticated").await, before + 3);
}
