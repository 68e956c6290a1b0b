//! Calls over gRPC. Messages are framed here, because tonic would copy and decompress them into
//! buffers that are outside the budget.

use std::io::Read as _;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use conclave_shared::limits;
use flate2::bufread::MultiGzDecoder;
use futures::future::ready;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode};
use http_body::Frame;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use prost::Message;
use tonic::body::Body;
use tonic::metadata::GRPC_CONTENT_TYPE;
use tonic::{Code, Status};

use super::call::{Answered, EtcdCall, ReplyStream, RequestStream, STREAMED_BYTES};
use super::error::{self, malformed};
use super::methods::{MethodHandler, MethodRow, not_served};
use crate::serving::SMALL_BYTES;

/// A message begins with a flag for compression, and its length in four bytes.
const PREFIX_BYTES: usize = 5;
/// The bytes that `grpc-message` escapes, besides those outside ASCII. Some clients show the raw text.
const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');

/// Returns what follows `application/grpc` in the content type; `None` for another type.
pub(super) fn subtype(headers: &HeaderMap) -> Option<&[u8]> {
    headers
        .get(CONTENT_TYPE)?
        .as_bytes()
        .strip_prefix(b"application/grpc")
}

/// Returns the content type of the response. As in etcd, it repeats a subtype such as `+proto`.
pub(super) fn response_type(request: &HeaderMap) -> HeaderValue {
    match subtype(request) {
        Some([b'+', ..]) => request[CONTENT_TYPE].clone(),
        _ => GRPC_CONTENT_TYPE,
    }
}

/// Refuses a request that only looks like gRPC.
pub(super) fn refusal<B>(request: &Request<B>) -> Option<(StatusCode, Status)> {
    if !matches!(subtype(request.headers()), Some([] | [b'+' | b';', ..])) {
        let status = malformed(
            Code::InvalidArgument,
            "must have the content type application/grpc",
        );
        return Some((StatusCode::UNSUPPORTED_MEDIA_TYPE, status));
    }
    (request.method() != Method::POST).then(|| {
        (
            StatusCode::METHOD_NOT_ALLOWED,
            malformed(Code::Internal, "must have the method POST"),
        )
    })
}

pub(super) async fn answer(
    mut call: EtcdCall,
    row: Option<&MethodRow>,
    request: Request<RequestStream>,
) -> Result<Answered, Status> {
    let (parts, chunks) = request.into_parts();
    let path = parts.uri.path();
    let row = row.ok_or_else(|| not_served(format_args!("{path:.100}"), path))?;
    let has_gzip = match parts.headers.get("grpc-encoding").map(|it| it.as_bytes()) {
        None | Some(b"identity") => false,
        Some(b"gzip") => true,
        Some(_) => return Err(error::unsupported("compression other than gzip")),
    };
    let mut level = None;
    let replies = match row.handler {
        MethodHandler::Stream(handler) => call
            .deadline
            .limit_stream(handler(&call, messages(chunks, has_gzip)).await?),
        MethodHandler::Unary(handler) | MethodHandler::Waiting(handler) => {
            let limit = call.edge.options().body_idle_timeout;
            let received = tokio::time::timeout(
                limit,
                only_message(&mut call, MessageReader::new(chunks, has_gzip)),
            )
            .await;
            let message = received.map_err(|_elapsed| error::late_body())??;
            let reply = handler(call, message).await?;
            level = reply.level;
            stream::once(ready(Ok(reply))).boxed()
        }
    };
    Ok((
        Response::new(Body::new(FramedReplies(Some(replies)))),
        level,
    ))
}

/// Returns the response of a call that failed before its first message.
pub(super) fn failure(http: StatusCode, status: Status) -> Response<Body> {
    let replies = stream::once(ready(Err(status))).boxed();
    let mut response = Response::new(Body::new(FramedReplies(Some(replies))));
    *response.status_mut() = http;
    response
}

pub(super) fn with_prefix(message: &impl Message) -> Result<Bytes, Status> {
    let length = message.encoded_len();
    let mut bytes = Vec::with_capacity(PREFIX_BYTES + length);
    bytes.put_uint(length as u64, PREFIX_BYTES);
    message.encode(&mut bytes).map_err(error::internal)?;
    Ok(bytes.into())
}

/// Reads the messages of a request body.
struct MessageReader {
    chunks: RequestStream,
    /// The unread part of the last chunk.
    rest: Bytes,
    has_gzip: bool,
}

impl MessageReader {
    const fn new(chunks: RequestStream, has_gzip: bool) -> Self {
        Self {
            chunks,
            rest: Bytes::new(),
            has_gzip,
        }
    }

    async fn has_more(&mut self) -> Result<bool, Status> {
        while self.rest.is_empty() {
            let Some(chunk) = self.chunks.try_next().await? else {
                return Ok(false);
            };
            self.rest = chunk;
        }
        Ok(true)
    }

    /// Returns a copy, because a slice would keep the connection's receive buffer alive.
    async fn take(&mut self, length: usize) -> Result<Bytes, Status> {
        let mut bytes = BytesMut::with_capacity(length);
        while bytes.len() < length {
            if !self.has_more().await? {
                return Err(malformed(Code::Unknown, "ends within a message"));
            }
            bytes.put(
                self.rest
                    .split_to(self.rest.len().min(length - bytes.len())),
            );
        }
        Ok(bytes.freeze())
    }

    /// Returns the length of the next message, and whether it is compressed.
    async fn prefix(&mut self, limit: usize) -> Result<(usize, bool), Status> {
        let mut prefix = self.take(PREFIX_BYTES).await?;
        let (flag, length) = (prefix.get_u8(), prefix.get_u32() as usize);
        if length > limit {
            Err(error::too_large())
        } else if flag > u8::from(self.has_gzip) {
            Err(malformed(
                Code::Internal,
                "has a compression flag that `grpc-encoding` does not explain",
            ))
        } else {
            Ok((length, flag == 1))
        }
    }
}

/// Returns `None` as soon as the message has more than `limit` bytes.
fn decompressed(message: &[u8], limit: usize) -> Result<Option<Bytes>, Status> {
    let mut plain = Vec::new();
    let read = MultiGzDecoder::new(message)
        .take(limit as u64 + 1)
        .read_to_end(&mut plain);
    read.map_err(|error| malformed(Code::Internal, format_args!("is not valid gzip: {error}")))?;
    Ok((plain.len() <= limit).then(|| plain.into()))
}

/// Splits the body of a stream into messages.
pub(super) fn messages(chunks: RequestStream, has_gzip: bool) -> RequestStream {
    let next = |mut reader: MessageReader| async move {
        if !reader.has_more().await? {
            return Ok(None);
        }
        let (length, is_compressed) = reader.prefix(STREAMED_BYTES).await?;
        let mut message = reader.take(length).await?;
        if is_compressed {
            message = decompressed(&message, STREAMED_BYTES)?.ok_or_else(error::too_large)?;
        }
        Ok(Some((message, reader)))
    };
    stream::try_unfold(MessageReader::new(chunks, has_gzip), next).boxed()
}

/// Reads the message of a unary call, after reserving its memory. A compressed message that is not
/// small reserves the limit. As in etcd, the call does not wait for the end of the request.
async fn only_message(call: &mut EtcdCall, mut reader: MessageReader) -> Result<Bytes, Status> {
    const MAX_MESSAGE_BYTES: usize = limits::ETCD_REQUEST_BYTES;
    if !reader.has_more().await? {
        return Err(malformed(Code::Unknown, "has no message"));
    }
    let (length, is_compressed) = reader.prefix(MAX_MESSAGE_BYTES).await?;
    let is_large = length > SMALL_BYTES;
    reader.chunks = call
        .reserve(
            if is_compressed && is_large {
                MAX_MESSAGE_BYTES
            } else {
                length
            },
            reader.chunks,
        )
        .await?;
    let message = reader.take(length).await?;
    if !is_compressed {
        return Ok(message);
    }
    if !is_large {
        if let Some(small) = decompressed(&message, SMALL_BYTES)? {
            return Ok(small);
        }
        drop(call.reserve(MAX_MESSAGE_BYTES, reader.chunks).await?);
    }
    decompressed(&message, MAX_MESSAGE_BYTES)?.ok_or_else(error::too_large)
}

/// Returns both trailers, also for a success: the Erlang client matches exactly these, in this order.
pub(super) fn trailers(failure: Option<&Status>) -> HeaderMap {
    let empty = || HeaderValue::from_static("");
    let (code, text) = match failure {
        None => (HeaderValue::from_static("0"), empty()),
        Some(status) => {
            let text = utf8_percent_encode(status.message().trim(), ESCAPED).to_string();
            (
                (status.code() as i32).into(),
                text.try_into().unwrap_or_else(|_| empty()),
            )
        }
    };
    HeaderMap::from_iter([
        (const { HeaderName::from_static("grpc-status") }, code),
        (const { HeaderName::from_static("grpc-message") }, text),
    ])
}

/// The body of a response. Messages never share a frame: the Erlang client reads one from each.
struct FramedReplies(Option<ReplyStream>);

impl http_body::Body for FramedReplies {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Some(replies) = &mut self.0 else {
            return Poll::Ready(None);
        };
        let frame = match std::task::ready!(replies.poll_next_unpin(cx)) {
            Some(Ok(reply)) if reply.bytes.len() <= SMALL_BYTES => Frame::data(reply.bytes),
            Some(Ok(reply)) => Frame::data(reply.share.hold(reply.bytes)),
            end => {
                self.0 = None;
                Frame::trailers(trailers(end.and_then(Result::err).as_ref()))
            }
        };
        Poll::Ready(Some(Ok(frame)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_text_escapes_only_what_grpc_demands() {
        let status = Status::unknown("\"a\" `b` {c} 5% é\r\n\u{7f}. ");
        assert_eq!(
            trailers(Some(&status))["grpc-message"],
            "\"a\" `b` {c} 5%25 %C3%A9%0D%0A%7F."
        );
    }
}
