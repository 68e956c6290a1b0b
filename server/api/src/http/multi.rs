//! Shared by the APIs for multi-master keys: access to the store, and response headers.

use conclave_shared::ErrorCode;
use conclave_state::TextKey;
use http::header::{IF_MATCH, IF_NONE_MATCH};
use http::{HeaderMap, Response};

use super::error::Failure;
use super::headers::{self, IDEMPOTENCY_KEY, LOCK, TTL};
use super::render;
use super::request::extract;
use super::request::params::Params;
use crate::gateway::GatewayError;
use crate::multi::{
    self, ChangeId, Content, Error, MultiOutcome, MultiState, MultiWrite, Sibling, distinct,
};
use crate::serving::Edge;

/// The hint for features that multi-master keys do not support.
const ELSEWHERE: &str =
    "read levels, conditions, TTLs, locks and request ids are supported only under `/api/keys`";

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let text = error.to_string();
        match error {
            Error::Starting => Self::new(ErrorCode::Starting, text),
            Error::Closed(_) => Self::new(ErrorCode::MultiClosed, text),
            Error::Unknown(_) => Self::new(ErrorCode::Internal, text),
            Error::DiskFull => Self::new(ErrorCode::DiskFull, text),
            Error::Overloaded => Self::new(ErrorCode::Overloaded, text),
            Error::NotFound => Self::new(ErrorCode::KeyNotFound, text),
            Error::TooManyValues(values) => {
                Self::too_large(text, multi::MAX_VALUES).with_count(values as u64)
            }
        }
    }
}

/// Refuses leftover query parameters, with a hint about features that only `/api/keys` supports.
pub(crate) fn finish(params: Params<'_>) -> Result<(), Failure> {
    let unknown =
        |failure: Failure| Failure::invalid(format!("{} ({ELSEWHERE})", failure.detail()));
    params.finish().map_err(unknown)
}

/// Ends the parameters of a read of the compatibility API, which ignores unknown ones. The options of
/// `/api/keys` are refused, because ignoring them would promise what these keys cannot do.
pub(crate) fn finish_read(params: Params<'_>) -> Result<(), Failure> {
    const OTHERS: [&str; 12] = [
        "level",
        "stale",
        "consistent",
        "max_stale",
        "min_revision",
        "wait",
        "revision",
        "at",
        "history",
        "stream",
        "children",
        "cursor",
    ];
    finish(params.only(&OTHERS))
}

/// Checks the permission to read `prefix`, and returns this node's copy of all multi-master keys.
/// The result is not filtered, so the handler must read only keys that start with `prefix`.
pub(super) async fn state(edge: &Edge, prefix: &str) -> Result<MultiState, Failure> {
    Ok(edge.multi_state(prefix).await?)
}

/// Parses `Conclave-Context` into the ids of the values that a write replaces; `None` without that
/// header. Refuses headers that multi-master keys do not support.
pub(crate) fn context(
    headers: &HeaderMap,
    key: &TextKey,
) -> Result<Option<Vec<ChangeId>>, Failure> {
    for name in [IF_MATCH, IF_NONE_MATCH, TTL, LOCK, IDEMPOTENCY_KEY] {
        if headers.contains_key(&name) {
            return Err(Failure::invalid(format!("header `{name}`: {ELSEWHERE}")));
        }
    }
    let Some(text) = extract::header(headers, &headers::CONTEXT)? else {
        return Ok(None);
    };
    let wrong = || {
        Failure::invalid(
            "`Conclave-Context` is not valid for this key; copy it from a response for this key",
        )
    };
    multi::parse(key, text.trim()).map(Some).ok_or_else(wrong)
}

/// Writes a key, or deletes it if `content` is `None`.
pub(crate) async fn write(
    edge: &Edge,
    key: &TextKey,
    context: Option<Vec<ChangeId>>,
    content: Option<Content>,
) -> Result<MultiOutcome, Failure> {
    let write = MultiWrite {
        key: key.clone(),
        context,
        content,
    };
    match edge.multi_write(write).await {
        Err(GatewayError::Multi(Error::NotFound)) => Err(not_found(key)),
        written => Ok(written?),
    }
}

/// Returns the error for a key that this node does not have.
pub(crate) fn not_found(key: &TextKey) -> Failure {
    let detail = format!("this node has no key `{key}`");
    Failure::new(ErrorCode::KeyNotFound, detail)
}

/// Sets the headers that every response about a key has.
pub(crate) fn put_headers<B>(
    edge: &Edge,
    mut response: Response<B>,
    context: &str,
    values: usize,
) -> Response<B> {
    let peers = edge.multi_peers();
    let headers = response.headers_mut();
    headers::put_multi(headers, (context, values), peers, &edge.whoami().name);
    response
}

/// Returns the `Conclave-Context` with which a write replaces all of `values`.
pub(crate) fn context_of(key: &str, values: &[Sibling]) -> String {
    multi::context(key, values.iter().map(|value| value.name))
}

/// Converts an error into a response. A `key_not_found` error also gets the multi-master headers.
pub(crate) fn absent(edge: &Edge, failure: Failure) -> axum::response::Response {
    let is_absent = failure.code() == ErrorCode::KeyNotFound;
    let response = axum::response::IntoResponse::into_response(failure);
    match is_absent {
        true => put_headers(edge, response, "none", 0),
        false => response,
    }
}

/// Responds with the raw bytes of `shown`, which is one of the key's `values`.
pub(crate) fn raw(
    edge: &Edge,
    key: &str,
    values: &[Sibling],
    shown: &Sibling,
) -> axum::response::Response {
    let content = &shown.content;
    let response = render::sandboxed(content.bytes.clone(), &content.content_type);
    let count = distinct(values).count();
    put_headers(edge, response, &context_of(key, values), count)
}
