//! Calls over gRPC. tonic splits requests into messages, which the handlers decode. Responses are
//! framed here, because tonic would copy each into a buffer that is outside the budget.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::{Buf as _, BufMut as _, Bytes};
use conclave_shared::limits;
use futures::future::ready;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use http::{HeaderMap, Request, Response};
use http_body::Frame;
use http_body_util::StreamBody;
use tonic::body::Body;
use tonic::codec::{BufferSettings, DecodeBuf, Decoder};
use tonic::{Code, Status, Streaming};

use super::call::{Answered, EtcdCall, ReplyStream, RequestStream, STREAMED_BYTES};
use super::error;
use super::methods::{MethodHandler, MethodRow};

/// A message begins with a flag for compression, and its length in four bytes.
const PREFIX_BYTES: usize = 5;
/// Initial size of a call's buffers, and the size from which responses are no longer gathered.
const BUFFER_BYTES: usize = 512;
const GATHERED_BYTES: usize = 16 << 10;

/// Passes messages on as bytes.
struct RawMessages;

impl Decoder for RawMessages {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(from.copy_to_bytes(from.remaining())))
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(BUFFER_BYTES, GATHERED_BYTES)
    }
}

pub(super) async fn answer(
    mut call: EtcdCall,
    row: Option<&MethodRow>,
    request: Request<RequestStream>,
) -> Result<Answered, Status> {
    let (parts, chunks) = request.into_parts();
    let row = row.ok_or_else(|| error::unsupported(format_args!("{:.100}", parts.uri.path())))?;
    if parts
        .headers
        .get("grpc-encoding")
        .is_some_and(|it| it != "identity")
    {
        return Err(error::unsupported("compression"));
    }
    let mut level = None;
    let replies = match row.handler {
        MethodHandler::Stream(handler) => handler(&call, messages(chunks, STREAMED_BYTES))?,
        MethodHandler::Unary(handler) => {
            let limit = call.edge.options().body_idle_timeout;
            let received = tokio::time::timeout(limit, only_message(&mut call, chunks)).await;
            let message = received.map_err(|_elapsed| error::late_body())??;
            let reply = handler(call, message).await?;
            level = reply.level;
            stream::once(ready(Ok(reply))).boxed()
        }
    };
    let body = FramedReplies {
        replies: Some(replies),
        next: None,
    };
    let mut response = Response::new(Body::new(body));
    response.headers_mut().insert(
        http::header::CONTENT_TYPE,
        tonic::metadata::GRPC_CONTENT_TYPE,
    );
    Ok((response, level))
}

/// Splits a body into messages of at most `limit` bytes.
pub(super) fn messages(chunks: RequestStream, limit: usize) -> RequestStream {
    let body = StreamBody::new(chunks.map_ok(Frame::data));
    let messages = Streaming::new_request(RawMessages, body, None, Some(limit));
    let explained = |status: Status| match status.code() {
        Code::OutOfRange => error::too_large(),
        Code::ResourceExhausted | Code::DeadlineExceeded => status,
        _ => error::own(Code::InvalidArgument, status.message()),
    };
    messages.map_err(explained).boxed()
}

/// Reads the message of a unary call, after reserving the memory that its prefix announces.
async fn only_message(call: &mut EtcdCall, mut chunks: RequestStream) -> Result<Bytes, Status> {
    let missing = || error::own(Code::InvalidArgument, "the request has no message");
    let mut start = chunks.try_next().await?.ok_or_else(missing)?;
    while start.len() < PREFIX_BYTES {
        start = [start, chunks.try_next().await?.ok_or_else(missing)?]
            .concat()
            .into();
    }
    let length = (&start[1..]).get_u32() as usize;
    if length > limits::ETCD_REQUEST_BYTES {
        return Err(error::too_large());
    }
    let chunks = call.reserve(length, chunks).await?;
    let mut all = messages(stream::once(ready(Ok(start))).chain(chunks).boxed(), length);
    let message = all.try_next().await?.ok_or_else(missing)?;
    // Unless the end of the request is read, the client sees its call reset.
    match all.try_next().await? {
        None => Ok(message),
        Some(_) => Err(error::own(
            Code::InvalidArgument,
            "the request has more than one message",
        )),
    }
}

pub(super) fn trailers(status: &Status) -> HeaderMap {
    let mut trailers = HeaderMap::with_capacity(2);
    // Only the text can fail to be encoded, and the code is added before it.
    drop(status.add_header(&mut trailers));
    trailers
}

/// The body of a response. Small messages that are ready are sent together.
struct FramedReplies {
    replies: Option<ReplyStream>,
    /// A large message whose prefix was sent, or the trailers.
    next: Option<Frame<Bytes>>,
}

impl http_body::Body for FramedReplies {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let mut gathered = Vec::new();
        while self.next.is_none()
            && gathered.len() < GATHERED_BYTES
            && let Some(replies) = &mut self.replies
        {
            match replies.poll_next_unpin(cx) {
                Poll::Pending if gathered.is_empty() => return Poll::Pending,
                Poll::Pending => break,
                Poll::Ready(Some(Ok(reply))) => {
                    let length = reply.bytes.len();
                    gathered.reserve(PREFIX_BYTES + length.min(GATHERED_BYTES));
                    gathered.put_uint(length as u64, PREFIX_BYTES);
                    if length > GATHERED_BYTES {
                        self.next = Some(Frame::data(reply.share.hold(reply.bytes)));
                    } else {
                        gathered.extend_from_slice(&reply.bytes);
                    }
                }
                Poll::Ready(end) => {
                    let status = end.and_then(Result::err).unwrap_or_else(|| Status::ok(""));
                    (self.replies, self.next) = (None, Some(Frame::trailers(trailers(&status))));
                }
            }
        }
        let frame = if gathered.is_empty() {
            self.next.take()
        } else {
            Some(Frame::data(gathered.into()))
        };
        Poll::Ready(frame.map(Ok))
    }
}
