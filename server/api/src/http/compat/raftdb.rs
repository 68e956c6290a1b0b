//! The compatibility API of raftdb and keyval, two projects derived from the same example code.
//!
//! Their routes are `POST /key` with a JSON object, `GET|DELETE /key/{k}` and `POST /join`.
//!
//! Differences from both projects:
//!
//! - All keys of the JSON object are written in one transaction, at one revision.
//! - A missing key returns 404 instead of 200, with the original body `{"k":""}`.
//! - A DELETE is a single log entry.
//! - An unknown read level returns 400.
//! - Every node accepts writes, and redirects to the leader only with `?redirect=true`.
//! - A refused join returns an error.

use std::net::IpAddr;

use axum::extract::{Request, State};
use axum::response::Response;
use bytes::Bytes;
use conclave_core::node::{AnswerMeta, JoinRequest};
use conclave_shared::api::compat::{RaftdbJoin, RaftdbWritten};
use conclave_shared::{ErrorCode, limits};
use conclave_state::{Key, Op, Outcome, Put, Rejection};
use http::StatusCode;
use http::request::Parts;
use serde_json::{Map, Value};

use crate::gateway::{Need, ReadNeed};
use crate::http::error::Failure;
use crate::http::render::{self, PLAIN};
use crate::http::request::extract::{self, WriteFrame};
use crate::http::request::params::Params;
use crate::http::request::{body, conditions, json};
use crate::http::{headers, members};
use crate::serving::Edge;

/// Prefix of the routes that have their key in the path.
const KEY: &str = "/key/";

/// `POST /key {"k":"v",…}`: writes all keys atomically.
pub(crate) async fn write(State(edge): State<Edge>, request: Request) -> Result<Response, Failure> {
    let (Parts { uri, headers, .. }, body) = request.into_parts();
    let mut params = Params::parse(uri.query())?;
    let frame = WriteFrame::parse(&headers, &mut params)?;
    conditions::refuse(&headers, &mut params)?;
    let ttl_ms = extract::ttl(&headers, &mut params)?;
    params.finish()?;
    // The body of a token that may only read is parsed too, so that the audit log names the key.
    edge.refuse_early(Need::AnyData)
        .or_else(|_| edge.refuse_early(Need::AnyWrite))?;
    let (body, _share) = body::read(&edge, &headers, body).await?;
    let object = json::parse_object(&body)?;
    drop(body);
    let op = Op::PutMany {
        puts: puts(object, ttl_ms)?,
    };
    let request = frame.request(op);
    let written = async {
        let answer = edge.write(request, None).await?;
        let answer = render::applied("", answer)?;
        let Outcome::PutMany { revision, .. } = answer.value else {
            return Err(render::unexpected(&answer.value));
        };
        render::json_with_meta(StatusCode::OK, &RaftdbWritten { revision }, &answer.meta)
    };
    written.await
}

fn puts(object: Map<String, Value>, ttl_ms: Option<u64>) -> Result<Vec<Put>, Failure> {
    if object.is_empty() {
        return Err(Failure::invalid("the object has no keys"));
    }
    if object.len() > limits::OPS_PER_REQUEST {
        let detail = format!("{} keys in one request are above the limit", object.len());
        let failure = Failure::too_large(detail, limits::OPS_PER_REQUEST);
        return Err(failure.with_count(object.len() as u64));
    }
    object
        .into_iter()
        .map(|(key, value)| put(&key, value, ttl_ms))
        .collect()
}

fn put(key: &str, value: Value, ttl_ms: Option<u64>) -> Result<Put, Failure> {
    let key = Key::from(extract::to_key(key)?);
    let Value::String(text) = value else {
        return Err(Failure::invalid(format!(
            "the value of `{key}` is not a string"
        )));
    };
    if text.len() > limits::VALUE_BYTES {
        let detail = format!("the value of `{key}` is above the limit");
        let failure = Failure::too_large(detail, limits::VALUE_BYTES);
        return Err(failure.with_count(text.len() as u64));
    }
    Ok(Put {
        key,
        value: Bytes::from(text),
        content_type: PLAIN.into(),
        lifetime: ttl_ms.into(),
    })
}

/// `GET /key/{k}?level=` → `{"k":"v"}`.
pub(crate) async fn read(State(edge): State<Edge>, request: Request) -> Result<Response, Failure> {
    let uri = request.uri();
    let mut params = Params::parse(uri.query())?;
    let key = Key::from(extract::required_key(uri.path(), KEY, &mut params)?);
    let options = extract::read_options(&mut params)?;
    let answer = edge
        .reader(ReadNeed::Keys(key.leading_text()), &options)
        .await?
        .get(&options, &key)
        .await?;
    let Some(record) = answer.value else {
        return absent(&key, &answer.meta);
    };
    if let Some(unmet) = render::unmet(request.headers(), &key, &record, &answer.meta) {
        return unmet;
    }
    let Ok(text) = std::str::from_utf8(&record.value) else {
        let detail = format!("the value of `{key}` is not UTF-8; read it through `/api/keys/`");
        return Err(Failure::new(ErrorCode::NotAcceptable, detail).with_meta(answer.meta));
    };
    let body = pair(&key, text);
    render::json_with_stamps(StatusCode::OK, &body, &answer.meta, record.stamps())
}

/// `DELETE /key/{k}`.
pub(crate) async fn delete(
    State(edge): State<Edge>,
    request: Request,
) -> Result<Response, Failure> {
    let (Parts { uri, headers, .. }, _) = request.into_parts();
    let mut params = Params::parse(uri.query())?;
    let key = Key::from(extract::required_key(uri.path(), KEY, &mut params)?);
    let frame = WriteFrame::parse(&headers, &mut params)?;
    extract::no_ttl(&headers)?;
    let (condition, revisions) = conditions::of_write(&headers, &mut params)?;
    params.finish()?;
    let op = Op::Delete {
        key: key.clone(),
        condition,
        return_previous: false,
    };
    let request = frame.request(op);
    let deleted = async {
        let answer = edge.write(request, revisions).await?;
        if answer.value == Outcome::Rejected(Rejection::KeyNotFound) {
            return absent(&key, &answer.meta);
        }
        let answer = render::applied(&key, answer)?;
        let Outcome::Deleted { revision, .. } = answer.value else {
            return Err(render::unexpected(&answer.value));
        };
        render::json_with_meta(StatusCode::OK, &RaftdbWritten { revision }, &answer.meta)
    };
    deleted.await
}

fn pair<'a>(key: &'a Key, value: &'a str) -> std::collections::BTreeMap<&'a str, &'a str> {
    [(key.leading_text(), value)].into()
}

/// Returns raftdb's and keyval's body for a missing key. The 404 distinguishes it from an empty
/// value.
fn absent(key: &Key, meta: &AnswerMeta) -> Result<Response, Failure> {
    let mut response = render::json(StatusCode::NOT_FOUND, &pair(key, ""))?;
    headers::put(response.headers_mut(), meta);
    Ok(response)
}

/// `POST /join {"id","raftAddr"|"addr","httpAddr"}`.
pub(crate) async fn join(State(edge): State<Edge>, request: Request) -> Result<Response, Failure> {
    let (parts, body) = request.into_parts();
    let mut params = Params::parse(parts.uri.query())?;
    let replace = params.is_on("replace")?;
    params.finish()?;
    let join: RaftdbJoin = body::read_json(&edge, &parts.headers, body).await?;
    let join = JoinRequest {
        name: join.id,
        http: join.http,
        raft: join.raft,
        replace,
    };
    members::check(&join)?;
    let source = parts.extensions.get::<IpAddr>().copied();
    let joined = edge.admin().await?.add_member_from(join, source).await?;
    render::json(StatusCode::OK, &members::join_result(joined))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Vec<Put>, Failure> {
        puts(json::parse_object(text.as_bytes())?, None)
    }

    #[test]
    fn an_object_of_strings_is_one_transaction() {
        let puts = parse(r#"{"foo": "bar", "a/b": ""}"#).unwrap();
        let mut found: Vec<_> = puts.iter().map(|put| (&*put.key, &*put.value)).collect();
        found.sort_unstable();
        assert_eq!(found, [(&b"a/b"[..], &b""[..]), (b"foo", b"bar")]);
        assert!(puts.iter().all(|put| &*put.content_type == "text/plain"));
    }

    #[test]
    fn what_is_no_object_of_strings_is_refused() {
        for text in [
            "",
            "{}",
            "[]",
            "\"a\"",
            r#"{"a":1}"#,
            r#"{"a":null}"#,
            r#"{"":"x"}"#,
            r#"{"/a":"x"}"#,
            r#"{"a":"x"} {}"#,
            r#"{"a":"x""#,
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
        let many = |n: usize| {
            let pairs: Vec<_> = (0..n).map(|i| format!("\"k{i}\":\"v\"")).collect();
            parse(&format!("{{{}}}", pairs.join(",")))
        };
        assert_eq!(many(128).unwrap().len(), 128);
        assert_eq!(many(129).unwrap_err().code(), ErrorCode::TooLarge);
        let nested = format!("{{\"a\":{}", "[".repeat(100_000));
        assert!(parse(&nested).is_err(), "depth is bounded");
    }

    #[test]
    fn both_projects_join_bodies_are_understood() {
        let raftdb = r#"{"id":"n1","raftAddr":"h:2","httpAddr":"h:1"}"#;
        let RaftdbJoin { id, raft, http } = serde_json::from_str(raftdb).unwrap();
        assert_eq!((&*id, &*raft, &*http), ("n1", "h:2", "h:1"));
        let RaftdbJoin { id, raft, http } =
            serde_json::from_str(r#"{"id":"n1","addr":"h:2"}"#).unwrap();
        assert_eq!((&*id, &*raft, &*http), ("n1", "h:2", ""));
    }
}
