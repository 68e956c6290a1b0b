//! Calls over gRPC. tonic does the framing and the trailers; the handlers decode the messages.

use std::task::Poll;

use bytes::{Buf as _, BufMut as _, Bytes};
use conclave_shared::limits;
use futures::future::ready;
use futures::stream::{self, BoxStream, StreamExt as _, TryStreamExt as _};
use http::{Request, Response};
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Incoming;
use tonic::body::Body;
use tonic::codec::{BufferSettings, DecodeBuf, Decoder, EncodeBody, EncodeBuf, Encoder};
use tonic::{Code, Status, Streaming};

use super::call::{Answered, EtcdCall, ReplyStream, RequestStream, STREAMED_BYTES};
use super::error;
use super::methods::{MethodHandler, MethodRow};
use crate::serving::BudgetShare;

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

impl Encoder for RawMessages {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, to: &mut EncodeBuf<'_>) -> Result<(), Status> {
        to.put(message);
        Ok(())
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(BUFFER_BYTES, GATHERED_BYTES)
    }
}

pub(super) async fn answer(
    call: EtcdCall,
    row: Option<&MethodRow>,
    request: Request<Incoming>,
) -> Result<Answered, Status> {
    let (parts, body) = request.into_parts();
    let row = row.ok_or_else(|| error::unsupported(format_args!("{:.100}", parts.uri.path())))?;
    if parts
        .headers
        .get("grpc-encoding")
        .is_some_and(|it| it != "identity")
    {
        return Err(error::unsupported("compression"));
    }
    let chunks = body.into_data_stream().map_err(error::broken_body).boxed();
    let mut level = None;
    let replies = match row.handler {
        MethodHandler::Stream(handler) => handler(&call, messages(chunks, STREAMED_BYTES))?,
        MethodHandler::Unary(handler) => {
            let limit = call.edge.options().body_idle_timeout;
            let received = tokio::time::timeout(limit, only_message(&call, chunks)).await;
            let (message, _share) = received.map_err(error::late_body)??;
            let reply = handler(call, message).await?;
            level = reply.level;
            stream::once(ready(Ok(reply))).boxed()
        }
    };
    let body = EncodeBody::new_server(RawMessages, sent(replies), None, Default::default(), None);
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
        _ => error::own(Code::InvalidArgument, status.message()),
    };
    messages.map_err(explained).boxed()
}

/// Reads the message of a unary call, after reserving the memory that its prefix announces.
async fn only_message(
    call: &EtcdCall,
    mut chunks: RequestStream,
) -> Result<(Bytes, BudgetShare), Status> {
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
    let share = call.reserve(length).await?;
    let mut all = messages(stream::once(ready(Ok(start))).chain(chunks).boxed(), length);
    let message = all.try_next().await?.ok_or_else(missing)?;
    // Unless the end of the request is read, the client sees its call reset.
    match all.try_next().await? {
        None => Ok((message, share)),
        Some(_) => Err(error::own(
            Code::InvalidArgument,
            "the request has more than one message",
        )),
    }
}

/// Keeps each response's memory reserved until the connection asks for the next one.
fn sent(mut replies: ReplyStream) -> BoxStream<'static, Result<Bytes, Status>> {
    let mut held = None;
    let next = move |context: &mut std::task::Context<'_>| {
        drop(held.take());
        let reply = std::task::ready!(replies.poll_next_unpin(context));
        Poll::Ready(reply.map(|reply| {
            let reply = reply?;
            held = Some(reply.share);
            Ok(reply.bytes)
        }))
    };
    stream::poll_fn(next).fuse().boxed()
}
