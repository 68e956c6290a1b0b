//! The calls of the etcd API that are not one request and one response: a WebSocket, and `Snapshot`.

use std::time::Duration;

use conclave_tests::etcd::ServedCluster;
use futures::{SinkExt as _, StreamExt as _};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::Role;

use crate::shape::Shape;

const ANSWERED_WITHIN: Duration = Duration::from_secs(20);

/// Sends one request over a new WebSocket, and returns the first response.
pub(crate) async fn ask_over_websocket(address: &str, path: &str, request: &str) -> Value {
    let exchange = async {
        let mut connection = BufReader::new(TcpStream::connect(address).await?);
        let upgrade = format!(
            "GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
             Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
        );
        connection.write_all(upgrade.as_bytes()).await?;
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            assert_ne!(connection.read_line(&mut head).await?, 0, "{head}");
        }
        assert!(head.starts_with("HTTP/1.1 101"), "{head}");
        let mut socket = WebSocketStream::from_raw_socket(connection, Role::Client, None).await;
        socket.send(Message::text(request)).await?;
        let response = socket.next().await.expect("a response")?;
        anyhow::Ok(serde_json::from_str(response.to_text()?)?)
    };
    let response = timeout(ANSWERED_WITHIN, exchange).await;
    response.expect("a response in time").expect("a WebSocket")
}

/// Returns the status of the call `Snapshot`, and the shape of its messages.
pub(crate) async fn snapshot(served: &ServedCluster) -> Value {
    let mut client = served.client(0);
    let response = client.send("maintenance/snapshot", &json!({})).await;
    let text = response.text();
    let messages = text.lines().map(serde_json::from_str);
    let messages: Vec<Value> = messages.collect::<Result<_, _>>().expect("lines of JSON");
    json!({"status": response.status, "json": Shape::of_all(&messages).to_json()})
}
