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
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response};
use http_body::Frame;
use tonic::body::Body;
use tonic::{Code, Status};

use super::call::{Answered, EtcdCall, ReplyStream, RequestStream, STREAMED_BYTES};
use super::error;
use super::methods::{MethodHandler, MethodRow};
use crate::serving::SMALL_BYTES;

/// A message begins with a flag for compression, and its length in four bytes.
const PREFIX_BYTES: usize = 5;
/// The size from which responses are no longer gathered.
const GATHERED_BYTES: usize = 16 << 10;

pub(super) async fn answer(
    mut call: EtcdCall,
    row: Option<&MethodRow>,
    request: Request<RequestStream>,
) -> Result<Answered, Status> {
    let (parts, chunks) = request.into_parts();
    let row = row.ok_or_else(|| error::unsupported(format_args!("{:.100}", parts.uri.path())))?;
    let has_gzip = match parts.headers.get("grpc-encoding").map(|it| it.as_bytes()) {
        None | Some(b"identity") => false,
        Some(b"gzip") => true,
        Some(_) => return Err(error::unsupported("compression other than gzip")),
    };
    let mut level = None;
    let replies = match row.handler {
        MethodHandler::Stream(handler) => handler(&call, messages(chunks, has_gzip))?,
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

fn malformed(why: &str) -> Status {
    error::own(Code::InvalidArgument, format_args!("the request {why}"))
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
                return Err(malformed("ends within a message"));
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
    read.map_err(|error| malformed(&format!("is not valid gzip: {error}")))?;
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
/// small reserves the limit.
async fn only_message(call: &mut EtcdCall, mut reader: MessageReader) -> Result<Bytes, Status> {
    const LIMIT: usize = limits::ETCD_REQUEST_BYTES;
    if !reader.has_more().await? {
        return Err(malformed("has no message"));
    }
    let (length, is_compressed) = reader.prefix(LIMIT).await?;
    let is_large = length > SMALL_BYTES;
    reader.chunks = call
        .reserve(
            if is_compressed && is_large {
                LIMIT
            } else {
                length
            },
            reader.chunks,
        )
        .await?;
    let message = reader.take(length).await?;
    // Unless the end of the request is read, the client sees its call reset.
    if reader.has_more().await? {
        return Err(malformed("has more than one message"));
    }
    if !is_compressed {
        return Ok(message);
    }
    if !is_large {
        if let Some(small) = decompressed(&message, SMALL_BYTES)? {
            return Ok(small);
        }
        drop(call.reserve(LIMIT, reader.chunks).await?);
    }
    decompressed(&message, LIMIT)?.ok_or_else(error::too_large)
}

pub(super) fn trailers(status: &Status) -> HeaderMap {
    let mut trailers = HeaderMap::with_capacity(2);
    // Only the text can fail to be encoded, and the code is added before it.
    drop(status.add_header(&mut trailers));
    trailers
}

/// Returns the trailers of a call that succeeded, without allocating a `Status`.
fn success() -> HeaderMap {
    HeaderMap::from_iter([(
        const { HeaderName::from_static("grpc-status") },
        HeaderValue::from_static("0"),
    )])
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
                    let end = end
                        .and_then(Result::err)
                        .map_or_else(success, |it| trailers(&it));
                    (self.replies, self.next) = (None, Some(Frame::trailers(end)));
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
