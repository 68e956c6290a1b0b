//! `import --skip-unchanged`: leaves out the puts that would change nothing but a key's revision.

use conclave_client::{Conclave, Result};
use serde_json::{Value, json};

/// Returns a transaction of puts without those that the cluster already has, or `None` if none is left.
pub(super) async fn leave_out(cluster: &Conclave, transaction: String) -> Result<Option<String>> {
    let parsed: Value = serde_json::from_str(&transaction).unwrap_or_default();
    let Some(puts) = parsed["then"].as_array() else {
        return Ok(Some(transaction));
    };
    let gets: Vec<_> = puts
        .iter()
        .map(|put| match put.get("key_base64") {
            Some(encoded) => json!({"op": "get", "key_base64": encoded}),
            None => json!({"op": "get", "key": put["key"]}),
        })
        .collect();
    let read = cluster.transaction(json!({"then": gets}).to_string());
    let stored: Value = match read.dry_run().send().await {
        // The stored values are too large for one response, and so much larger than the new ones.
        Err(error) if error.status() == Some(413) => return Ok(Some(transaction)),
        read => serde_json::from_str(&read?.json).unwrap_or_default(),
    };
    let changes = puts
        .iter()
        .enumerate()
        .filter(|(at, put)| !is_same(put, &stored["results"][at]["record"]));
    let changes: Vec<_> = changes.map(|(_, put)| put).collect();
    Ok((!changes.is_empty()).then(|| json!({"then": changes}).to_string()))
}

fn is_same(put: &Value, record: &Value) -> bool {
    let default_type = if put["value"].is_null() {
        "application/octet-stream"
    } else {
        "text/plain"
    };
    let expires = |it: &Value| !it["ttl_ms"].is_null() || !it["lease"].is_null();
    ["value", "value_base64"]
        .iter()
        .all(|field| put[field] == record[field])
        && record["content_type"] == put["content_type"].as_str().unwrap_or(default_type)
        && !expires(put)
        && !expires(record)
}
