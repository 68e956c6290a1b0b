//! Calls as JSON over HTTP.

use bytes::{Bytes, BytesMut};
use conclave_security::security::mentions_token;
use conclave_shared::limits;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use http::header::{CONTENT_LENGTH, CONTENT_TYPE, HOST};
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode};
use http_body::Frame;
use http_body_util::{Full, StreamBody};
use serde::de::IgnoredAny;
use serde_json::json;
use tonic::body::Body;
use tonic::{Code, Status};

use super::call::{Answered, EtcdCall, MessageEncoding, RequestStream, STREAMED_BYTES};
use super::error::StatusCause;
use super::methods::{MethodHandler, MethodRow, not_served};
use super::{error, probes, websocket};
use crate::serving::browser;

/// Largest body: a request in base64, with room for the names of the fields of a long transaction.
const BODY_BYTES: usize = limits::ETCD_REQUEST_BYTES / 3 * 4 + limits::TXN_OPERATIONS * 192;
/// Most objects and fields in a body. More would take many times their size once they are parsed.
const MAX_BODY_VALUES: usize = 32 * limits::TXN_OPERATIONS;
/// The metadata that carries a token: its header in etcd's JSON gateway, and its own name.
const TOKEN_HEADERS: [(&str, &str); 2] = [
    ("grpc-metadata-authorization", "authorization"),
    ("grpc-metadata-token", "token"),
];

/// Gives the metadata that calls read the names that it has in gRPC. Other names keep their prefix,
/// so that none can pose as a header that a browser or a proxy sets.
pub(super) fn strip_metadata_prefix(headers: &mut HeaderMap) {
    if let Some(value) = headers.remove("grpc-metadata-hasleader") {
        headers.insert("hasleader", value);
    }
    // A token in a plain header wins. Other credentials there are meant for a proxy.
    let has_token = |name| {
        headers
            .get(name)
            .is_some_and(|it| mentions_token(it.as_bytes()))
    };
    if TOKEN_HEADERS.into_iter().any(|(_, name)| has_token(name)) {
        return;
    }
    for (prefixed, name) in TOKEN_HEADERS {
        if let Some(value) = headers.remove(prefixed) {
            headers.insert(name, value);
        }
    }
}

pub(super) async fn answer(
    mut call: EtcdCall,
    row: Option<&MethodRow>,
    mut request: Request<RequestStream>,
) -> Result<Answered, Status> {
    // HTTP/2 has the host in the URI.
    if let Some(Ok(host)) = request
        .uri()
        .authority()
        .map(|it| HeaderValue::from_str(it.as_str()))
    {
        request.headers_mut().entry(HOST).or_insert(host);
    }
    if !probes::is_health_check(request.uri().path()) {
        browser::check(&call.edge, &request)
            .map_err(|refusal| error::own(Code::PermissionDenied, refusal.detail))?;
    }
    let is_stream = row.is_some_and(|row| matches!(row.handler, MethodHandler::Stream(_)));
    let is_websocket = is_stream && websocket::is_handshake(&request);
    let (parts, chunks) = request.into_parts();
    if let Some(response) = probes::answer(&call.edge, &parts) {
        return Ok((response?, None));
    }
    let row = row
        .filter(|_| parts.method == Method::POST || is_websocket)
        .ok_or_else(|| {
            let path = parts.uri.path();
            not_served(
                format_args!("{:.20} {path:.100}", parts.method.as_str()),
                path,
            )
        })?;
    match row.handler {
        MethodHandler::Unary(handler) | MethodHandler::Waiting(handler) => {
            let announced = parts
                .headers
                .get(CONTENT_LENGTH)
                .and_then(|it| it.to_str().ok()?.parse().ok());
            let chunks = call
                .reserve(announced.unwrap_or(BODY_BYTES).min(BODY_BYTES), chunks)
                .await?;
            let limit = call.edge.options().body_idle_timeout;
            let text = tokio::time::timeout(limit, collected(chunks))
                .await
                .map_err(|_elapsed| error::late_body())??;
            let reply = handler(call, text).await?;
            Ok((
                whole(StatusCode::OK, reply.share.hold(reply.bytes)),
                reply.level,
            ))
        }
        MethodHandler::Stream(handler) => {
            let head = if is_websocket {
                websocket::accept(&call.edge, &parts.headers)?
            } else {
                response(StatusCode::OK, Body::empty())
            };
            call.encoding = MessageEncoding::JsonLines;
            // One frame per message, because some clients parse each HTTP chunk by itself.
            let replies = handler(&call, objects(chunks)).await?;
            let frames = call.deadline.limit_stream(replies).map(|reply| {
                Ok::<_, Status>(Frame::data(match reply {
                    Ok(reply) => reply.share.hold(reply.bytes),
                    Err(status) => last_line(&status),
                }))
            });
            let body = Body::new(StreamBody::new(frames));
            Ok((head.map(|_| body), None))
        }
    }
}

/// Reads a whole body. One that is too long is read on for a while, so that its sender gets the error.
async fn collected(mut chunks: RequestStream) -> Result<Bytes, Status> {
    let (mut body, mut length) = (BytesMut::new(), 0);
    while length <= limits::BODY_BYTES
        && let Some(chunk) = chunks.try_next().await?
    {
        length += chunk.len();
        if length <= BODY_BYTES {
            body.extend_from_slice(&chunk);
        }
    }
    let values = || {
        body.iter()
            .filter(|byte| matches!(byte, b'{' | b'[' | b','))
            .count()
    };
    if length > BODY_BYTES || (length > MAX_BODY_VALUES && values() > MAX_BODY_VALUES) {
        return Err(error::too_large());
    }
    Ok(body.freeze())
}

/// Splits a body into its JSON values.
pub(super) fn objects(chunks: RequestStream) -> RequestStream {
    let next = |(mut chunks, mut buffer): (RequestStream, BytesMut)| async move {
        let invalid = |why: &dyn std::fmt::Display| {
            error::own(
                Code::InvalidArgument,
                format_args!("the request is invalid: {why}"),
            )
        };
        loop {
            let mut values =
                serde_json::Deserializer::from_slice(&buffer).into_iter::<IgnoredAny>();
            match values.next() {
                Some(Ok(_)) if values.byte_offset() <= STREAMED_BYTES => {
                    let object = buffer.split_to(values.byte_offset()).freeze();
                    return Ok(Some((object, (chunks, buffer))));
                }
                Some(Err(error)) if !error.is_eof() => return Err(invalid(&error)),
                Some(_) if buffer.len() > STREAMED_BYTES => return Err(error::too_large()),
                Some(_) => {}
                None => buffer.clear(),
            }
            match chunks.try_next().await? {
                Some(chunk) => buffer.extend_from_slice(&chunk),
                None if buffer.is_empty() => return Ok(None),
                None => return Err(invalid(&"the body ends within a JSON value")),
            }
        }
    };
    stream::try_unfold((chunks, BytesMut::new()), next).boxed()
}

/// Returns the response of a call that failed.
pub(super) fn failure(status: &Status) -> Response<Body> {
    let (text, code) = (status.message(), status.code());
    let body = json!({"error": text, "code": code as i32, "message": text});
    let http = if StatusCause::of(status) == Some(StatusCause::ClientDeadline) {
        StatusCode::GATEWAY_TIMEOUT
    } else {
        error::http_status(code)
    };
    whole(http, body.to_string().into())
}

/// Returns the message that ends a stream after its response has begun.
pub(super) fn last_line(status: &Status) -> Bytes {
    let http = error::http_status(status.code());
    let error = json!({
        // etcd 3.6 has `code`, and earlier versions have `grpc_code`.
        "code": status.code() as i32,
        "grpc_code": status.code() as i32,
        "http_code": http.as_u16(),
        "message": status.message(),
        "http_status": http.canonical_reason(),
    });
    format!("{}\n", json!({"error": error})).into()
}

pub(super) fn whole(status: StatusCode, body: Bytes) -> Response<Body> {
    response(status, Body::new(Full::new(body)))
}

fn response(status: StatusCode, body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}
