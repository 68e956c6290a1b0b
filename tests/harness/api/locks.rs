//! Reads the status of a lock, and claims locks with a connection.

use std::time::Duration;

use serde_json::Value;

use crate::sse::EventStream;
use crate::{Request, Response, TestNode};

pub const SOON: Duration = Duration::from_secs(5);
/// How long a claim may outlive its TTL.
pub const LATE: Duration = Duration::from_secs(3);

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
