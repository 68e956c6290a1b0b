//! Reads the status of a lock, and claims locks with a connection.

use std::time::{Duration, Instant};

use serde_json::Value;

use crate::sse::{EventStream, SseItem};
use crate::{Request, Response, TestNode};

pub const SOON: Duration = Duration::from_secs(5);
/// How long a claim may outlive its TTL.
pub const LATE: Duration = Duration::from_secs(3);
/// The TTL of an open connection's claim.
pub const CONNECTION_TTL: Duration = Duration::from_secs(10);

/// Fetches a lock's status.
pub async fn page(node: &TestNode, name: &str) -> Response {
    let request = Request::get(&format!("/api/locks/{name}?level=consistent"));
    node.send(&request.header("Accept", "application/json"))
        .await
}

pub async fn is_free(node: &TestNode, name: &str) -> bool {
    let body = page(node, name).await.expect_status(200).json();
    assert!(body.get("holder").is_some(), "{body}");
    body["holder"].is_null()
}

/// Returns the owners that wait for a lock, in order.
pub async fn waiting(node: &TestNode, name: &str) -> Vec<String> {
    let body = page(node, name).await.expect_status(200).json();
    let next = body["next"]
        .as_array()
        .unwrap_or_else(|| panic!("no `next` in {body}"));
    let owner = |claim: &Value| claim["owner"].as_str().unwrap_or_default().to_owned();
    next.iter().map(owner).collect()
}

pub fn connection(name: &str) -> Request {
    Request::get(&format!("/api/locks/{name}")).header("Accept", "text/event-stream")
}

pub async fn connect(node: &TestNode, request: &Request) -> EventStream {
    EventStream::expect_open(&node.http_address(), request).await
}

/// Takes a free lock with a connection.
pub async fn hold(node: &TestNode, name: &str) -> EventStream {
    let mut holder = connect(node, &connection(name)).await;
    holder.expect("granted", SOON).await;
    holder
}

/// Checks that the holder of a lock gets nothing but pings until `end`.
pub async fn assert_held_until(holder: &mut EventStream, end: Instant) {
    loop {
        match holder
            .next(end.saturating_duration_since(Instant::now()))
            .await
        {
            SseItem::Event(event) if event.name == "ping" => {}
            SseItem::Silence => return,
            other => panic!("the holder at {} got {other:?}", holder.address()),
        }
    }
}
