//! Counters: `POST /api/keys/{key}?add=N`.

use conclave_tests::http::assert_problem;
use conclave_tests::{Cluster, Request};
use futures::future::join_all;

fn add(key: &str, by: i64) -> Request {
    Request::post(&format!("/api/keys/{key}?add={by}"), "")
}

#[tokio::test]
async fn clients_of_all_nodes_get_each_number_once() {
    let cluster = Cluster::start().await;
    let request = add("builds", 1);
    let sent = (0..60).map(|client| cluster[client % 3].send(&request));
    let answers = join_all(sent).await;
    let mut numbers: Vec<_> = answers
        .iter()
        .map(|it| it.json()["value"].as_i64())
        .collect();
    numbers.sort_unstable();
    assert_eq!(numbers, (1..=60).map(Some).collect::<Vec<_>>());
    assert_eq!(answers.iter().filter(|it| it.status == 201).count(), 1);
    assert_eq!(cluster[0].get("/api/keys/builds").await.text(), "60");
    cluster.assert_converged().await;
}

#[tokio::test]
async fn a_retry_gets_the_first_number_also_after_a_restart() {
    let mut cluster = Cluster::single().await;
    cluster[0]
        .put("/api/keys/n", " 41\n")
        .await
        .expect_status(201);
    let request = add("n", 1).header("Idempotency-Key", "once");
    let first = cluster[0].send(&request).await.expect_status(200).json();
    assert_eq!(first["value"], 42);
    assert_eq!(cluster[0].send(&add("n", -50)).await.json()["value"], -8);

    cluster.restart_all().await;
    let again = cluster[0].send(&request).await.expect_status(200);
    assert_eq!(again.expect_header("conclave-replayed"), "true");
    assert_eq!(again.json(), first);
    let outcome = cluster[0].get("/api/requests/once").await.json();
    assert_eq!(outcome["outcome"]["revision"], first["revision"]);
    assert_eq!(cluster[0].get("/api/keys/n").await.text(), "-8");
}

#[tokio::test]
async fn a_refused_addition_changes_nothing() {
    let cluster = Cluster::single().await;
    let (node, highest) = (&cluster[0], i64::MAX.to_string());
    for (value, code) in [("1.5", "not_a_number"), (&highest, "counter_overflow")] {
        node.put("/api/keys/n", value).await;
        assert_problem(&node.send(&add("n", 1)).await, 409, code);
        assert_eq!(node.get("/api/keys/n").await.text(), value);
    }
    for request in [
        Request::post("/api/keys/new?add=", ""),
        Request::post("/api/keys/new?add=1.5", ""),
        Request::post("/api/keys/new?add=9223372036854775808", ""),
        Request::post("/api/keys/new?add=1&cas=0", ""),
        Request::post("/api/keys/new?add=1&prev=true", ""),
        Request::post("/api/keys/new?add=1&lease=1", ""),
        Request::post("/api/keys/new?add=1", "5"),
        Request::put("/api/keys/new?add=1", ""),
        add("new", 1).header("If-None-Match", "*"),
    ] {
        assert_problem(&node.send(&request).await, 400, "invalid_argument");
    }
    let guarded = add("new", 1).header("Conclave-Lock", "job;token=1");
    assert_problem(&node.send(&guarded).await, 423, "lock_not_held");
    node.get("/api/keys/new").await.expect_status(404);
}

#[tokio::test]
async fn a_ttl_counts_only_when_the_counter_is_created() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    for query in ["ttl=1h&add=1", "ttl=30d&add=1", "add=1"] {
        node.post(&format!("/api/keys/n?{query}"), "").await;
        let record = node.get("/api/keys/n?format=json").await.json();
        let left = record["ttl_ms"].as_u64().expect("a TTL");
        assert!(left <= 3_600_000, "{query}: {record}");
    }
    assert_eq!(node.get("/api/keys/n").await.text(), "3");
}

#[tokio::test]
async fn a_form_with_only_parameters_replaces_no_value() {
    const FORM: &str = "application/x-www-form-urlencoded";
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    let post = async |label: &str, body: &'static str| {
        let request = Request::post("/api/keys/n", body).header("Content-Type", label);
        node.send(&request).await
    };
    post(FORM, "41").await.expect_status(201);
    let part = "--B\r\nContent-Disposition: form-data; name=add\r\n\r\n1\r\n--B--\r\n";
    for (label, body) in [
        (FORM, "add=1"),
        (FORM, "ttl=30"),
        (FORM, "restore=1&cas=2&prev=true"),
        ("multipart/form-data; boundary=B", part),
    ] {
        let refusal = post(label, body).await.expect_status(400);
        assert!(refusal.text().contains("in the URL"), "{refusal:?}");
    }
    assert_eq!(node.get("/api/keys/n").await.text(), "41");
    let texts = ["", "add", "ttl=5&a=1", "ttl=5\n", "ttl=5,a=1", "key=a"].map(|it| (FORM, it));
    for (label, body) in texts.into_iter().chain([("text/plain", "add=1")]) {
        post(label, body).await.expect_status(200);
        assert_eq!(node.get("/api/keys/n").await.text(), body);
    }
}
