//! Serves the connections of the etcd port: HTTP/1 and HTTP/2, with TLS on a secured node.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use conclave_base::runtime::clock;
use conclave_core::metrics::{
    self, Level, Method, RequestLabels, RequestedWait, Route, SlowClient,
};
use conclave_security::security::{MaybeTls, is_refused_certificate, starts_with_tls};
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use http::header::CONTENT_TYPE;
use http::{Request, Response, StatusCode};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use parking_lot::Mutex;
use rustix::net::sockopt;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tonic::{Code, Status};
use tracing::Instrument as _;
use tracing::field::Empty;

use super::access::{EtcdClient, certificate_end, refusal_code};
use super::call::{Answered, EtcdCall, MessageEncoding, RequestStream};
use super::deadline::CallDeadline;
use super::http2::{self, PING_INTERVAL, PING_TIMEOUT};
use super::methods::{MethodHandler, MethodRow};
use super::websocket::{WebSocketRelay, is_handshake};
use super::{error, grpc, json, probes};
use crate::serving::{AuditEntry, ClientStream, DefaultLabel, Edge, Threads, accept_clients};

/// The first bytes of an HTTP/2 connection.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// Streams that one connection may have beyond the node's limit of watch streams, for its leases.
const SPARE_STREAMS: usize = 1_024;
/// Bytes that one connection's waiting calls may hold before they need the node's allowance.
const BACKLOG_BYTES: usize = 1 << 20;
/// An HTTP/1 connection without a request is closed after this time.
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);

pub(super) type EtcdStream = BufReader<MaybeTls<ClientStream<TcpStream>>>;

/// What the calls of one connection share.
#[derive(Debug)]
pub(super) struct EtcdConnection {
    pub(super) edge: Edge,
    /// `None` on an open node.
    pub(super) client: Option<EtcdClient>,
    address: SocketAddr,
    label: DefaultLabel,
    is_http2: bool,
    /// Streams have slots of their own, so a call never waits for a stream to end.
    pub(super) stream_slots: Arc<Semaphore>,
    pub(super) backlog_bytes: Arc<Semaphore>,
    /// Ends the streams once the client was told to go away, so that it opens them on another member.
    pub(super) closing: CancellationToken,
}

impl EtcdConnection {
    pub(super) fn report(&self, reason: SlowClient) {
        self.edge.report_slow_client(reason, Some(self.address));
    }
}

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
    let (stream, shared) = match stop.run_until_cancelled(handshake).await {
        Some(Ok(Ok(ready))) => ready,
        Some(Ok(Err(error))) => {
            return tracing::debug!(%error, "an etcd client's handshake failed: {error}");
        }
        Some(Err(_)) | None => return,
    };
    let expiry = certificate_end(shared.client.as_ref());
    let served = async {
        if shared.is_http2 {
            Box::pin(http2::serve(stream, shared, stop))
                .await
                .map_err(|error| error.to_string())
        } else {
            Box::pin(serve_http1(stream, shared, stop))
                .await
                .map_err(|error| error.to_string())
        }
    };
    let ended = tokio::select! {
        ended = served => ended,
        () = expiry => Err("the client's certificate has expired".to_owned()),
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "a connection of the etcd API ended: {error}");
    }
}

async fn serve_http1(
    stream: EtcdStream,
    shared: Arc<EtcdConnection>,
    stop: CancellationToken,
) -> io::Result<()> {
    let options = shared.edge.options();
    let upgraded = Mutex::new(None);
    let service = hyper::service::service_fn(|request| {
        answer_http1(shared.clone(), request, &upgraded).map(Ok::<_, Infallible>)
    });
    let mut connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(IDLE_TIMEOUT)
        .max_buf_size(2 * options.max_header_bytes)
        .serve_connection(TokioIo::new(stream), service)
        .with_upgrades();
    let served = async {
        let ended = match stop.run_until_cancelled(&mut connection).await {
            Some(ended) => ended,
            None => {
                Pin::new(&mut connection).graceful_shutdown();
                (&mut connection).await
            }
        };
        ended.map_err(io::Error::other)?;
        let Some((relay, replies)) = upgraded.lock().take() else {
            return Ok(());
        };
        Box::pin(relay.run(replies)).await.map_err(io::Error::other)
    };
    let must_close = async {
        stop.cancelled().await;
        shared.closing.cancel();
        tokio::time::sleep(options.stop_grace).await;
    };
    tokio::select! {
        biased;
        ended = served => ended,
        () = must_close => Ok(()),
    }
}

/// Answers one request. An accepted WebSocket handshake leaves its stream in `upgraded`.
async fn answer_http1(
    connection: Arc<EtcdConnection>,
    request: Request<Incoming>,
    upgraded: &Mutex<Option<(WebSocketRelay, Body)>>,
) -> Response<Body> {
    let mut request =
        request.map(|body| body.into_data_stream().map_err(error::broken_body).boxed());
    let relay = is_handshake(&request).then(|| WebSocketRelay::new(&mut request));
    let mut response = answer(connection, request).await;
    if let Some(relay) = relay
        && response.status() == StatusCode::SWITCHING_PROTOCOLS
    {
        *upgraded.lock() = Some((relay, std::mem::take(response.body_mut())));
    }
    response
}

/// Performs the TLS handshake, if any, and waits for the first bytes.
async fn handshake(
    edge: &Edge,
    socket: TcpStream,
) -> io::Result<(EtcdStream, Arc<EtcdConnection>)> {
    // HTTP/1 has no pings, and an idle watch writes nothing that could fail.
    sockopt::set_socket_keepalive(&socket, true)?;
    sockopt::set_tcp_keepidle(&socket, PING_TIMEOUT)?;
    sockopt::set_tcp_keepintvl(&socket, PING_INTERVAL)?;
    let options = edge.options();
    let address = socket.peer_addr()?;
    let (from, is_tls) = (address.ip(), starts_with_tls(&socket).await?);
    let plain = ClientStream::new(socket, edge, Some(address));
    let socket_options = plain.socket_options();
    // A starting node holds HTTP/2 connections, so probes need HTTP/1.1. Later HTTP/2 comes first,
    // because some gRPC clients offer both.
    let prefers_http1 = !edge.has_started();
    let stream = match options.security.as_ref().filter(|_| is_tls) {
        Some(security) => {
            let accepted = Box::pin(security.accept_etcd_client(plain, from, prefers_http1)).await;
            if accepted.as_ref().is_err_and(is_refused_certificate) {
                edge.metrics()
                    .refused(conclave_shared::ErrorCode::Unauthenticated);
            }
            accepted?
        }
        None => MaybeTls::Left(plain),
    };
    let security = options.security.clone();
    let client = security.map(|it| EtcdClient::new(it, from, &stream));
    let mut stream = BufReader::with_capacity(PREFACE.len(), stream);
    let is_http2 = PREFACE.starts_with(stream.fill_buf().await?);
    if is_http2 {
        socket_options.detect_dead_client(PING_TIMEOUT);
    }
    let shared = EtcdConnection {
        edge: edge.clone(),
        client,
        address,
        label: DefaultLabel::new(from),
        is_http2,
        stream_slots: Arc::new(Semaphore::new(options.max_streams + SPARE_STREAMS)),
        backlog_bytes: Arc::new(Semaphore::new(BACKLOG_BYTES)),
        closing: CancellationToken::new(),
    };
    Ok((stream, Arc::new(shared)))
}

/// Answers one request. The future is boxed, because it is large and is moved several times.
pub(super) fn answer(
    connection: Arc<EtcdConnection>,
    mut request: Request<RequestStream>,
) -> BoxFuture<'static, Response<Body>> {
    json::strip_metadata_prefix(request.headers_mut());
    let span = tracing::debug_span!(
        "request",
        path = request.uri().path(),
        request_id = Empty,
        call_id = Empty
    );
    Box::pin(answer_and_record(connection, request).instrument(span))
}

/// Answers one request, and records it in the metrics and the audit log.
async fn answer_and_record(
    connection: Arc<EtcdConnection>,
    request: Request<RequestStream>,
) -> Response<Body> {
    let (began, headers, path) = (clock::now(), request.headers(), request.uri().path());
    let is_grpc = grpc::subtype(headers).is_some() && request.version() == http::Version::HTTP_2;
    let row = match is_grpc {
        true => MethodRow::of_grpc(path),
        false => MethodRow::of_json(path),
    };
    let (edge, audit, identified) = identify(&connection, row, &request);
    let grpc_type = is_grpc.then(|| grpc::response_type(headers));
    let deadline = CallDeadline::of(headers, began);
    let call = EtcdCall {
        needs_leader: headers.get("hasleader").is_some_and(|it| it == "true"),
        encoding: if is_grpc {
            MessageEncoding::Protobuf
        } else {
            MessageEncoding::Json
        },
        edge: edge.clone(),
        connection,
        request_share: None,
        deadline: deadline.unwrap_or_default(),
    };
    let refusal = if deadline.is_none() {
        let why = "has a `grpc-timeout` that is not a number and a unit, such as 5S";
        Some((StatusCode::BAD_REQUEST, call.encoding.malformed(why)))
    } else {
        is_grpc.then(|| grpc::refusal(&request)).flatten()
    };
    let (refusal_status, refusal) = refusal.unzip();
    let handled = async {
        refusal.map_or(identified, Err)?;
        let deadline = call.deadline;
        deadline
            .limit(std::pin::pin!(dispatch(call, row, request)))
            .await
    };
    let (handled, waited) = RequestedWait::summed(AssertUnwindSafe(handled).catch_unwind()).await;
    let handled = handled.unwrap_or_else(|_panic| Err(error::internal("panic in a request")));
    let code = handled.as_ref().map_or_else(Status::code, |_| Code::Ok);
    let status = handled
        .as_ref()
        .err()
        .map_or(200, |it| error::counted_status(it).as_u16());
    if let Some(audit) = audit {
        audit.finish(status, handled.as_ref().err().and_then(refusal_code));
    }
    let (mut response, level) = handled.unwrap_or_else(|status| match is_grpc {
        true => (
            grpc::failure(refusal_status.unwrap_or_default(), status),
            None,
        ),
        false => (json::failure(&status), None),
    });
    if let Some(grpc_type) = grpc_type {
        response.headers_mut().insert(CONTENT_TYPE, grpc_type);
    }
    let class = row.map_or(Method::Other, |row| row.class);
    let labels = RequestLabels {
        route: Route::Etcd,
        method: level.map_or(class, |_| Method::Read),
        level: Level::from(level),
        status: metrics::Status::of(status),
    };
    tracing::debug!("answered a call of the etcd API with {code:?}");
    edge.metrics().request(labels, clock::since(began + waited));
    response
}

/// Returns the edge with the caller, the audit entry, and whether the caller is accepted.
fn identify(
    connection: &EtcdConnection,
    row: Option<&MethodRow>,
    request: &Request<RequestStream>,
) -> (Edge, Option<AuditEntry>, Result<(), Status>) {
    let (mut edge, headers) = (connection.edge.clone(), request.headers());
    let (mut audit, mut identified, mut is_open) = (None, Ok(()), true);
    if let Some(client) = &connection.client {
        let (caller, token) = client.identify(&edge, headers);
        is_open = caller.is_open;
        edge = edge.with_caller(caller, request);
        audit = Some(AuditEntry::new(edge.clone()));
        if row.is_some_and(MethodRow::needs_token) {
            identified = token;
        }
        if row.map_or(request.uri().path() == "/metrics", MethodRow::needs_token) {
            client.report_missing_credentials(&edge, headers);
        }
    } else if let Some(public) = edge.public_caller(connection.address.ip(), headers) {
        let is_probe = || probes::is_health_check(request.uri().path());
        if !row.map_or_else(is_probe, MethodRow::is_health_check) {
            let refusal = edge.refuse_public(public);
            identified = Err(error::own(Code::PermissionDenied, refusal.detail));
        }
    }
    if is_open && row.is_some_and(|row| row.class != Method::Read) {
        edge.set_default_label(connection.label.of(headers));
    }
    (edge, audit, identified)
}

/// Holds a call while the node starts, and refuses one that needs a leader if there is none.
async fn admit(call: &EtcdCall) -> Result<(), Status> {
    let started = call.edge.starts_within(call.edge.options().starting_wait);
    if call.connection.closing.run_until_cancelled(started).await != Some(true)
        && !call.edge.has_started()
    {
        return Err(error::no_leader());
    }
    if call.needs_leader && !call.edge.finds_leader().await.map_err(error::of_service)? {
        return Err(error::no_leader());
    }
    Ok(())
}

/// Runs a call. It keeps its slot until its response is sent.
async fn dispatch(
    call: EtcdCall,
    row: Option<&MethodRow>,
    request: Request<RequestStream>,
) -> Result<Answered, Status> {
    if row.is_some() && (call.needs_leader || !call.edge.has_started()) {
        Box::pin(admit(&call)).await?;
    }
    if let Some(token) = call.edge.token().filter(|it| it.lacks_record())
        && row.map_or(request.uri().path() == "/metrics", MethodRow::needs_token)
    {
        Box::pin(call.edge.check_or_ask(token)).await?;
    }
    let slot = match row.map(|row| row.handler) {
        Some(MethodHandler::Unary(_)) => {
            let slot = call.edge.budget().call_slot();
            (
                Some(slot.await.map_err(|_waited| error::overloaded())?),
                None,
            )
        }
        Some(MethodHandler::Stream(_) | MethodHandler::Waiting(_)) => {
            let slot = call.connection.stream_slots.clone().try_acquire_owned();
            let full = |_| {
                error::own(
                    Code::ResourceExhausted,
                    "this connection has too many streams",
                )
            };
            (None, Some(slot.map_err(full)?))
        }
        None => (None, None),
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
