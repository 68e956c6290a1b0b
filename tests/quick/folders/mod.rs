//! The routes for whole folders: diff, rollback, usage, and the search in values.

mod lifetimes;
mod properties;
mod reads;
mod rollbacks;

use conclave_client::Conclave;
use conclave_tests::TestNode;
use conclave_tests::api::watch::revision;
use serde_json::{Value, json};

fn client(node: &TestNode) -> Conclave {
    Conclave::new(&node.http_address()).expect("a client")
}

/// Writes one revision. `a=1` is a put, `a=1~` a put with a TTL, and `a` a delete.
async fn write(node: &TestNode, changes: &str) -> u64 {
    let operations = changes.split_whitespace().map(|change| match change.split_once('=') {
        Some((key, value)) => json!({"op": "put", "key": key, "value": value, "ttl_ms": value.ends_with('~').then_some(600_000)}),
        None => json!({"op": "delete", "key": change}),
    });
    let body = json!({"then": Value::from_iter(operations)}).to_string();
    revision(&node.post("/api/txn", &body).await.expect_status(200))
}

/// Returns all keys in the form that [`write`] takes.
async fn stored(node: &TestNode) -> String {
    let page = node.get("/api/keys?limit=1000").await.json();
    let keys = page["keys"].as_array().expect("a list").iter();
    Vec::from_iter(keys.map(|it| format!("{}={}", it["key"], it["value"])))
        .join(" ")
        .replace('"', "")
}
