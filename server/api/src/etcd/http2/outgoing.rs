//! Sends a response as fast as its client reads, and ends it when the client does not read.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::{Buf as _, Bytes};
use conclave_core::metrics::SlowClient;
use h2::server::SendResponse;
use h2::{Reason, SendStream};
use http::Response;
use http::header::CONTENT_LENGTH;
use http_body::{Body as _, Frame};
use tonic::Code;
use tonic::body::Body;

use crate::etcd::connection::EtcdConnection;
use crate::etcd::{error, grpc};
use crate::serving::{SMALL_BYTES, TransferPace};

pub(super) async fn send(
    connection: &EtcdConnection,
    mut respond: SendResponse<Bytes>,
    response: Response<Body>,
) -> Result<(), h2::Error> {
    let (mut head, mut body) = response.into_parts();
    let is_grpc = grpc::subtype(&head.headers).is_some();
    if let Some(bytes @ 1..) = body.size_hint().exact() {
        head.headers.insert(CONTENT_LENGTH, bytes.into());
    }
    // As in etcd, the headers wait for the first message. Without one, they include the trailers.
    let mut first = None;
    if is_grpc {
        first = next_frame(&mut body, |cx| respond.poll_reset(cx)).await?;
    }
    let trailers = first.take_if(|it| it.is_trailers());
    let is_complete = trailers.is_some() || body.is_end_stream();
    if let Some(Ok(trailers)) = trailers.map(Frame::into_trailers) {
        head.headers.extend(trailers);
    }
    let mut stream = respond.send_response(Response::from_parts(head, ()), is_complete)?;
    if is_complete {
        return Ok(());
    }
    loop {
        let frame = match first.take() {
            None => next_frame(&mut body, |cx| stream.poll_reset(cx)).await?,
            first => first,
        };
        let data = match frame.map(Frame::into_data) {
            Some(Ok(data)) => data,
            Some(Err(frame)) => {
                return stream.send_trailers(frame.into_trailers().unwrap_or_default());
            }
            None => return stream.send_data(Bytes::new(), true),
        };
        if !send_data(connection, &mut stream, data).await? {
            break;
        }
    }
    connection.report(SlowClient::NotReading);
    if is_grpc {
        // Flow control does not apply to trailers. etcd clients resume after `Unavailable`.
        let status = error::own(
            Code::Unavailable,
            "the client did not read this response in time",
        );
        stream.reserve_capacity(0);
        return stream.send_trailers(grpc::trailers(Some(&status)));
    }
    stream.send_reset(Reason::CANCEL);
    Ok(())
}

/// Waits for the body's next frame, unless the client resets the call.
async fn next_frame<T>(
    body: &mut Body,
    mut poll_reset: impl FnMut(&mut Context<'_>) -> Poll<T>,
) -> Result<Option<Frame<Bytes>>, Reason> {
    poll_fn(|cx| match Pin::new(&mut *body).poll_frame(cx) {
        Poll::Pending => poll_reset(cx).map(|_| Err(Reason::CANCEL)),
        Poll::Ready(frame) => {
            Poll::Ready(frame.transpose().map_err(|_status| Reason::INTERNAL_ERROR))
        }
    })
    .await
}

/// Passes to h2 only what the client's window has room for. Returns false if the client is too slow.
async fn send_data(
    connection: &EtcdConnection,
    stream: &mut SendStream<Bytes>,
    mut data: Bytes,
) -> Result<bool, h2::Error> {
    let (edge, mut pace) = (&connection.edge, TransferPace::RESPONSE);
    let is_large = data.len() > SMALL_BYTES;
    while !data.is_empty() {
        stream.reserve_capacity(data.len().min(super::SEND_BYTES));
        let mut bytes = stream.capacity().min(data.len());
        if !is_large && (1..data.len()).contains(&bytes) {
            // Let the connection empty the send buffer. Some clients cannot read a split message.
            tokio::task::yield_now().await;
            bytes = stream.capacity().min(data.len());
        }
        if bytes == 0 {
            let room = pace.wait(edge.budget(), poll_fn(|cx| stream.poll_capacity(cx)));
            let room = Box::pin(tokio::time::timeout(
                edge.options().write_idle_timeout,
                room,
            ));
            let Ok(Some(room)) = room.await else {
                return Ok(false);
            };
            room.ok_or(Reason::STREAM_CLOSED)??;
            continue;
        }
        // A slice in h2's queue would keep the whole message, and its share of the budget.
        let part = if is_large {
            Bytes::copy_from_slice(&data[..bytes])
        } else {
            data.slice(..bytes)
        };
        stream.send_data(part, false)?;
        data.advance(bytes);
        pace.moved(bytes);
    }
    Ok(true)
}
