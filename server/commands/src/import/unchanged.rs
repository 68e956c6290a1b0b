//! `import --skip-unchanged`: leaves out the puts that would change nothing but a key's revision.

use conclave_client::{Conclave, Result};
use serde_json::{Value, json};

/// Returns the puts without those that the cluster already has.
pub(super) async fn leave_out(cluster: &Conclave, puts: &[String]) -> Result<Vec<String>> {
    let mut changes = Vec::new();
    with_stored(cluster, puts, |line, put, record| {
        if !is_same(put, record) {
            changes.push(line.to_owned());
        }
    })
    .await?;
    Ok(changes)
}

/// Passes each put to `visit`, as text and parsed, with the record that it replaces or else null.
pub(super) async fn with_stored(
    cluster: &Conclave,
    puts: &[String],
    mut visit: impl FnMut(&str, &Value, &Value),
) -> Result<()> {
    let mut parts = vec![puts];
    while let Some(part) = parts.pop() {
        let parse = |put: &String| serde_json::from_str(put).unwrap_or_default();
        let parsed: Vec<Value> = part.iter().map(parse).collect();
        let Some(stored) = read(cluster, &parsed).await? else {
            // A single value of that size differs from any that can be imported.
            if part.len() == 1 {
                visit(&part[0], &parsed[0], &Value::Null);
            } else {
                let (first, second) = part.split_at(part.len() / 2);
                parts.extend([second, first]);
            }
            continue;
        };
        for (at, put) in parsed.iter().enumerate() {
            visit(&part[at], put, &stored["results"][at]["record"]);
        }
    }
    Ok(())
}

/// Reads the keys of the puts. Returns `None` if their values are too large for one response.
async fn read(cluster: &Conclave, puts: &[Value]) -> Result<Option<Value>> {
    let gets: Vec<_> = puts
        .iter()
        .map(|put| match put.get("key_base64") {
            Some(encoded) => json!({"op": "get", "key_base64": encoded}),
            None => json!({"op": "get", "key": put["key"]}),
        })
        .collect();
    let read = cluster.transaction(json!({"then": gets}).to_string());
    match read.dry_run().send().await {
        Err(error) if error.status() == Some(413) => Ok(None),
        read => Ok(Some(serde_json::from_str(&read?.json).unwrap_or_default())),
    }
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
