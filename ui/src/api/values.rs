//! Reads of one key: its value, its history, and the holder of the lock with the same name.

use std::sync::Arc;

use conclave_shared::{ErrorCode, KeyHistory, LockInfo, limits};

use super::http::{FetchRequest, HttpReply};
use crate::{
    dom::monotonic_ms,
    model::{
        address::escape,
        failure::ApiError,
        value::record::{CopyAge, KeyRecord, RecordStamps},
    },
};

/// A record, or the revision at which the key did not exist.
pub(crate) type ValueRead = Result<Arc<KeyRecord>, u64>;

/// Reads the current value, falling back to the serving node's local copy if there is no leader.
///
/// # Errors
///
/// If the value cannot be read, even locally.
pub(crate) async fn value(key: &str) -> Result<ValueRead, ApiError> {
    let target = format!("/api/keys?key={}", escape(key));
    match found(FetchRequest::get(target.clone()).send().await) {
        Err(why) if is_leaderless(&why) => {
            found(FetchRequest::get(target + "&level=stale").send().await)
        }
        other => other,
    }
}

fn is_leaderless(why: &ApiError) -> bool {
    matches!(why, ApiError::TimedOut(_)) || matches!(why.status(), 429 | 503 | 504)
}

fn found(answer: Result<HttpReply, ApiError>) -> Result<ValueRead, ApiError> {
    match answer {
        Ok(answer) => Ok(Ok(Arc::new(record(answer)))),
        Err(ApiError::Refused {
            problem: Some(problem),
            ..
        }) if problem.code == ErrorCode::KeyNotFound => Ok(Err(problem.revision.unwrap_or(0))),
        Err(why) => Err(why),
    }
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "a clock that starts at 0 with the page"
)]
fn record(answer: HttpReply) -> KeyRecord {
    let number = |name| answer.number(name);
    let is_copy = answer
        .header("conclave-consistency")
        .is_some_and(|level| level == "stale");
    let stamps = RecordStamps {
        revision: etag(&answer).unwrap_or(0),
        create_revision: number("conclave-create-revision").unwrap_or(0),
        version: number("conclave-version").unwrap_or(0),
        ttl_ms: number("conclave-ttl-ms"),
        read_at_ms: monotonic_ms() as u64,
        copy_age: is_copy
            .then(|| number("conclave-last-contact").map_or(CopyAge::Unknown, CopyAge::Ms)),
    };
    let content_type = answer.header("content-type").unwrap_or_default();
    KeyRecord::new(answer.body, content_type, stamps)
}

/// Parses the revision from a response's `ETag` header.
pub(crate) fn etag(answer: &HttpReply) -> Option<u64> {
    answer.header("etag")?.trim_matches('"').parse().ok()
}

/// Reads a key's changes, newest first, optionally only those before a given revision.
///
/// # Errors
///
/// If the request fails or the response is not a history.
pub(crate) async fn history(
    key: &str,
    before: Option<u64>,
    limit: usize,
) -> Result<KeyHistory, ApiError> {
    let before = before.map_or_else(String::new, |before| format!("&before={before}"));
    let target = format!(
        "/api/keys?key={}&history=true&limit={limit}{before}",
        escape(key)
    );
    match FetchRequest::get(target.clone()).json().await {
        Err(why) if is_leaderless(&why) => FetchRequest::get(target + "&level=stale").json().await,
        other => other,
    }
}

/// Returns the oldest retained revision, taken from the error for a read of revision 1. `None` if
/// nothing was compacted or the request fails.
pub(crate) async fn oldest(key: &str) -> Option<u64> {
    let target = format!("/api/keys?key={}&revision=1", escape(key));
    match FetchRequest::get(target).send().await {
        Err(ApiError::Refused {
            problem: Some(problem),
            ..
        }) => problem.oldest,
        _ => None,
    }
}

/// Returns the lock's holder and fencing token; `None` if the lock is free or the request fails.
pub(crate) async fn lock_holder(name: &str) -> Option<(String, u64)> {
    if name.len() > limits::LOCK_NAME_BYTES {
        return None;
    }
    // The name goes in the query because browsers normalise `.` and `..` path segments.
    let target = format!("/api/locks?name={}", escape(name));
    let info: LockInfo = FetchRequest::get(target).json().await.ok()?;
    let holder = info.holder?;
    Some((holder.owner, holder.token))
}
