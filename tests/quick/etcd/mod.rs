//! The etcd API in its JSON form, and its gRPC streams. `cargo xtask clients` runs real programs over gRPC.

mod deadlines;
mod format5;
mod grpc_streams;
mod keys;
mod locks;
mod moving;
mod operators;
mod revocations;
mod scripted_source;
mod security;
mod snapshots;
mod streams;
mod websocket;
mod wire;

use conclave_tests::etcd::JsonClient;
use conclave_tests::etcd::json::{encode, number};
use serde_json::{Value, json};

fn base64(text: &str) -> String {
    encode(text.as_bytes())
}

/// Returns the span of the keys below `prefix`, which ends in a slash.
fn below(prefix: &str) -> Value {
    let end = format!("{}0", &prefix[..prefix.len() - 1]);
    json!({"key": base64(prefix), "range_end": base64(&end)})
}

/// Returns `fields` together with `more`.
fn with(fields: &Value, more: &Value) -> Value {
    let all = [fields, more]
        .into_iter()
        .filter_map(Value::as_object)
        .flatten();
    Value::Object(
        all.map(|(name, value)| (name.clone(), value.clone()))
            .collect(),
    )
}

fn revision(answer: &Value) -> u64 {
    number(&answer["header"]["revision"]).expect("a revision")
}

fn pair(key: &str, value: &str) -> Value {
    json!({"key": base64(key), "value": base64(value)})
}

async fn put(client: &mut JsonClient, key: &str, value: &str) -> u64 {
    revision(&client.ok("kv/put", &pair(key, value)).await)
}
