//! Renders records and outcomes for the native and the compatibility APIs.

use std::borrow::Cow;
use std::sync::Arc;

use axum::body::Body;
use axum::response::Response;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use conclave_core::node::{Answer, AnswerMeta, ServiceError};
use conclave_shared::{Envelope, ErrorCode, LockHolder, LockProblem, limits};
use conclave_state::{HolderInfo, Key, Outcome, Record, Rejection, SessionId, Stamps};
use http::header::{
    CONTENT_SECURITY_POLICY, CONTENT_TYPE, IF_MATCH, IF_NONE_MATCH, X_CONTENT_TYPE_OPTIONS,
};
use http::{HeaderMap, HeaderValue, StatusCode};
use serde::Serialize;

use super::error::Failure;
use super::headers;
use super::request::conditions;
use crate::gateway::quota_refusal;

const JSON: HeaderValue = HeaderValue::from_static("application/json");
pub(crate) const PLAIN: &str = "text/plain";
pub(crate) const BINARY: &str = "application/octet-stream";

/// What a listing shows of each key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ListDetail {
    /// The value and its metadata.
    Values,
    /// The metadata and the value's size, without the value.
    KeysOnly,
}

/// Returns a record's JSON form without copying its strings. The remaining TTL is computed at
/// `now_ms`, a time on the replicated log's clock.
pub(crate) fn envelope_ref<'a>(
    key: &'a Key,
    record: &'a Record,
    show: ListDetail,
    now_ms: u64,
) -> Envelope<Cow<'a, str>> {
    let text = std::str::from_utf8(&record.value);
    let (value, value_base64, value_bytes) = match (show, text) {
        (ListDetail::KeysOnly, _) => (None, None, Some(record.value.len() as u64)),
        (ListDetail::Values, Ok(text)) => (Some(text), None, None),
        (ListDetail::Values, Err(_)) => (None, Some(BASE64_STANDARD.encode(&record.value)), None),
    };
    Envelope {
        key: key.shown(),
        key_base64: key.base64(),
        value: value.map(Cow::from),
        value_base64,
        value_bytes,
        content_type: Cow::Borrowed(record.content_type()),
        create_revision: record.create_revision,
        mod_revision: record.mod_revision,
        version: record.version,
        ttl_ms: record.ttl_ms(now_ms),
        lease: record.lease().map(|id| id.to_string()),
        origin: record.origin().into(),
        modified_by: record.modified_by().map(Cow::from),
        modified_ms: record.modified_ms(),
    }
}

/// As `envelope_ref`, but owns its strings and always includes the value.
pub fn envelope(key: &Key, record: &Record, now_ms: u64) -> Envelope {
    let shown = envelope_ref(key, record, ListDetail::Values, now_ms);
    Envelope {
        key: shown.key.into_owned(),
        key_base64: shown.key_base64,
        value: shown.value.map(Cow::into_owned),
        value_base64: shown.value_base64,
        value_bytes: None,
        content_type: record.content_type().to_string(),
        create_revision: record.create_revision,
        mod_revision: record.mod_revision,
        version: record.version,
        ttl_ms: shown.ttl_ms,
        lease: shown.lease,
        origin: record.origin().to_string(),
        modified_by: shown.modified_by.map(Cow::into_owned),
        modified_ms: shown.modified_ms,
    }
}

/// Responds with a record's bytes under the content type they were written with.
pub(crate) fn raw_value(record: &Arc<Record>, meta: &AnswerMeta) -> Response {
    let mut response = sandboxed(record.shared_value(), record.content_type());
    let headers = response.headers_mut();
    headers::put_with_stamps(headers, meta, record.stamps());
    if let Some(ttl_ms) = record.ttl_ms(meta.log_time_ms) {
        headers.insert(headers::TTL_MS, HeaderValue::from(ttl_ms));
    }
    if let Some(lease) = record.lease() {
        headers.insert(headers::LEASE, HeaderValue::from(lease.0));
    }
    response
}

/// Responds with client-supplied content, which must never execute on the dashboard's origin.
pub(crate) fn sandboxed(value: Bytes, stored_as: &Arc<str>) -> Response {
    let (stored, completed) = (content_type(stored_as), with_charset(stored_as, &value));
    let mut response = Response::new(Body::from(value));
    let headers = response.headers_mut();
    headers.reserve(20);
    if completed.is_some() {
        headers.insert(headers::STORED_TYPE, stored.clone());
    }
    headers.insert(CONTENT_TYPE, completed.unwrap_or(stored));
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    if !is_inert(stored_as) {
        headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox"));
    }
    response
}

/// Answers a read whose condition does not hold: 304 for `If-None-Match`, 412 for `If-Match` (RFC
/// 9110 §13.2.2). `None` if the conditions hold.
pub(crate) fn unmet(
    request_headers: &HeaderMap,
    key: &Key,
    record: &Arc<Record>,
    meta: &AnswerMeta,
) -> Option<Result<Response, Failure>> {
    if !request_headers.contains_key(IF_MATCH) && !request_headers.contains_key(IF_NONE_MATCH) {
        return None;
    }
    let is_named = |name| conditions::names_revision(request_headers, name, record.mod_revision);
    if request_headers.contains_key(IF_MATCH) && !is_named(&IF_MATCH) {
        return Some(Err(precondition_failed(key, Some(record), meta.clone())));
    }
    is_named(&IF_NONE_MATCH).then(|| {
        let mut response = Response::new(Body::empty());
        *response.status_mut() = StatusCode::NOT_MODIFIED;
        headers::put_with_stamps(response.headers_mut(), meta, record.stamps());
        Ok(response)
    })
}

/// Responds with JSON and the `Conclave-*` state headers.
pub(crate) fn json_with_meta<T: Serialize + ?Sized>(
    status: StatusCode,
    value: &T,
    meta: &AnswerMeta,
) -> Result<Response, Failure> {
    let mut response = json(status, value)?;
    headers::put(response.headers_mut(), meta);
    Ok(response)
}

/// As [`json_with_meta`], and adds one key's `ETag`, create revision and version.
pub(crate) fn json_with_stamps<T: Serialize + ?Sized>(
    status: StatusCode,
    value: &T,
    meta: &AnswerMeta,
    stamps: Stamps,
) -> Result<Response, Failure> {
    let mut response = json(status, value)?;
    headers::put_with_stamps(response.headers_mut(), meta, stamps);
    Ok(response)
}

/// Responds with JSON that no cache may keep.
pub(crate) fn json<T: Serialize + ?Sized>(
    status: StatusCode,
    value: &T,
) -> Result<Response, Failure> {
    let bytes = serde_json::to_vec(value).map_err(|error| Failure::internal(&error))?;
    let mut response = json_bytes(bytes);
    *response.status_mut() = status;
    Ok(response)
}

/// Responds with JSON that is already serialised.
pub(crate) fn json_bytes(bytes: Vec<u8>) -> Response {
    let mut response = Response::new(Body::from(bytes));
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, JSON);
    headers.insert(http::header::CACHE_CONTROL, headers::NO_STORE);
    response
}

/// Responds with a line of text that no cache may keep.
pub(crate) fn text(status: StatusCode, text: impl Into<Body>) -> Response {
    let mut response = Response::new(text.into());
    *response.status_mut() = status;
    let plain = HeaderValue::from_static("text/plain; charset=utf-8");
    response.headers_mut().insert(CONTENT_TYPE, plain);
    response
        .headers_mut()
        .insert(http::header::CACHE_CONTROL, headers::NO_STORE);
    response
}

/// Returns the error for a missing key, with the revision of the read.
pub(crate) fn key_not_found(key: &Key, meta: AnswerMeta) -> Failure {
    Failure::new(ErrorCode::KeyNotFound, format!("there is no key `{key}`")).with_meta(meta)
}

/// Returns an applied outcome unchanged, and converts a rejection into its error response.
/// `subject` is the key, prefix or lock name for the error message.
pub(crate) fn applied(
    subject: impl AsRef<[u8]>,
    answer: Answer<Outcome>,
) -> Result<Answer<Outcome>, Failure> {
    let Answer { value, meta } = answer;
    match value {
        Outcome::Rejected(rejection) => {
            Err(rejected(&Key::bound(subject.as_ref()), rejection, meta))
        }
        value => Ok(Answer { value, meta }),
    }
}

/// Returns the internal error for an outcome that does not match the request.
pub(crate) fn unexpected(outcome: &Outcome) -> Failure {
    // Log only the kind: the outcome contains client data.
    let kind = match outcome {
        Outcome::Nothing => "nothing",
        Outcome::Put { .. } => "put",
        Outcome::PutMany { .. } => "put many",
        Outcome::Deleted { .. } => "deleted",
        Outcome::DeletedPrefix { .. } => "deleted prefix",
        Outcome::NodeAllocated { .. } => "node allocated",
        Outcome::Rejected(_) => "rejected",
        Outcome::Settlement(_) => "settlement",
        Outcome::Replayed(_) => "replayed",
        Outcome::Transaction { .. } => "transaction",
        Outcome::LockGranted { .. } => "lock granted",
        Outcome::LockQueued { .. } => "lock queued",
        Outcome::LockReleased { .. } => "lock released",
        Outcome::ClaimsKept { .. } => "claims kept",
        Outcome::Ticked { .. } => "ticked",
        Outcome::LeaseGranted { .. } => "lease granted",
        Outcome::LeasesRenewed { .. } => "leases renewed",
        Outcome::LeaseRevoked { .. } => "lease revoked",
        Outcome::Batch(_) => "batch",
        Outcome::Incremented { .. } => "incremented",
        Outcome::QuotaChanged => "quota changed",
        Outcome::HistoryErased { .. } => "history erased",
    };
    Failure::internal(&format_args!(
        "outcome `{kind}` does not match the request's operation"
    ))
}

#[expect(clippy::too_many_lines, reason = "one arm for each variant")]
pub(crate) fn rejected(subject: &Key, rejection: Rejection, meta: AnswerMeta) -> Failure {
    let failure = match rejection {
        Rejection::KeyNotFound => return key_not_found(subject, meta),
        Rejection::PreconditionFailed { current } => {
            return precondition_failed(subject, current.as_ref(), meta);
        }
        Rejection::TooManyKeys { keys } => {
            let most = limits::RECURSIVE_DELETE_KEYS;
            let detail = format!("{keys} keys start with `{subject}`, above the limit of {most}");
            Failure::too_large(detail, most).with_count(keys)
        }
        Rejection::ResultsTooLong { bytes } => {
            let most = limits::TXN_RESULT_BYTES;
            let detail = format!(
                "the transaction would return {bytes} bytes of values, above the limit of {most}"
            );
            Failure::too_large(detail, most)
        }
        Rejection::KeyReused => {
            let detail = "this request id was used before, for a different request";
            Failure::new(ErrorCode::IdempotencyKeyReused, detail)
        }
        Rejection::Withdrawn => {
            let detail = "this request id was withdrawn; no request with this id will be applied";
            Failure::new(ErrorCode::RequestWithdrawn, detail)
        }
        Rejection::ConditionFailed { at } => {
            let detail = format!("condition {} of the transaction does not hold", at + 1);
            Failure::new(ErrorCode::ConditionFailed, detail).with_condition(at)
        }
        Rejection::TokenSuperseded { token } => {
            let detail = format!("the lock has been granted again; the current token is {token}");
            Failure::new(ErrorCode::TokenSuperseded, detail).with_token(Some(token))
        }
        Rejection::LockNotHeld => {
            let detail = "the lock named in `Conclave-Lock` is not held with that token";
            Failure::new(ErrorCode::LockNotHeld, detail)
        }
        Rejection::LockHeld { holder, position } => {
            return lock_held(&subject.shown(), holder.as_ref(), (None, position), meta);
        }
        Rejection::LockQueueFull => {
            let most = limits::LOCK_WAITERS;
            let detail = format!("{most} clients are already waiting for the lock `{subject}`");
            Failure::new(ErrorCode::Overloaded, detail)
        }
        Rejection::LockLost { token } => {
            let detail = match token {
                Some(token) => format!(
                    "this session on the lock `{subject}` has ended; the lock is now held with token {token}"
                ),
                None => format!("this session on the lock `{subject}` has ended; the lock is free"),
            };
            Failure::new(ErrorCode::LockLost, detail).with_token(token)
        }
        Rejection::SeveralHolders { holders } => {
            let detail = format!(
                "the lock `{subject}` has {holders} holders; name the one to break by its token"
            );
            Failure::new(ErrorCode::SeveralHolders, detail).with_count(holders)
        }
        Rejection::Lease(refusal) => Failure::from(ServiceError::from(refusal)),
        Rejection::NotANumber => {
            let detail = format!("the value of `{subject}` is not a decimal 64-bit number");
            Failure::new(ErrorCode::NotANumber, detail)
        }
        Rejection::Overflow => {
            let detail =
                format!("the new value of `{subject}` would not fit a signed 64-bit number");
            Failure::new(ErrorCode::CounterOverflow, detail)
        }
        Rejection::QuotaExceeded { quota } => {
            Failure::new(ErrorCode::QuotaExceeded, quota_refusal(quota.as_ref())).with_quota(quota)
        }
        Rejection::QuotaNotFound => {
            let detail = format!("the prefix `{subject}` has no quota");
            Failure::new(ErrorCode::QuotaNotFound, detail)
        }
        Rejection::TooManyQuotas => {
            let most = limits::QUOTAS;
            Failure::too_large(
                format!("the cluster has reached its limit of {most} quotas"),
                most,
            )
        }
        // `node::write` converts the first and prevents the second. Only the etcd API gets the others.
        Rejection::Forgotten { .. }
        | Rejection::FormatTooOld
        | Rejection::BatchTooLarge(_)
        | Rejection::Compacted
        | Rejection::FutureRevision => {
            return Failure::internal(&format_args!("unhandled rejection: {rejection:?}"));
        }
    };
    failure.with_meta(meta)
}

/// Returns the error for a held lock, with the caller's queue position.
pub(crate) fn lock_held(
    name: &str,
    holder: Option<&HolderInfo>,
    (session, position): (Option<SessionId>, u64),
    meta: AnswerMeta,
) -> Failure {
    let mut detail = match holder {
        Some(holder) => format!("the lock `{name}` is held by `{}`", holder.owner),
        None => format!("the lock `{name}` was held when this request was first applied"),
    };
    if let Some(session) = session {
        // A retry without the session would queue behind the client's own first request.
        detail.push_str(&format!(
            "; you are at queue position {position}; to keep it, repeat the request with \
             \"session\": \"{session}\""
        ));
    }
    Failure::new(ErrorCode::LockHeld, detail)
        .with_lock(LockProblem {
            holder: holder.map(held_by),
            position,
            session: session.map(|session| session.to_string()),
        })
        .with_meta(meta)
}

fn held_by(holder: &HolderInfo) -> LockHolder {
    LockHolder {
        owner: holder.owner.to_string(),
        session: holder.session.to_string(),
        node: holder.node.to_string(),
        token: holder.token,
        ttl_ms: holder.ttl_ms,
        limit: None,
        held_ms: None,
    }
}

fn precondition_failed(key: &Key, current: Option<&Arc<Record>>, meta: AnswerMeta) -> Failure {
    let detail = match current {
        _ if meta.replayed => {
            format!("the condition on `{key}` did not hold when this request was first applied")
        }
        Some(record) => format!("key `{key}` is at revision {}", record.mod_revision),
        None => format!("key `{key}` does not exist"),
    };
    Failure::new(ErrorCode::PreconditionFailed, detail)
        .with_current(current.map(|record| envelope(key, record, meta.log_time_ms)))
        .with_meta(meta)
}

fn content_type(stored: &Arc<str>) -> HeaderValue {
    match &**stored {
        PLAIN => HeaderValue::from_static(PLAIN),
        BINARY => HeaderValue::from_static(BINARY),
        "application/json" => JSON,
        other => HeaderValue::from_str(other).unwrap_or(HeaderValue::from_static(BINARY)),
    }
}

/// Names the character set of UTF-8 text that is stored without one. Python's `requests` and older
/// browsers would read it as Latin-1.
fn with_charset(stored: &str, value: &[u8]) -> Option<HeaderValue> {
    let is_text = stored.get(..5)?.eq_ignore_ascii_case("text/");
    if !is_text || value.is_ascii() || stored.to_ascii_lowercase().contains("charset") {
        return None;
    }
    std::str::from_utf8(value).ok()?;
    let stored = stored.trim_end_matches([';', ' ']);
    HeaderValue::try_from(format!("{stored}; charset=utf-8")).ok()
}

/// Returns true for content types in which no browser runs scripts.
fn is_inert(content_type: &str) -> bool {
    let essence = content_type.split(';').next().unwrap_or_default().trim();
    [PLAIN, BINARY, "application/json"]
        .iter()
        .any(|inert| essence.eq_ignore_ascii_case(inert))
}

#[cfg(test)]
pub(crate) mod tests {
    use conclave_core::node::Timing;
    use conclave_shared::ReadLevel;

    use super::*;

    pub(crate) fn meta() -> AnswerMeta {
        AnswerMeta {
            revision: 9,
            level: ReadLevel::Default,
            term: 1,
            applied_index: 9,
            log_time_ms: 0,
            served_by: "node0".into(),
            leader: Some("node0".into()),
            last_contact: None,
            forwarded: false,
            request_id: None,
            replayed: false,
            timing: Timing::default(),
        }
    }

    pub(crate) fn record(value: &[u8], content_type: &str) -> Record {
        let labels = conclave_state::Labels::with_author(content_type, "node1", Some("ada"));
        let stamps = Stamps {
            create_revision: 5,
            mod_revision: 7,
            version: 2,
        };
        Record::new(value.into(), labels, stamps, conclave_state::Expiry::Never).written_at(9)
    }

    #[test]
    fn envelopes_read_back_as_the_shared_type() {
        for value in [&b"text"[..], b"\xff\x00", b""] {
            let record = record(value, "x/y");
            let key = Key::bound(b"a/\xff");
            let shown = envelope_ref(&key, &record, ListDetail::Values, 0);
            let read: Envelope =
                serde_json::from_str(&serde_json::to_string(&shown).unwrap()).unwrap();
            assert_eq!(read, envelope(&key, &record, 0));
        }
        let record = record(b"text", "x/y");
        let keys = serde_json::to_value(envelope_ref(
            &Key::bound(b"k"),
            &record,
            ListDetail::KeysOnly,
            0,
        ))
        .unwrap();
        assert_eq!((keys.get("value"), &keys["value_bytes"]), (None, &4.into()));
    }

    #[test]
    fn a_value_that_a_browser_would_run_is_sandboxed() {
        for (content_type, sandboxed) in [
            ("text/plain", false),
            ("Application/JSON; charset=utf-8", false),
            ("text/html", true),
            ("image/svg+xml", true),
            ("", true),
        ] {
            let response = raw_value(&Arc::new(record(b"<script>", content_type)), &meta());
            let headers = response.headers();
            assert_eq!(
                headers.contains_key(CONTENT_SECURITY_POLICY),
                sandboxed,
                "{content_type}"
            );
            assert_eq!(headers[X_CONTENT_TYPE_OPTIONS], "nosniff");
        }
    }

    #[tokio::test]
    async fn rejections_carry_the_current_record_and_the_revision() {
        use axum::response::IntoResponse as _;
        let current = Some(Arc::new(record(b"v", "text/plain")));
        let outcome = Outcome::Rejected(Rejection::PreconditionFailed { current });
        let failure = applied(
            "k",
            Answer {
                value: outcome,
                meta: meta(),
            },
        )
        .unwrap_err();
        let response = failure.into_response();
        assert_eq!(response.status(), 412);
        assert_eq!(response.headers()["etag"], "\"7\"");
        assert_eq!(response.headers()["conclave-revision"], "9");
        let outcome = Outcome::Rejected(Rejection::TooManyKeys { keys: 10_001 });
        let failure = applied(
            "k",
            Answer {
                value: outcome,
                meta: meta(),
            },
        )
        .unwrap_err();
        let body = axum::body::to_bytes(failure.into_response().into_body(), 9_999)
            .await
            .unwrap();
        let problem: conclave_shared::Problem = serde_json::from_slice(&body).unwrap();
        assert_eq!(
            (problem.status, problem.limit, problem.count),
            (413, Some(10_000), Some(10_001))
        );
    }
}
