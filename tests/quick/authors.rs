//! Who has written: the label of a write without a token or `Conclave-Client`.

use conclave_tests::api::key_history::history;
use conclave_tests::etcd::{GrpcClient, ServedCluster};
use conclave_tests::tools::DONE_WITHIN;
use conclave_tests::{Cluster, Request, TestNode, run_node};
use serde_json::json;

async fn author(node: &TestNode, key: &str) -> String {
    let history = history(node, key).await;
    history["versions"][0]["client"]
        .as_str()
        .expect("a label")
        .to_owned()
}

#[tokio::test]
async fn each_write_of_a_connection_shows_its_program_and_address() {
    let cluster = Cluster::single().await;
    let (mut connection, long) = (cluster[0].client(), "x".repeat(500));
    for (agent, program) in [
        ("curl/8.5.0", "curl"),
        ("curl/8.5.0", "curl"),
        ("python-requests/2.31", "python-requests"),
        (
            "Mozilla/5.0 (X11) AppleWebKit/537.36 Chrome/120.0 Safari/537.36",
            "Chrome",
        ),
        (
            "Mozilla/5.0 (X11; rv:121.0) Gecko/20100101 Firefox/121.0",
            "Firefox",
        ),
        ("Mozilla/5.0", "browser"),
        ("", "client"),
        ("日本\t語", "client"),
        (&long, &long[..51]),
    ] {
        let put = Request::put("/api/keys/a", "1").header("User-Agent", agent);
        connection.send(&put).await.unwrap();
        assert_eq!(
            author(&cluster[0], "a").await,
            format!("{program} at 127.0.0.1")
        );
    }
}

#[tokio::test]
async fn every_api_names_the_writer() {
    let served = ServedCluster::single().await;
    let node = &served.cluster[0];
    node.post("/key", r#"{"raftdb": "1"}"#).await;
    node.put("/consens", "1").await;
    node.post(
        "/api/txn",
        r#"{"then": [{"op": "put", "key": "txn", "value": "1"}]}"#,
    )
    .await;
    GrpcClient::connect(&served.addresses[0])
        .await
        .put_all(&["grpc".to_owned()], 1)
        .await;
    for key in ["raftdb", "consens", "txn", "grpc"] {
        assert_eq!(author(node, key).await, "client at 127.0.0.1", "{key}");
    }
    let mut client = served
        .client(0)
        .header("User-Agent", "Patroni/4.0 Python/3.11");
    client.ok("kv/put", &json!({"key": "YQ=="})).await;
    assert_eq!(author(node, "a").await, "Patroni at 127.0.0.1");
}

#[tokio::test]
async fn a_retry_with_another_default_label_is_the_same_request() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    for (id, request, field) in [
        ("put", Request::put("/api/keys/a", "1"), "revision"),
        ("lock", Request::post("/api/locks/a", "{}"), "token"),
    ] {
        let by = |agent| {
            request
                .clone()
                .header("Idempotency-Key", id)
                .header("User-Agent", agent)
        };
        let (first, again) = (
            node.send(&by("one")).await.json(),
            node.send(&by("two")).await.json(),
        );
        assert!(
            first[field].is_u64() && first[field] == again[field],
            "{first} {again}"
        );
    }
    assert_eq!(author(node, "a").await, "one at 127.0.0.1");
    assert!(
        !node
            .get("/api/locks")
            .await
            .expect_status(200)
            .text()
            .contains("one at")
    );
}

#[tokio::test]
async fn a_record_names_its_last_author_without_the_history() {
    let mut cluster = Cluster::single().await;
    for label in ["bob", "ada"] {
        let put = Request::put("/api/keys/a", "1").header("Conclave-Client", label);
        cluster[0].send(&put).await;
    }
    let time = history(&cluster[0], "a").await["versions"][0]["wall_time_ms"].clone();
    cluster[0]
        .post("/api/history/erase", "")
        .await
        .expect_status(200);
    cluster.restart_all().await;
    let record = cluster[0].get("/api/keys/a?format=json").await.json();
    let listing = cluster[0].get("/api/keys?keys=true").await.json();
    for record in [&record, &listing["keys"][0]] {
        assert_eq!(
            (&record["modified_by"], &record["modified_ms"]),
            (&json!("ada"), &time)
        );
    }
}

#[tokio::test]
async fn commands_send_user_and_host() {
    let cluster = Cluster::single().await;
    let (address, long) = (cluster[0].http_address(), "ü".repeat(90));
    for (user, shown) in [("ada", "ada"), ("bob\r", "bob"), (&long, &long[..32])] {
        run_node(
            &["put", "a", "1", "-a", &address],
            &[("USER", user)],
            DONE_WITHIN,
        )
        .await;
        let whole = format!(
            "{shown}@{}",
            rustix::system::uname().nodename().to_string_lossy()
        );
        let label = author(&cluster[0], "a").await;
        assert!(label.contains('@') && whole.starts_with(&label), "{label}");
    }
}
