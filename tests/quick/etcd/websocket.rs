//! JSON streams over a WebSocket.

use std::time::Duration;

use conclave_tests::etcd::ServedCluster;
use conclave_tests::wait::wait_for;
use futures::{SinkExt as _, StreamExt as _};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::Role;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;

use super::security::{client, secured, token};
use super::{base64, below, put};

const WITHIN: Duration = Duration::from_secs(20);

struct JsonSocket {
    /// The status line and the headers of the handshake's response.
    head: String,
    stream: WebSocketStream<BufReader<TcpStream>>,
}

impl JsonSocket {
    /// Sends the example key of RFC 6455, and checks the response's status.
    async fn open(served: &ServedCluster, call: &str, headers: &[&str], status: u16) -> Self {
        let address = &served.addresses[0];
        let mut connection = BufReader::new(TcpStream::connect(address).await.expect("a node"));
        let request = format!(
            "GET /v3/{call} HTTP/1.1\r\n{}Host: {address}\r\nConnection: keep-alive, Upgrade\r\n\
             Upgrade: WebSocket\r\nSec-WebSocket-Version: 13\r\n\
             Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n",
            String::from_iter(headers.iter().flat_map(|it| [it, "\r\n"]))
        );
        connection
            .write_all(request.as_bytes())
            .await
            .expect("an open connection");
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            let read = timeout(WITHIN, connection.read_line(&mut head)).await;
            assert!(matches!(read, Ok(Ok(1..))), "{head}");
        }
        assert!(
            head.starts_with(&format!("HTTP/1.1 {status}")),
            "{headers:?}: {head}"
        );
        let stream = WebSocketStream::from_raw_socket(connection, Role::Client, None).await;
        Self { head, stream }
    }

    async fn watching(served: &ServedCluster, headers: &[&str]) -> Self {
        let mut socket = Self::open(served, "watch", headers, 101).await;
        let created = socket.ask(&json!({"create_request": below("a/")})).await;
        assert_eq!(created["result"]["created"], true);
        socket
    }

    async fn message(&mut self) -> Message {
        match timeout(WITHIN, self.stream.next()).await {
            Ok(Some(Ok(message))) => message,
            other => panic!("no message: {other:?}"),
        }
    }

    async fn next(&mut self) -> Value {
        match self.message().await {
            Message::Text(text) => serde_json::from_str(&text).expect("JSON"),
            other => panic!("no text: {other:?}"),
        }
    }

    async fn ask(&mut self, request: &Value) -> Value {
        let sent = self.stream.send(Message::text(request.to_string())).await;
        sent.expect("an open socket");
        self.next().await
    }

    async fn assert_ends(&mut self, grpc_code: u16, close_code: CloseCode) {
        assert_eq!(self.next().await["error"]["grpc_code"], grpc_code);
        let last = self.message().await;
        assert!(
            matches!(&last, Message::Close(Some(it)) if it.code == close_code),
            "{last:?}"
        );
    }
}

async fn wait_for_watchers(served: &ServedCluster, count: usize) {
    wait_for("the number of watchers", WITHIN, async || {
        let metrics = served.cluster[0].get("/metrics").await.text();
        let is_reached = metrics.contains(&format!("\nconclave_watchers {count}\n"));
        is_reached.then_some(()).ok_or(metrics)
    })
    .await;
}

#[tokio::test]
async fn watches_and_renewals_work_until_the_node_stops() {
    let mut served = ServedCluster::single().await;
    let mut watch = JsonSocket::watching(&served, &[]).await;
    assert!(
        watch.head.contains("s3pPLMBiTxaQ9kYGzzhZRbK+xOo="),
        "{}",
        watch.head
    );
    for value in ["small".to_owned(), "large".repeat(200_000)] {
        put(&mut served.client(0), "a/1", &value).await;
        assert!(watch.next().await["result"]["events"][0]["kv"]["value"] == base64(&value));
    }
    watch.stream.send(Message::Ping("p".into())).await.unwrap();
    assert_eq!(watch.message().await, Message::Pong("p".into()));
    let canceled = watch.ask(&json!({"cancel_request": {}})).await;
    assert_eq!(canceled["result"]["canceled"], true);

    let lease = json!({"ID": 7, "TTL": 60});
    served.client(0).ok("lease/grant", &lease).await;
    let mut renewals = JsonSocket::open(&served, "lease/keepalive", &[], 101).await;
    for _ in 0..3 {
        assert_eq!(renewals.ask(&lease).await["result"]["TTL"], "60");
    }

    served.cluster[0].stop().await;
    watch.assert_ends(14, CloseCode::Normal).await;
}

#[tokio::test]
async fn a_page_of_another_site_is_refused_before_the_upgrade() {
    let served = ServedCluster::single().await;
    let alias = served.addresses[0].replace("127.0.0.1", "other.example");
    let alias_host = format!("Host: {alias}");
    let alias_origin = format!("Origin: http://{alias}");
    for headers in [
        &["Origin: http://other.example"][..],
        &["Origin: null"],
        &["Sec-Fetch-Site: cross-site"],
        &[
            "Origin: http://other.example",
            "Sec-WebSocket-Protocol: Bearer, x",
        ],
        &[&alias_host, &alias_origin],
    ] {
        JsonSocket::open(&served, "watch", headers, 403).await;
    }
    JsonSocket::watching(
        &served,
        &[&format!("Origin: http://{}", served.addresses[0])],
    )
    .await;
    JsonSocket::watching(&served, &[&alias_host]).await;
}

#[tokio::test]
async fn a_bad_handshake_or_message_gets_an_error() {
    let served = ServedCluster::single().await;
    JsonSocket::open(&served, "watch", &["Sec-WebSocket-Version: 8"], 400).await;
    JsonSocket::open(&served, "kv/put", &[], 501).await;
    for (text, code) in [
        ("hello".to_owned(), CloseCode::Normal),
        (" ".repeat(17 << 10), CloseCode::Size),
    ] {
        let mut socket = JsonSocket::watching(&served, &[]).await;
        socket.stream.send(Message::text(text)).await.unwrap();
        socket.assert_ends(3, code).await;
    }
}

#[tokio::test]
async fn a_socket_counts_as_a_stream_until_its_client_leaves() {
    let served = ServedCluster::single().await;
    let mut closing = JsonSocket::watching(&served, &[]).await;
    let vanishing = JsonSocket::watching(&served, &[]).await;
    wait_for_watchers(&served, 2).await;
    closing.stream.close(None).await.unwrap();
    assert!(closing.message().await.is_close());
    drop(vanishing);
    wait_for_watchers(&served, 0).await;
}

#[tokio::test]
async fn a_socket_has_the_permissions_of_its_token_until_the_revocation() {
    let served = secured().await;
    JsonSocket::open(&served, "watch", &[], 400).await;
    JsonSocket::open(
        &served,
        "watch",
        &["Sec-WebSocket-Protocol: Bearer, x"],
        401,
    )
    .await;
    let token = token(&served, "app read:a/");
    let program = JsonSocket::watching(&served, &[&format!("Authorization: {token}")]).await;
    let offer = format!("Sec-WebSocket-Protocol: Bearer, {token}");
    let mut page = JsonSocket::watching(&served, &[&offer]).await;
    assert!(page.head.contains("protocol: Bearer\r\n"), "{}", page.head);
    let beyond = page.ask(&json!({"create_request": below("b/")})).await;
    assert_eq!(beyond["result"]["canceled"], true);

    let mut admin = client(&served, "boss admin");
    put(&mut admin, "conclave/revoked/app", "").await;
    put(&mut admin, "a/password", "new").await;
    for mut socket in [program, page] {
        socket.assert_ends(16, CloseCode::Normal).await;
    }
}
