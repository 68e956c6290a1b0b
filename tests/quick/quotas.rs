//! Quotas on both ports, their metrics, and the folder that fills the memory.

use conclave_tests::api::metrics::{SOON, scrape};
use conclave_tests::etcd::ServedCluster;
use conclave_tests::etcd::json::encode;
use conclave_tests::http::assert_problem;
use conclave_tests::secured::secret_at;
use conclave_tests::sse::EventStream;
use conclave_tests::{Cluster, Request, TestNode, wait_for};
use futures::future::join_all;
use serde_json::{Value, json};

async fn set(node: &TestNode, prefix: &str, limit_bytes: u64) {
    let body = json!({"limit_bytes": limit_bytes}).to_string();
    let answer = node
        .put(&format!("/api/quotas?prefix={prefix}"), &body)
        .await;
    assert_eq!(answer.expect_status(200).json()["limit_bytes"], limit_bytes);
}

/// Returns one field of each quota that concerns a prefix.
async fn listed(node: &TestNode, prefix: &str, field: &str) -> Vec<Value> {
    let list = node
        .get(&format!("/api/quotas?prefix={prefix}"))
        .await
        .json();
    let quotas = list["quotas"].as_array().expect("quotas");
    quotas.iter().map(|it| it[field].clone()).collect()
}

#[tokio::test]
async fn concurrent_writers_fill_a_quota_exactly_and_stop_nobody_else() {
    let cluster = Cluster::start().await;
    let (node, value) = (&cluster[0], "x".repeat(100));
    node.put("/api/keys/jobs/00", &value)
        .await
        .expect_status(201);
    set(node, "jobs/", 0).await;
    let per_key = listed(node, "jobs/", "used_bytes").await[0]
        .as_u64()
        .expect("a size");
    set(node, "jobs/", 10 * per_key).await;

    let puts = (1..40).map(|number| Request::put(&format!("/api/keys/jobs/{number:02}"), &*value));
    let puts: Vec<_> = puts.collect();
    let sent = puts
        .iter()
        .enumerate()
        .map(|(at, put)| cluster[at % 3].send(put));
    let answers = join_all(sent).await;
    let refused: Vec<_> = answers.iter().filter(|it| it.status != 201).collect();
    assert_eq!(refused.len(), 30);
    for answer in refused {
        assert_problem(answer, 507, "quota_exceeded");
        assert_eq!(answer.json()["prefix"], "jobs/");
    }
    assert_eq!(listed(node, "jobs/", "used_bytes").await, [10 * per_key]);
    node.put("/api/keys/other", &value).await.expect_status(201);
    node.put("/api/keys/jobs/00", "shorter")
        .await
        .expect_status(200);
    cluster.assert_converged().await;
}

#[tokio::test]
async fn every_api_is_refused_and_the_refusal_is_final_for_its_id() {
    let served = ServedCluster::single().await;
    let node = &served.cluster[0];
    set(node, "jobs", 0).await;
    let named = Request::put("/api/keys/jobs1", "1").header("Idempotency-Key", "once");
    for request in [
        named.clone(),
        Request::post("/api/keys/jobs1?add=1", ""),
        Request::post(
            "/api/txn",
            r#"{"then":[{"op":"put","key":"jobs1","value":""}]}"#,
        ),
        Request::post("/key", r#"{"jobs1":"1"}"#),
        Request::put("/jobs1", "1"),
    ] {
        node.send(&request).await.expect_status(507);
    }
    let put = json!({"key": encode(b"jobs1")});
    served
        .client(0)
        .refused("kv/put", &put, (8, "conclave: "))
        .await;

    node.delete("/api/quotas/jobs").await.expect_status(200);
    assert_problem(
        &node.delete("/api/quotas/jobs").await,
        404,
        "quota_not_found",
    );
    assert_problem(&node.send(&named).await, 507, "quota_exceeded");
    assert_eq!(
        node.get("/api/requests/once").await.json()["status"],
        "not_applied"
    );
    node.put("/api/keys/jobs1", "1").await.expect_status(201);
}

#[tokio::test]
async fn a_prefix_lists_the_quotas_around_and_below_it() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    for prefix in ["", "a/", "a/b/c/", "a/d/", "q%22%0A"] {
        set(node, prefix, 1_000).await;
    }
    assert_eq!(listed(node, "a/b/", "prefix").await, ["", "a/", "a/b/c/"]);
    let metrics = scrape(node).await;
    assert_eq!(
        metrics
            .value("conclave_quota_limit_bytes{prefix=\"a/\"}")
            .to_string(),
        "1000"
    );
    let used = metrics
        .samples()
        .filter(|it| it.starts_with("conclave_quota_used_bytes"));
    assert_eq!(used.count(), 5);
    for (target, body) in [
        ("/api/quotas", r#"{"limit_bytes":1}"#),
        ("/api/quotas/a?prefix=a", r#"{"limit_bytes":1}"#),
        ("/api/quotas/a", r#"{"limit_bytes":-1}"#),
        ("/api/quotas/a", "{}"),
    ] {
        assert_problem(&node.put(target, body).await, 400, "invalid_argument");
    }
}

#[tokio::test]
async fn the_metrics_name_only_the_quotas_that_a_token_may_read() {
    let cluster = Cluster::builder().nodes(1).secured().start().await;
    let node = &cluster[0];
    for (prefix, limit_bytes) in [("a/", 1_000), ("b/", 2_000), ("c/", 9_000)] {
        node.put(&format!("/api/keys/{prefix}1"), "1")
            .await
            .expect_status(201);
        set(node, prefix, limit_bytes).await;
    }
    let secret = secret_at(&node.http_address()).expect("a secret");
    let hidden = "conclave/hidden";
    for (allowed, expected) in [
        ("status", vec![(hidden, 1_000)]),
        ("write:a/", vec![("a/", 1_000), (hidden, 2_000)]),
        ("read:", vec![("a/", 1_000), ("b/", 2_000), ("c/", 9_000)]),
    ] {
        let token = secret.token(&format!("create t {allowed}"));
        let answer = node.send(&Request::get("/metrics").token(&token)).await;
        let page = answer.expect_status(200).text();
        let limits: Vec<_> = page
            .lines()
            .filter_map(|it| it.strip_prefix("conclave_quota_limit_bytes"))
            .collect();
        let line = |(prefix, bytes)| format!("{{prefix=\"{prefix}\"}} {bytes}");
        let expected: Vec<_> = expected.into_iter().map(line).collect();
        assert_eq!(limits, expected, "{allowed}");
    }
}

#[tokio::test]
async fn the_status_names_the_largest_folder_to_readers_once_the_memory_is_full() {
    let cluster = Cluster::builder()
        .nodes(1)
        .secured()
        .args(&["-memory-limit", "64MiB"])
        .start()
        .await;
    let (node, value) = (&cluster[0], "x".repeat(1 << 20));
    node.put("/api/keys/app/a", &value).await.expect_status(201);
    assert!(node.status().await["memory"]["largest_folder"].is_null());
    for number in 0..16 {
        node.put(&format!("/api/keys/jobs/data/{number}"), &value)
            .await;
    }
    wait_for("the largest folder", SOON, async || {
        let memory = node.status().await["memory"].clone();
        (memory["largest_folder"]["prefix"] == "jobs/")
            .then_some(())
            .ok_or(memory.to_string())
    })
    .await;

    let secret = secret_at(&node.http_address()).expect("a secret");
    for (allowed, is_named) in [("read:", true), ("write:app/", false)] {
        let token = secret.token(&format!("create t {allowed}"));
        let get = |target: &str| Request::get(target).token(&token);
        for target in ["/api/status", "/api/cluster"] {
            let answer = node.send(&get(target)).await.expect_status(200);
            assert_eq!(answer.text().contains("jobs/"), is_named, "{target}");
        }
        let request = get("/api/events?types=leader&heartbeat=1s");
        let mut stream = EventStream::expect_open(&node.http_address(), &request).await;
        let events = stream.expect_until("hb", SOON, |it| it.name == "hb").await;
        assert_eq!(format!("{events:?}").contains("jobs/"), is_named);
    }
}
