//! Requests that stop halfway.

use std::time::{Duration, Instant};

use conclave_tests::Cluster;
use conclave_tests::http::ClientSocket;

/// Timeout for the server to close a connection whose request never arrives.
const CLOSED_WITHIN: Duration = Duration::from_secs(60);
/// Timeout for another client's concurrent request, on a busy machine.
const SERVED_WITHIN: Duration = Duration::from_secs(2);

#[tokio::test]
async fn requests_that_stop_halfway_are_closed_and_hold_nobody_up() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    let mut halves = Vec::new();
    for _ in 0..40 {
        for half in [
            b"".as_slice(),
            b"GET /api/sta",
            b"PUT /api/keys/half HTTP/1.1\r\nHost: h\r\n",
            b"PUT /api/keys/half HTTP/1.1\r\nHost: h\r\nContent-Length: 10\r\n\r\nhalf",
            b"POST /key HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n10\r\nhalf",
        ] {
            let mut connection = ClientSocket::open(&node.http_address())
                .await
                .expect("a connection");
            connection.send_raw(half).await.expect("sent");
            halves.push((half, connection));
        }
    }
    for number in 0..20 {
        let started = Instant::now();
        let target = format!("/api/keys/whole/{number}");
        node.put(&target, "1").await.expect_status(201);
        node.get(&target).await.expect_status(200);
        assert!(started.elapsed() < SERVED_WITHIN, "{:?}", started.elapsed());
    }
    let end = Instant::now() + CLOSED_WITHIN;
    for (half, mut connection) in halves {
        let left = end.saturating_duration_since(Instant::now());
        let said = connection
            .closed_within(left.max(Duration::from_millis(1)))
            .await;
        let half = String::from_utf8_lossy(half);
        let said = said.unwrap_or_else(|error| panic!("after `{half}`: {error:#}"));
        let said = String::from_utf8_lossy(&said);
        assert!(
            said.is_empty() || said.starts_with("HTTP/1.1 408"),
            "`{half}`: {said}"
        );
    }
    node.get("/api/keys/half").await.expect_status(404);
}
