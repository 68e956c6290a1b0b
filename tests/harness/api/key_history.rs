//! Writes keys and reads their earlier versions.

use crate::TestNode;
use serde_json::Value;

pub async fn put(node: &TestNode, key: &str, value: &str) -> u64 {
    let answer = node.put(&format!("/api/keys/{key}"), value).await;
    assert!(matches!(answer.status, 200 | 201), "{answer:?}");
    answer.json()["revision"].as_u64().expect("a number")
}

pub async fn history(node: &TestNode, key: &str) -> Value {
    let target = format!("/api/keys/{key}?history=true&level=consistent");
    node.get(&target).await.expect_status(200).json()
}

pub async fn value_at(node: &TestNode, key: &str, revision: u64) -> Option<String> {
    let answer = node
        .get(&format!("/api/keys/{key}?revision={revision}"))
        .await;
    match answer.status {
        404 => None,
        _ => Some(answer.expect_status(200).text()),
    }
}
