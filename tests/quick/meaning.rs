//! What is stored arrives unchanged in meaning, and a refusal reaches the client.

use std::time::Duration;

use conclave_tests::http::{ClientSocket, assert_problem};
use conclave_tests::secured::secret_at;
use conclave_tests::sse::EventStream;
use conclave_tests::{Cluster, Request};

const SOON: Duration = Duration::from_secs(20);

#[tokio::test]
async fn text_names_its_charset_and_json_keeps_its_digits() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    for (value, stored, served) in [
        (
            "Zürich".as_bytes(),
            "text/plain",
            "text/plain; charset=utf-8",
        ),
        (
            "Zürich".as_bytes(),
            "Text/CSV; header=absent",
            "Text/CSV; header=absent; charset=utf-8",
        ),
        (
            "Zürich".as_bytes(),
            "text/plain; Charset=latin1",
            "text/plain; Charset=latin1",
        ),
        ("Zürich".as_bytes(), "application/xml", "application/xml"),
        (b"Z\xfcrich", "text/plain", "text/plain"),
        (b"Zurich", "text/plain", "text/plain"),
    ] {
        for path in ["/api/keys/a", "/api/multi/keys/a"] {
            node.send(&Request::put(path, value).header("Content-Type", stored))
                .await;
            let read = node.get(&format!("{path}?_=1")).await;
            assert_eq!(
                (read.expect_header("content-type"), &read.body[..]),
                (served, value)
            );
        }
        assert_eq!(
            node.get("/api/keys/a?format=json").await.json()["content_type"],
            stored
        );
    }
    assert_problem(
        &node.get("/api/multi/keys/a?level=consistent").await,
        400,
        "invalid_argument",
    );

    let json = "[\n 94.52706955539223, 12345678901234567890123, \"\u{2028}\"\n]";
    let digits = "[94.52706955539223,12345678901234567890123,";
    node.post("/keys/n", json).await.expect_status(200);
    assert!(node.get("/keys/n").await.text().contains(digits));
    let watch = Request::get("/api/keys/n?stream=true");
    let mut stream = EventStream::expect_open(&node.http_address(), &watch).await;
    assert_eq!(
        stream.head().expect_header("content-type"),
        "text/event-stream; charset=utf-8"
    );
    node.send(&Request::put("/api/keys/n", json).header("Content-Type", "application/json"))
        .await;
    let data = stream.expect("set", SOON).await.data;
    assert!(data.contains(&format!("{digits}\"\\u2028\"]")), "{data}");
    let lines = Request::get("/api/keys?prefix=n").header("Accept", "application/x-ndjson");
    assert!(node.send(&lines).await.text().contains("\\u2028"));

    let older = Request::get("/metrics").header("Accept", "text/plain;version=0.0.4");
    let metrics = node.send(&older).await.text();
    assert!(
        metrics.contains("# TYPE conclave_build_info gauge\nconclave_build_info{"),
        "{metrics}"
    );
    assert!(
        metrics.contains("# TYPE conclave_proposals_total counter\n"),
        "{metrics}"
    );
}

#[tokio::test]
async fn a_token_is_refused_before_its_body_and_the_sender_can_finish() {
    let cluster = Cluster::builder().nodes(1).secured().start().await;
    let address = cluster[0].http_address();
    let token = secret_at(&address).unwrap().token("create watcher status");
    for route in [
        "PUT /api/keys/a",
        "PUT /api/multi/keys/a",
        "PUT /a",
        "POST /key",
        "POST /keys/a",
        "POST /api/txn",
        "POST /api/locks/a",
        "POST /api/locks/a/renew",
        "POST /join",
    ] {
        let mut connection = ClientSocket::open(&address).await.unwrap();
        let head = format!(
            "{route} HTTP/1.1\r\nHost: {address}\r\nAuthorization: Bearer {token}\r\nContent-Length: 1000000\r\n\r\n"
        );
        connection.send_raw(head.as_bytes()).await.unwrap();
        let answer = tokio::time::timeout(SOON, connection.read_response("PUT")).await;
        assert_eq!(answer.unwrap().unwrap().status, 403, "{route}");
        for _ in 0..100 {
            connection.send_raw(&[b'x'; 10_000]).await.unwrap();
        }
    }
    let mut connection = ClientSocket::open(&address).await.unwrap();
    let head = format!("GET /api/status HTTP/1.1\r\nAuthorization: Bearer {token}\r\r\n\r\n");
    connection.send_raw(head.as_bytes()).await.unwrap();
    cluster[0].wait_logs(&["Windows line ends"]).await;
}
