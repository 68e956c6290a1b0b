//! Serves an HTTP/2 connection with h2. hyper's server cannot do what keeps calls independent here:
//! receive a waiting call's data without inviting more (`incoming`), and end a single response that
//! is not read (`outgoing`).

pub(super) mod authority;
mod gathered_writes;
mod incoming;
mod outgoing;

use std::future::{pending, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use conclave_core::metrics::SlowClient;
use h2::server::SendResponse;
use h2::{Ping, PingPong, Reason, RecvStream};
use http::{Method, Request};
use tokio_util::sync::CancellationToken;
use tonic::body::Body;

use super::connection::{EtcdConnection, EtcdStream, answer};
use crate::serving::with_account;
use authority::AnyAuthority;
use gathered_writes::GatheredWrites;
use incoming::IncomingBody;

/// Bytes that a client may send ahead on one call. A node with little memory takes the lower bound.
const MIN_STREAM_WINDOW_BYTES: usize = 64 << 10;
const MAX_STREAM_WINDOW_BYTES: usize = 256 << 10;
const WINDOWS_PER_BUDGET: usize = 4_096;
/// More than waiting calls may hold, so the connection's window never stops a call.
const CONNECTION_WINDOW_BYTES: u32 = 1 << 30;
/// h2 counts about 256 bytes for each small frame that it holds. The calls take their frames after
/// each turn of the connection, and one turn reads a few MiB at most.
const SMALL_FRAME_BYTES: usize = 256 << 20;
/// Bytes of one call that may wait for the socket.
const SEND_BYTES: usize = 32 << 10;
const HEADER_BYTES: u32 = 16 << 10;
/// A connection is probed at this interval, and closed if the client's kernel acknowledges nothing
/// within the timeout.
pub(super) const PING_INTERVAL: Duration = Duration::from_secs(10);
pub(super) const PING_TIMEOUT: Duration = Duration::from_secs(20);
/// How long an answered call waits for the end of its request. Without that end, the call is reset.
const REQUEST_END_WAIT: Duration = Duration::from_millis(100);

pub(super) async fn serve(
    stream: EtcdStream,
    shared: Arc<EtcdConnection>,
    stop: CancellationToken,
) -> Result<(), h2::Error> {
    let (options, budget) = (shared.edge.options(), shared.edge.budget().bytes());
    // Until the handshake is answered, a client with several addresses calls the other members.
    let started = Box::pin(shared.edge.starts_within(options.starting_wait));
    if stop.run_until_cancelled(started).await != Some(true) {
        return Ok(());
    }
    let window = budget.unwrap_or(usize::MAX) / WINDOWS_PER_BUDGET;
    let quota = Arc::new(shared.edge.budget().connection_quota());
    let calls = quota.calls() + shared.stream_slots.available_permits();
    let handshake = h2::server::Builder::new()
        .max_concurrent_streams(calls as u32)
        .max_pending_accept_reset_streams(calls)
        .initial_window_size(window.clamp(MIN_STREAM_WINDOW_BYTES, MAX_STREAM_WINDOW_BYTES) as u32)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .data_frame_budget(SMALL_FRAME_BYTES)
        .max_send_buffer_size(SEND_BYTES)
        .max_header_list_size(HEADER_BYTES)
        .handshake(AnyAuthority::new(GatheredWrites::new(stream)));
    let handshake = Box::pin(tokio::time::timeout(options.header_timeout, handshake));
    let Some(Ok(connection)) = stop.run_until_cancelled(handshake).await else {
        return Ok(());
    };
    let mut connection = connection?;
    let pings = connection.ping_pong();
    let accept = async {
        let mut stopped = pin!(stop.cancelled());
        let mut is_stopping = false;
        loop {
            tokio::select! {
                biased;
                call = connection.accept() => {
                    let Some((request, respond)) = call.transpose()? else { return Ok(()) };
                    let call = run_call(shared.clone(), request, respond);
                    tokio::spawn(with_account(Some(quota.clone()), call));
                }
                () = &mut stopped, if !is_stopping => {
                    is_stopping = true;
                    connection.graceful_shutdown();
                    shared.closing.cancel();
                }
            }
        }
    };
    let must_close = async {
        stop.run_until_cancelled(keep_pinging(pings)).await;
        tokio::time::sleep(options.stop_grace).await;
    };
    let ended: Result<(), h2::Error> = tokio::select! {
        biased;
        ended = accept => ended,
        () = must_close => Ok(()),
    };
    ended.inspect_err(|error| {
        if error.is_library() && error.reason() == Some(Reason::ENHANCE_YOUR_CALM) {
            shared.report(SlowClient::SentAhead);
        }
    })
}

/// Gives the kernel something to time, and keeps proxies from closing an idle connection. The answer
/// may take any time: a paused client keeps its calls. Never completes.
async fn keep_pinging(mut pings: Option<PingPong>) {
    while let Some(pings) = &mut pings {
        tokio::time::sleep(PING_INTERVAL).await;
        if pings.ping(Ping::opaque()).await.is_err() {
            break;
        }
    }
    pending().await
}

/// Answers one call, unless the client cancels it.
async fn run_call(
    shared: Arc<EtcdConnection>,
    request: Request<RecvStream>,
    mut respond: SendResponse<Bytes>,
) {
    let (parts, body) = request.into_parts();
    let (is_head, body) = (parts.method == Method::HEAD, IncomingBody::new(body));
    let mut answered = answer(shared.clone(), Request::from_parts(parts, body.chunks()));
    let mut call = pin!(async {
        let response = poll_fn(|cx| match answered.as_mut().poll(cx) {
            Poll::Pending => respond.poll_reset(cx).map(|_| None),
            Poll::Ready(response) => Poll::Ready(Some(response)),
        })
        .await?;
        // A stream would keep this large future for its whole life.
        drop(answered);
        let response = response.map(|body| if is_head { Body::empty() } else { body });
        outgoing::send(&shared, respond, response).await.ok()
    });
    poll_fn(|cx| {
        let polled = call.as_mut().poll(cx);
        if polled.is_pending() {
            body.take_backlog(&shared, cx);
        }
        polled.map(drop)
    })
    .await;
    let request_end = poll_fn(|cx| body.poll_end(cx));
    let (Ok(()) | Err(_)) = tokio::time::timeout(REQUEST_END_WAIT, request_end).await;
}
