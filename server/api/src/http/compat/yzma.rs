//! The compatibility API of `YzmaDB`: multi-master keys, joining and leaving.
//!
//! Its routes are `GET|POST|DELETE /keys/{key}`, `POST /cluster/join` and `POST /cluster/leave`.
//!
//! Differences from `YzmaDB`:
//!
//! - A value is stored as received.
//! - A node can join another cluster only if no data is lost. It must be its cluster's only member
//!   and have no keys or locks; otherwise the response is 409.

use axum::extract::{Request, State};
use axum::response::{IntoResponse as _, Response};
use conclave_core::node::JoinOutcome;
use conclave_shared::ErrorCode;
use conclave_shared::api::compat::{YzmaJoin, YzmaResponse};
use conclave_state::shared;
use http::{StatusCode, Uri};
use serde::Serialize;
use serde_json::value::RawValue;

use crate::gateway::Need;
use crate::http::error::Failure;
use crate::http::request::params::Params;
use crate::http::request::{body, extract, form, json};
use crate::http::{json_text, members, multi, render};
use crate::multi::{Content, context, distinct};
use crate::serving::Edge;

/// Maximum number of peers in one request.
const MAX_PEERS: usize = 64;

/// Prefix of the routes that have their key in the path.
const KEYS: &str = "/keys/";

/// `GET /keys/{key}`: returns the key's value, or the first one if it has concurrent values.
pub(crate) async fn read(State(edge): State<Edge>, uri: Uri) -> Response {
    answered(&edge, try_read(&edge, &uri).await)
}

/// The response data, the key's context, and its number of values.
type YzmaKeyData<T> = (T, String, usize);

async fn try_read(edge: &Edge, uri: &Uri) -> Result<YzmaKeyData<Box<RawValue>>, Failure> {
    let mut params = Params::parse(uri.query())?;
    let key = extract::required_key(uri.path(), KEYS, &mut params)?;
    multi::finish_read(params)?;
    let state = multi::state(edge, &key).await?;
    let values = state.values(&key);
    let absent = || Failure::new(ErrorCode::KeyNotFound, "not found");
    let shown = values.first().ok_or_else(absent)?;
    let value = json_text::compact(&shown.content.bytes).map_err(|error| {
        let detail = format!("the value of `{key}` is not JSON: {error}");
        Failure::new(ErrorCode::NotAcceptable, detail)
    })?;
    let count = distinct(values).count();
    Ok((value, multi::context_of(&key, values), count))
}

/// `POST /keys/{key}`: stores any JSON text, whatever its content type.
pub(crate) async fn write(State(edge): State<Edge>, request: Request) -> Response {
    answered(&edge, try_write(&edge, request).await)
}

async fn try_write(edge: &Edge, request: Request) -> Result<YzmaKeyData<String>, Failure> {
    let (parts, body) = request.into_parts();
    let mut params = Params::parse(parts.uri.query())?;
    let key = extract::required_key(parts.uri.path(), KEYS, &mut params)?;
    let names = multi::context(&parts.headers, &key)?;
    edge.refuse_early(Need::Write(&key))?;
    let (body, _share) = body::read(edge, &parts.headers, body).await?;
    let submitted = form::raw(&parts.headers, body, &mut params)?;
    multi::finish(params)?;
    let bytes = json::validated(&submitted.value)?.into_owned().into();
    form::check_size(&bytes)?;
    let content = Content {
        bytes,
        content_type: shared("application/json"),
    };
    let written = multi::write(edge, &key, names, Some(content)).await?;
    let context = context(&key, [written.name]);
    Ok((format!("added {key}"), context, written.values))
}

/// `DELETE /keys/{key}`: succeeds for a missing key too.
pub(crate) async fn delete(State(edge): State<Edge>, request: Request) -> Response {
    answered(&edge, try_delete(&edge, request).await)
}

async fn try_delete(edge: &Edge, request: Request) -> Result<YzmaKeyData<String>, Failure> {
    let (parts, _) = request.into_parts();
    let mut params = Params::parse(parts.uri.query())?;
    let key = extract::required_key(parts.uri.path(), KEYS, &mut params)?;
    let names = multi::context(&parts.headers, &key)?;
    multi::finish(params)?;
    let values = match multi::write(edge, &key, names, None).await {
        Ok(written) => written.values,
        Err(failure) if failure.code() == ErrorCode::KeyNotFound => 0,
        Err(failure) => return Err(failure),
    };
    Ok((format!("deleted {key}"), "none".to_owned(), values))
}

/// Wraps the result for a key in this API's envelope, and adds the key's headers.
fn answered<T: Serialize>(edge: &Edge, answer: Result<YzmaKeyData<T>, Failure>) -> Response {
    match answer {
        Ok((data, context, values)) => multi::put_headers(edge, framed(Ok(data)), &context, values),
        Err(failure) => {
            let is_absent = failure.code() == ErrorCode::KeyNotFound;
            let response = refused(failure);
            match is_absent {
                true => multi::put_headers(edge, response, "none", 0),
                false => response,
            }
        }
    }
}

/// `POST /cluster/join {"Peers":["host:port"]}`: this node joins the cluster of those peers.
pub(crate) async fn join(State(edge): State<Edge>, request: Request) -> Response {
    framed(try_join(&edge, request).await.map(members::join_result))
}

async fn try_join(edge: &Edge, request: Request) -> Result<JoinOutcome, Failure> {
    let (parts, body) = request.into_parts();
    Params::parse(parts.uri.query())?.finish()?;
    let YzmaJoin { peers } = body::read_json(edge, &parts.headers, body).await?;
    if !(1..=MAX_PEERS).contains(&peers.len()) {
        return Err(Failure::invalid(format!(
            "`Peers` must have 1 to {MAX_PEERS} addresses"
        )));
    }
    if let Some(peer) = peers.iter().find(|peer| !members::is_address(peer)) {
        let peer: String = peer.chars().take(80).collect();
        return Err(Failure::invalid(format!(
            "peer `{peer}` is not `host:port`"
        )));
    }
    Ok(edge.move_to(peers).await?)
}

/// `POST /cluster/leave`: this node leaves its cluster, and serves `stale` reads from then on.
pub(crate) async fn leave(State(edge): State<Edge>, uri: Uri) -> Response {
    let left = async {
        Params::parse(uri.query())?.finish()?;
        Ok::<_, Failure>(edge.admin().await?.leave().await?)
    };
    framed(left.await)
}

/// Wraps a result in this API's envelope. Status and headers are those of the native API.
fn framed<T: Serialize>(answer: Result<T, Failure>) -> Response {
    match answer {
        Ok(data) => {
            let envelope = YzmaResponse {
                status: "ok",
                error: String::new(),
                data: Some(data),
            };
            render::json(StatusCode::OK, &envelope).unwrap_or_else(Failure::into_response)
        }
        Err(failure) => refused(failure),
    }
}

fn refused(failure: Failure) -> Response {
    let envelope = YzmaResponse::<()> {
        status: "error",
        error: failure.detail().to_owned(),
        data: None,
    };
    let mut response = failure.into_response();
    match render::json(response.status(), &envelope) {
        Ok(shaped) => {
            let (parts, body) = shaped.into_parts();
            response.headers_mut().extend(parts.headers);
            *response.body_mut() = body;
            response
        }
        Err(failure) => failure.into_response(),
    }
}
