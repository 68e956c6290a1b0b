//! Grants leases, and reads their keys and a node's data format.

use std::fs;

use serde_json::Value;

use crate::cluster::RECOVERED_WITHIN;
use crate::{Request, TestNode, wait_for};

/// A TTL that outlasts every test, in milliseconds.
pub const HOUR_MS: u64 = 3_600_000;

pub fn grant_request(ttl_ms: u64) -> Request {
    Request::post("/api/leases", format!(r#"{{"ttl_ms": {ttl_ms}}}"#))
}

/// Grants a lease, and returns its id.
pub async fn grant(node: &TestNode, ttl_ms: u64) -> String {
    let granted = node.send(&grant_request(ttl_ms)).await.expect_status(201);
    granted.json()["id"].as_str().expect("an id").to_owned()
}

/// Grants a lease once the cluster takes writes, and returns its id.
pub async fn grant_eventually(node: &TestNode, ttl_ms: u64) -> String {
    wait_for("a lease", RECOVERED_WITHIN, async || {
        let granted = node.send(&grant_request(ttl_ms)).await;
        if matches!(granted.status, 503 | 504) {
            return Err(format!("{granted:?}"));
        }
        let granted = granted.expect_status(201).json();
        Ok(granted["id"].as_str().expect("an id").to_owned())
    })
    .await
}

/// Puts keys under a lease. They may start with a slash.
pub async fn attach(node: &TestNode, id: &str, keys: &[&str]) {
    for key in keys {
        let target = format!("/api/keys?key={key}&lease={id}");
        let written = node.put(&target, "v").await;
        assert!(matches!(written.status, 200 | 201), "{written:?}");
    }
}

/// Returns a lease as the node itself has it, after catching up with the leader.
pub async fn lease(node: &TestNode, id: &str) -> Value {
    let target = format!("/api/leases/{id}?level=consistent");
    node.get(&target).await.expect_status(200).json()
}

/// Returns the names of all keys, which must fit on one page.
pub async fn all_keys(node: &TestNode) -> Vec<String> {
    let page = node.get("/api/keys?limit=1000&level=consistent").await;
    let page = page.expect_status(200).json();
    let keys = page["keys"].as_array().expect("keys").iter();
    keys.map(|entry| entry["key"].as_str().expect("a key").to_owned())
        .collect()
}

/// Returns the data format in the node's `node.json`.
#[must_use]
pub fn stored_format(node: &TestNode) -> u64 {
    let file = fs::read(node.data_dir().join("node.json")).expect("node.json");
    let identity: Value = serde_json::from_slice(&file).expect("JSON");
    identity["format"].as_u64().expect("a format")
}

/// Waits until the node has applied a data format, and checks that `node.json` has the same.
pub async fn assert_format(node: &TestNode, format: u64) {
    let what = format!("{} has format {format}", node.name());
    wait_for(&what, RECOVERED_WITHIN, async || {
        let seen = node.try_status().await?["format"].clone();
        (seen == format).then_some(()).ok_or(seen.to_string())
    })
    .await;
    assert_eq!(stored_format(node), format, "node.json of {}", node.name());
}
