//! Builds single-key requests for Conclave or etcd and classifies the responses.

use serde_json::Value;

use crate::etcd;
use crate::http::{Request, Response, SendFailure};
use crate::linearizability::{Call, CallEnd, CallResult};

/// The API that clients use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dialect {
    Conclave,
    /// etcd's JSON gateway. Level `stale` maps to serializable reads, all other levels to
    /// linearizable reads.
    Etcd,
}

impl Dialect {
    /// Builds the HTTP request for a call.
    pub(crate) fn request(self, key: &str, call: &Call, level: &str) -> Request {
        match self {
            Self::Conclave => request(key, call, level),
            Self::Etcd => etcd::request(key, call, level),
        }
    }

    /// Classifies a response as a result, a definite failure or an unknown outcome.
    ///
    /// # Panics
    ///
    /// The response lacks a required field, or its status is not valid for the call.
    pub(crate) fn end(
        self,
        call: &Call,
        answer: &Result<Response, SendFailure>,
        at: u64,
    ) -> CallEnd {
        match self {
            Self::Conclave => classify(call, answer, at),
            Self::Etcd => etcd::classify(call, answer, at),
        }
    }
}

fn request(key: &str, call: &Call, level: &str) -> Request {
    let target = format!("/api/keys/{key}");
    match call {
        Call::Get => Request::get(&format!("{target}?level={level}")),
        Call::Put { value } => Request::put(&target, value.as_bytes()),
        Call::Cas { expected, value } => {
            Request::put(&format!("{target}?cas={expected}"), value.as_bytes())
        }
        Call::Delete => Request::delete(&target),
    }
}

/// Classifies a response. 200, 201, 412 and a 404 for the key are results. `"applied":"no"` and
/// unsent requests are failures. Any other outcome is unknown (open).
///
/// # Panics
///
/// The response lacks a required field, or its status is not valid for the call.
#[must_use]
pub fn classify(call: &Call, answer: &Result<Response, SendFailure>, at: u64) -> CallEnd {
    let response = match answer {
        Ok(response) => response,
        Err(SendFailure::NotSent(_)) => return CallEnd::Failed,
        Err(SendFailure::Unknown(_)) => return CallEnd::Open,
    };
    let problem: Value = match response.status {
        200 | 201 => Value::Null,
        _ => serde_json::from_slice(&response.body).unwrap_or_default(),
    };
    let answer = match (call, response.status) {
        (Call::Get, 200) => CallResult::Found {
            value: response.text(),
            revision: etag(response).unwrap_or_else(|| panic!("no `ETag` in {response:?}")),
        },
        (Call::Put { .. } | Call::Cas { .. }, 200 | 201) => CallResult::Written {
            revision: written(response),
        },
        (Call::Delete, 200) => CallResult::Deleted {
            revision: written(response),
        },
        (Call::Get | Call::Delete, 404) if problem["code"] == "key_not_found" => CallResult::Absent,
        (Call::Cas { .. }, 412) => CallResult::Mismatch {
            current: etag(response).unwrap_or(0),
        },
        (_, status) if ![429, 503, 504, 507].contains(&status) => {
            panic!("{call:?} was answered with {response:?}")
        }
        _ if problem["applied"] == "no" => return CallEnd::Failed,
        _ => return CallEnd::Open,
    };
    CallEnd::Answered { at, answer }
}

fn etag(response: &Response) -> Option<u64> {
    response.header("etag")?.trim_matches('"').parse().ok()
}

fn written(response: &Response) -> u64 {
    let revision = response.json()["revision"].as_u64();
    revision.unwrap_or_else(|| panic!("no `revision` in {response:?}"))
}
