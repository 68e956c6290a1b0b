//! The debug log lets an operator follow a request from a follower to the leader.

use std::time::Duration;

use conclave_tests::etcd::ServedCluster;
use conclave_tests::{Cluster, TestNode, wait_for};
use serde_json::{Value, json};

const LOG_TIMEOUT: Duration = Duration::from_secs(10);

/// Waits for a log line whose span has this field.
async fn line_with(node: &TestNode, field: &str, value: &Value) -> Value {
    assert!(value.is_string(), "no {field}");
    wait_for(
        &format!("a line with {field}={value}"),
        LOG_TIMEOUT,
        async || {
            let log = node.stderr();
            let mut lines = log.lines().flat_map(serde_json::from_str::<Value>);
            let found = lines.rfind(|line| line["span"][field] == *value);
            found.ok_or(log)
        },
    )
    .await
}

#[tokio::test]
async fn the_ids_of_a_forwarded_request_appear_on_the_leader() {
    let flags = ["-log", "debug", "-log-format", "json"];
    let served = ServedCluster::start(Cluster::builder().nodes(2).args(&flags)).await;
    let index = served.cluster.leader().await;
    let (leader, follower) = (&served.cluster[index], &served.cluster[1 - index]);

    let written = follower.put("/api/keys/a?prevValue=private", "1").await;
    let read = follower.get("/api/keys/b?level=default").await;
    read.expect_status(404);
    served
        .client(1 - index)
        .ok("kv/put", &json!({"key": "Yw=="}))
        .await;

    for (path, field) in [
        ("/api/keys/a", "request_id"),
        ("/api/keys/b", "call_id"),
        ("/v3/kv/put", "request_id"),
    ] {
        let answered = line_with(follower, "path", &json!(path)).await;
        let forwarded = line_with(leader, field, &answered["span"][field]).await;
        assert_eq!(forwarded["span"]["call_id"], answered["span"]["call_id"]);
    }
    let id = json!(written.header("conclave-request-id"));
    let answered = line_with(follower, "request_id", &id).await;
    assert_eq!(answered["http.path"], "/api/keys/a");
    assert_eq!(answered["http.status"], written.status);
    assert!(!follower.stderr().contains("private"));
}
