//! Serves the connections of the etcd port: HTTP/1 and HTTP/2, with TLS on a secured node.

use std::convert::Infallible;
use std::io;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use http::header::CONTENT_TYPE;
use http::{Request, Response};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use rustix::net::sockopt;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tonic::{Code, Status};
use tracing::Instrument as _;
use tracing::field::Empty;

use super::access::{EtcdClient, refusal_code};
use super::call::{Answered, EtcdCall, MessageEncoding};
use super::methods::{MethodHandler, MethodRow};
use super::{error, grpc, json};
use crate::clock;
use crate::metrics::{self, Level, Method, RequestLabels, Route};
use crate::security::{MaybeTls, client_token, starts_with_tls};
use crate::serving::{AuditEntry, ClientStream, Edge, Threads, accept_clients};

/// The first bytes of an HTTP/2 connection.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// Maximum number of concurrent calls on one connection.
const STREAMS: u32 = 1_024;
/// Bytes that a client may send ahead, on one call and on its whole connection.
const STREAM_WINDOW: u32 = 256 << 10;
const CONNECTION_WINDOW: u32 = 1 << 20;
/// Bytes of one call that may wait for the socket.
const SEND_BYTES: usize = 32 << 10;
/// An idle connection is probed at this interval, and closed if no answer comes within the timeout.
const PING_INTERVAL: Duration = Duration::from_secs(10);
const PING_TIMEOUT: Duration = Duration::from_secs(20);
/// An HTTP/1 connection without a request is closed after this time.
const IDLE: Duration = Duration::from_secs(600);

type EtcdStream = BufReader<MaybeTls<ClientStream<TcpStream>>>;

/// Serves the etcd API on `threads` until `stop`, then lets running calls finish and returns.
pub async fn serve(
    listener: TcpListener,
    edge: Edge,
    threads: Arc<Threads>,
    stop: CancellationToken,
) {
    accept_clients(listener, edge, threads, stop, serve_connection).await;
}

async fn serve_connection(edge: Edge, stop: CancellationToken, socket: TcpStream) {
    let options = edge.options();
    let handshake = tokio::time::timeout(options.header_timeout, handshake(&edge, socket));
    let (stream, client) = match stop.run_until_cancelled(handshake).await {
        Some(Ok(Ok(ready))) => ready,
        Some(Ok(Err(error))) => {
            return tracing::debug!(%error, "an etcd client's handshake failed: {error}");
        }
        Some(Err(_)) | None => return,
    };
    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(IDLE)
        .max_buf_size(2 * options.max_header_bytes);
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(STREAMS)
        .max_pending_accept_reset_streams(STREAMS as usize)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_send_buf_size(SEND_BYTES)
        .keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT)
        .auto_date_header(false);
    let service = hyper::service::service_fn(|request: Request<Incoming>| {
        let span = tracing::debug_span!(
            "request",
            path = request.uri().path(),
            request_id = Empty,
            call_id = Empty
        );
        // Boxed, because hyper moves this large future several times.
        Box::pin(answer(edge.clone(), client.clone(), request))
            .instrument(span)
            .map(Ok::<_, Infallible>)
    });
    let mut connection = Box::pin(builder.serve_connection(TokioIo::new(stream), service));
    let ended = match stop.run_until_cancelled(connection.as_mut()).await {
        Some(ended) => ended,
        None => {
            connection.as_mut().graceful_shutdown();
            tokio::time::timeout(options.stop_grace, connection)
                .await
                .unwrap_or(Ok(()))
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "a connection of the etcd API ended: {error}");
    }
}

/// Performs the TLS handshake, if any, and waits for the first bytes.
async fn handshake(
    edge: &Edge,
    socket: TcpStream,
) -> io::Result<(EtcdStream, Option<Arc<EtcdClient>>)> {
    // HTTP/1 has no pings, and an idle watch writes nothing that could fail.
    sockopt::set_socket_keepalive(&socket, true)?;
    sockopt::set_tcp_keepidle(&socket, PING_TIMEOUT)?;
    sockopt::set_tcp_keepintvl(&socket, PING_INTERVAL)?;
    let options = edge.options();
    let (from, is_tls) = (socket.peer_addr()?.ip(), starts_with_tls(&socket).await?);
    let plain = ClientStream::new(socket, options.write_idle_timeout);
    let stream = match options.security.as_ref().filter(|_| is_tls) {
        Some(security) => Box::pin(security.accept_etcd_client(plain, from)).await?,
        None => MaybeTls::Left(plain),
    };
    let security = options.security.clone();
    let client =
        security.map(|it| Arc::new(EtcdClient::new(it, from, is_tls, client_token(&stream))));
    let mut stream = BufReader::with_capacity(PREFACE.len(), stream);
    let first = stream.fill_buf().await?;
    // hyper would wait for the rest of a preface without a time limit.
    match first.len() < PREFACE.len() && PREFACE.starts_with(first) {
        true => Err(io::ErrorKind::UnexpectedEof.into()),
        false => Ok((stream, client)),
    }
}

/// Answers one request, and records it in the metrics and the audit log.
async fn answer(
    mut edge: Edge,
    client: Option<Arc<EtcdClient>>,
    request: Request<Incoming>,
) -> Response<Body> {
    let (began, headers, path) = (clock::now(), request.headers(), request.uri().path());
    let is_grpc = headers
        .get(CONTENT_TYPE)
        .is_some_and(|it| it.as_bytes().starts_with(b"application/grpc"))
        && request.version() == http::Version::HTTP_2;
    let row = match is_grpc {
        true => MethodRow::of_grpc(path),
        false => MethodRow::of_json(path),
    };
    let (mut audit, mut identified) = (None, Ok(()));
    if let Some(client) = &client {
        let (caller, token) = client.identify(headers);
        edge = edge.with_caller(caller);
        audit = Some(AuditEntry::new(edge.clone(), &request));
        identified = if row.is_some_and(|row| !row.is_login()) {
            token
        } else {
            Ok(())
        };
    }
    let has_flag = |name| headers.get(name).is_some_and(|value| value == "true");
    let call = EtcdCall {
        needs_leader: has_flag("hasleader") || has_flag("grpc-metadata-hasleader"),
        encoding: if is_grpc {
            MessageEncoding::Protobuf
        } else {
            MessageEncoding::Json
        },
        edge: edge.clone(),
        client,
    };
    let handled = async {
        identified?;
        dispatch(call, row, request).await
    };
    let handled = AssertUnwindSafe(handled).catch_unwind().await;
    let handled = handled.unwrap_or_else(|_panic| Err(error::internal("panic in a request")));
    let code = handled.as_ref().map_or_else(Status::code, |_| Code::Ok);
    let status = error::http_status(code).as_u16();
    if let Some(audit) = audit {
        audit.finish(status, handled.as_ref().err().and_then(refusal_code));
    }
    let (response, level) = handled.unwrap_or_else(|status| match is_grpc {
        true => (status.into_http(), None),
        false => (json::failure(&status), None),
    });
    let class = row.map_or(Method::Other, |row| row.class);
    let labels = RequestLabels {
        route: Route::Etcd,
        method: level.map_or(class, |_| Method::Read),
        level: Level::from(level),
        status: metrics::Status::of(status),
    };
    tracing::debug!("answered a call of the etcd API with {code:?}");
    edge.metrics().request(labels, clock::since(began));
    response
}

/// Runs a call. A call of one message keeps its slot until its response is sent.
async fn dispatch(
    call: EtcdCall,
    row: Option<&MethodRow>,
    request: Request<Incoming>,
) -> Result<Answered, Status> {
    let slot = match row.map(|row| row.handler) {
        Some(MethodHandler::Unary(_)) => Some(call.slot().await?),
        Some(MethodHandler::Stream(_)) | None => None,
    };
    let (response, level) = match call.encoding {
        MessageEncoding::Protobuf => grpc::answer(call, row, request).await?,
        MessageEncoding::Json | MessageEncoding::JsonLines => {
            Box::pin(json::answer(call, row, request)).await?
        }
    };
    let holding = |body: Body| {
        Body::new(body.map_err(move |error| {
            let _held = &slot;
            error
        }))
    };
    Ok((response.map(holding), level))
}
