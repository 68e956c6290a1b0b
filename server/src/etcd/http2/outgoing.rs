//! Sends a response as fast as its client reads, and ends it when the client does not read.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;

use bytes::{Buf as _, Bytes};
use h2::server::SendResponse;
use h2::{Reason, SendStream};
use http::Response;
use http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use http_body::Body as _;
use tonic::Code;
use tonic::body::Body;
use tonic::metadata::GRPC_CONTENT_TYPE;

use crate::etcd::connection::EtcdConnection;
use crate::etcd::{error, grpc};
use crate::metrics::SlowClient;
use crate::serving::{SMALL_BYTES, TransferPace};

pub(super) async fn send(
    connection: &EtcdConnection,
    mut respond: SendResponse<Bytes>,
    response: Response<Body>,
) -> Result<(), h2::Error> {
    let (mut head, mut body) = response.into_parts();
    let is_grpc = head.headers.get(CONTENT_TYPE) == Some(&GRPC_CONTENT_TYPE);
    if let Some(bytes @ 1..) = body.size_hint().exact() {
        head.headers.insert(CONTENT_LENGTH, bytes.into());
    }
    let mut stream = respond.send_response(Response::from_parts(head, ()), body.is_end_stream())?;
    if body.is_end_stream() {
        return Ok(());
    }
    loop {
        let frame = poll_fn(|cx| match Pin::new(&mut body).poll_frame(cx) {
            Poll::Pending => stream.poll_reset(cx).map(|_| Err(Reason::CANCEL)),
            Poll::Ready(frame) => {
                Poll::Ready(frame.transpose().map_err(|_status| Reason::INTERNAL_ERROR))
            }
        });
        let data = match frame.await?.map(http_body::Frame::into_data) {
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
        return stream.send_trailers(grpc::trailers(&status));
    }
    stream.send_reset(Reason::CANCEL);
    Ok(())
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
        let bytes = stream.capacity().min(data.len());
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
