//! Serves the requests of one connection. A secured node accepts HTTPS and plain HTTP on one port.

use std::convert::Infallible;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::response::IntoResponse as _;
use conclave_base::runtime::clock;
use conclave_core::metrics::{RequestedWait, Route};
use conclave_security::security::{MaybeTls, starts_with_tls};
use http::{Request, Response};
use http_body::{Body as _, Frame, SizeHint};
use http_body_util::Either;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio_util::sync::CancellationToken;
use tower::Service as _;

use super::head_timer::HeadTimer;
use crate::http::access::{SecuredClient, public_refusal};
use crate::http::error::Failure;
use crate::http::measure::RequestTimer;
use crate::http::service::{RequestService, service_for};
use crate::serving::{ClientStream, ConnectionFlags, DefaultLabel, Edge, is_due};

/// Time that a running request gets to finish after its token has expired or was revoked.
const TOKEN_GRACE_TIME: Duration = Duration::from_secs(1);

/// Limit of a connection's buffers. They stay as large as its largest request has made them.
const BUFFER_BYTES: usize = 128 << 10;

/// The state needed to serve one connection.
pub(super) struct HttpConnection {
    pub(super) edge: Edge,
    pub(super) stop: CancellationToken,
}

/// A connection that is ready for its first request.
struct ReadyConnection {
    stream: MaybeTls<ClientStream<TcpStream>>,
    socket_options: ConnectionFlags,
    timer: HeadTimer,
    /// `None` on an open node.
    client: Option<Arc<SecuredClient>>,
    /// `None` on a secured node, where every write has a token.
    label: Option<DefaultLabel>,
    source: IpAddr,
}

impl HttpConnection {
    pub(super) async fn serve(self, socket: TcpStream) {
        let handshake =
            tokio::time::timeout(self.edge.options().header_timeout, self.handshake(socket));
        match self.stop.run_until_cancelled(handshake).await {
            Some(Ok(Ok(ready))) => self.serve_requests(ready).await,
            Some(Ok(Err(error))) => tracing::debug!(%error, "a TLS handshake failed: {error}"),
            Some(Err(_elapsed)) => {
                tracing::debug!("a connection sent no request in time and was closed")
            }
            None => {}
        }
    }

    /// Performs the TLS handshake if the node is secured and the client begins one.
    async fn handshake(&self, socket: TcpStream) -> io::Result<ReadyConnection> {
        let options = self.edge.options();
        let address = socket.peer_addr()?;
        let from = address.ip();
        let wrap = |socket| {
            let stream = ClientStream::new(socket, &self.edge, Some(address));
            (stream.socket_options(), stream)
        };
        let Some(security) = &options.security else {
            let (socket_options, stream) = wrap(socket);
            return Ok(ReadyConnection {
                stream: MaybeTls::Left(stream),
                socket_options,
                timer: HeadTimer::default(),
                client: None,
                label: Some(DefaultLabel::new(from)),
                source: from,
            });
        };
        let timer = HeadTimer::with_first_deadline(clock::now() + options.header_timeout);
        let is_tls = starts_with_tls(&socket).await?;
        let (socket_options, stream) = wrap(socket);
        let stream = match is_tls {
            true => Box::pin(security.accept_client(stream, from)).await?,
            false => MaybeTls::Left(stream),
        };
        let client = Some(Arc::new(SecuredClient::new(security.clone(), from, is_tls)));
        Ok(ReadyConnection {
            stream,
            socket_options,
            timer,
            client,
            label: security.is_securing.then(|| DefaultLabel::new(from)),
            source: from,
        })
    }

    async fn serve_requests(&self, ready: ReadyConnection) {
        let ReadyConnection {
            stream,
            socket_options,
            timer,
            client,
            label,
            source,
        } = ready;
        let options = self.edge.options();
        let service = service_for(self.edge.clone(), client.clone());
        let handler = hyper::service::service_fn(|mut request: Request<Incoming>| {
            let begun = RequestTimer::new(&request);
            // Lets the lock handler turn on dead-client detection for a connection that holds a
            // lock.
            if begun.route == Route::Locks {
                request.extensions_mut().insert(socket_options.clone());
            }
            // Lets the join handlers name a stranger by its IP address.
            if begun.route == Route::Cluster {
                request.extensions_mut().insert(source);
            }
            let request = request.map(|body| WatchedBody::wrap(body, &socket_options));
            let mut service = service.clone();
            if let Some(label) = label.as_ref().filter(|_| !request.method().is_safe()) {
                service
                    .get_mut()
                    .set_default_label(label.of(request.headers()));
            }
            let refusal = match client {
                None => public_refusal(&self.edge, source, &request),
                Some(_) => None,
            };
            answer(service, request, refusal, begun)
        });
        let connection = http1::Builder::new()
            .timer(timer)
            .header_read_timeout(options.header_timeout)
            .max_header_size(options.max_header_bytes)
            .max_buf_size(BUFFER_BYTES.max(2 * options.max_header_bytes))
            // No `pipeline_flush`: it stops hyper 1.12 from sending a 431, because hyper mistakes
            // unread header bytes for a pipelined request.
            .serve_connection(TokioIo::new(stream), handler);
        let mut connection = std::pin::pin!(connection);
        // Closing the connection ends whatever it carries: a stream, a held lock, a download or a
        // waiting request.
        let must_close = async {
            let token_ended = async {
                match &client {
                    Some(client) => client.token_ended().await,
                    None => std::future::pending().await,
                }
            };
            self.stop
                .run_until_cancelled(token_ended)
                .await
                .map_or(options.stop_grace, |()| TOKEN_GRACE_TIME)
        };
        let ended = tokio::select! {
            ended = connection.as_mut() => Some(ended),
            grace = must_close => {
                connection.as_mut().graceful_shutdown();
                tokio::time::timeout(grace, connection).await.ok()
            }
        };
        match ended {
            Some(Ok(())) => {}
            Some(Err(error)) => report(&error),
            None => {
                tracing::debug!("a connection did not finish in time and was closed");
                if let Some(client) = &client {
                    client.report_cut_request();
                }
            }
        }
    }
}

/// Logs why a connection ended. hyper answers an invalid header with an empty 400, so the log is the
/// only place that can name the cause.
fn report(error: &hyper::Error) {
    static WARNED: Mutex<Option<Instant>> = Mutex::new(None);
    // hyper has no type for an invalid header. Its text only chooses the log line.
    let is_header = error.is_parse() && error.to_string().contains("header");
    match is_header && is_due(&mut WARNED.lock()) {
        true => tracing::warn!(
            "refused a request with 400: {error}. A token from a file with Windows line ends leaves \
             a carriage return in its header: remove it with tr -d '\\r'"
        ),
        false => tracing::debug!(%error, "a connection ended: {error}"),
    }
}

/// A request body that tells its connection whether it was read to the end.
struct WatchedBody {
    body: Incoming,
    flags: ConnectionFlags,
}

impl WatchedBody {
    fn wrap(body: Incoming, flags: &ConnectionFlags) -> Body {
        flags.set_unread_body(!body.is_end_stream());
        let flags = || flags.clone();
        // Most requests have no body, and `Body::empty` avoids an allocation for them.
        match body.is_end_stream() {
            true => Body::empty(),
            false => Body::new(Self {
                body,
                flags: flags(),
            }),
        }
    }
}

impl http_body::Body for WatchedBody {
    type Data = bytes::Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Self::Data>, Self::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        if frame.is_none() || self.body.is_end_stream() {
            self.flags.set_unread_body(false);
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

async fn answer(
    mut service: RequestService,
    request: Request<Body>,
    refusal: Option<Failure>,
    begun: RequestTimer,
) -> Result<Response<impl http_body::Body<Data = bytes::Bytes, Error: Into<BoxError>>>, Infallible>
{
    let (response, waited) = match refusal {
        None => {
            let (Ok(response), waited) = RequestedWait::summed(service.call(request)).await;
            (response.map(Either::Left), waited)
        }
        Some(refusal) => (refusal.into_response().map(Either::Right), Duration::ZERO),
    };
    begun.end(service.get_ref().metrics(), &response, waited);
    Ok(response)
}

type BoxError = Box<dyn std::error::Error + Send + Sync>;
