//! Builds requests for etcd's gateway and classifies the responses.

use serde_json::{Value, json};

use super::body_of;
use super::json::{encode, number, text};
use crate::http::{Request, Response, SendFailure};
use crate::linearizability::{Call, CallEnd, CallResult};

/// The errors of a member without a leader. The proposal was not forwarded, so it cannot be applied.
const DROPPED: [&str; 2] = ["raft proposal dropped", "etcdserver: no leader"];

/// Builds the request for a call. A conditional write compares the key's last-modified revision (0
/// if absent), and reads the key on a mismatch.
pub(crate) fn request(key: &str, call: &Call, level: &str) -> Request {
    let key = encode(key.as_bytes());
    let (target, body) = match call {
        Call::Get => {
            let body = json!({"key": key, "serializable": level == "stale"});
            ("range", body)
        }
        Call::Put { value } => ("put", put(&key, value)),
        Call::Cas { expected, value } => {
            let condition = json!({
                "key": key, "target": "MOD", "result": "EQUAL", "mod_revision": expected.to_string(),
            });
            let body = json!({
                "compare": [condition],
                "success": [{"request_put": put(&key, value)}],
                "failure": [{"request_range": {"key": key}}],
            });
            ("txn", body)
        }
        Call::Delete => ("deleterange", json!({"key": key})),
    };
    Request::post(&format!("/v3/kv/{target}"), body.to_string())
}

fn put(key: &str, value: &str) -> Value {
    json!({"key": key, "value": encode(value.as_bytes())})
}

/// Classifies a response. 200 is a result; dropped proposals and unsent requests are failures. Any
/// other outcome is unknown (open).
///
/// # Panics
///
/// The response lacks a required field.
pub(crate) fn classify(call: &Call, answer: &Result<Response, SendFailure>, at: u64) -> CallEnd {
    let response = match answer {
        Ok(response) => response,
        Err(SendFailure::NotSent(_)) => return CallEnd::Failed,
        Err(SendFailure::Unknown(_)) => return CallEnd::Open,
    };
    let body = body_of(response);
    if response.status != 200 {
        return match DROPPED.iter().any(|text| body["error"] == *text) {
            true => CallEnd::Failed,
            false => CallEnd::Open,
        };
    }
    let revision = || {
        let revision = number(&body["header"]["revision"]);
        revision.unwrap_or_else(|| panic!("no revision in {response:?}"))
    };
    let answer = match call {
        Call::Get => found(&body["kvs"][0]),
        Call::Put { .. } => CallResult::Written {
            revision: revision(),
        },
        Call::Cas { .. } if body["succeeded"] == true => CallResult::Written {
            revision: revision(),
        },
        Call::Cas { .. } => {
            let there = &body["responses"][0]["response_range"]["kvs"][0];
            let current = number(&there["mod_revision"]).unwrap_or(0);
            CallResult::Mismatch { current }
        }
        Call::Delete if number(&body["deleted"]) == Some(1) => CallResult::Deleted {
            revision: revision(),
        },
        Call::Delete => CallResult::Absent,
    };
    CallEnd::Answered { at, answer }
}

fn found(record: &Value) -> CallResult {
    let Some(revision) = number(&record["mod_revision"]) else {
        return CallResult::Absent;
    };
    let value = text(&record["value"]).unwrap_or_else(|what| panic!("{what}"));
    CallResult::Found { value, revision }
}
