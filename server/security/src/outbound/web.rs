//! Requests to a server outside the cluster, with TLS if its URL has `https`.

use std::error::Error;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use conclave_base::runtime;
use futures::{StreamExt as _, TryStreamExt as _};
use http::header::{CONTENT_LENGTH, HOST, USER_AGENT};
use http::response::Parts;
use http::{HeaderValue, Method, Request, Uri};
use http_body::Body;

use super::request::{ExchangeError, ResponseChunks, exchange};
use super::socket::{ProgressWatch, ServerUrl, WatchedSocket};
use crate::security::{MaybeTls, WebTls};

const AGENT: &str = concat!("conclave/", env!("CARGO_PKG_VERSION"));

/// Why a server gave no whole response. `server` is `HOST:PORT`: the rest of a URL may hold a token.
#[derive(Debug, Clone, thiserror::Error)]
pub enum WebFault {
    #[error("the URL must be http://HOST[:PORT]/PATH or https://HOST[:PORT]/PATH")]
    InvalidUrl,
    #[error("{server} is unreachable: {reason}")]
    Unreachable { server: String, reason: String },
    #[error("{server} has not responded for {} s", .limit.as_secs())]
    Stalled { server: String, limit: Duration },
    #[error("the connection to {server} was cut")]
    Cut { server: String },
    #[error("the certificate of {server} is from an unknown authority")]
    UnknownAuthority { server: String },
    #[error("TLS with {server} failed: {reason}")]
    Handshake { server: String, reason: String },
    #[error("cannot read `{}`: {reason}", .path.display())]
    Bundle { path: PathBuf, reason: String },
    #[error("the response of {server} is not HTTP")]
    NoHttp { server: String },
}

/// A client whose requests fail when no byte moves. Nothing limits how long a whole request takes.
#[derive(Debug, Clone)]
pub struct WebClient {
    /// The file of authorities that replace the system's. It is read for each connection, so that a
    /// corrected file needs no restart.
    pub bundle: Option<PathBuf>,
    pub watch: ProgressWatch,
}

impl WebClient {
    /// Sends a request that has a whole URL, and returns once the response's headers have arrived.
    pub async fn send<B>(
        &self,
        request: Request<B>,
    ) -> Result<(Parts, ResponseChunks<WebFault>), WebFault>
    where
        B: Body<Data = Bytes> + Send + 'static,
        B::Error: Error + Send + Sync + 'static,
    {
        let server = ServerUrl::of(request.uri()).ok_or(WebFault::InvalidUrl)?;
        let request = for_the_wire(request, &server).ok_or(WebFault::InvalidUrl)?;
        let socket = Box::pin(self.open(&server)).await?;
        let response = exchange(socket, request).await;
        let (head, chunks) = response.map_err(|error| self.blame(&server, &error))?;
        let client = self.clone();
        let chunks = chunks.map_err(move |error| client.blame(&server, &error));
        Ok((head, chunks.boxed()))
    }

    async fn open(&self, server: &ServerUrl) -> Result<MaybeTls<WatchedSocket>, WebFault> {
        let tls = if server.is_https {
            Some(self.tls().await?)
        } else {
            None
        };
        let socket = WatchedSocket::connect(server, self.watch.clone()).await;
        let socket = socket.map_err(|error| WebFault::Unreachable {
            server: server.to_string(),
            reason: error.to_string(),
        })?;
        let Some(tls) = tls else {
            return Ok(MaybeTls::Left(socket));
        };
        let stream = tls.connect(socket, server.name()).await;
        stream.map_err(|error| {
            let shown = server.to_string();
            if WebTls::is_unknown_authority(&error) {
                return WebFault::UnknownAuthority { server: shown };
            }
            match error.kind() {
                io::ErrorKind::InvalidData | io::ErrorKind::InvalidInput => WebFault::Handshake {
                    server: shown,
                    reason: error.to_string(),
                },
                kind => self.interrupted(server, Some(kind)),
            }
        })
    }

    /// Reads the authorities on another thread, because this one may serve clients or Raft.
    async fn tls(&self) -> Result<WebTls, WebFault> {
        let bundle = self.bundle.clone();
        let read = runtime::blocking(move || WebTls::trusting(bundle.as_deref()));
        read.await.flatten().map_err(|error| WebFault::Bundle {
            path: self.bundle.clone().unwrap_or_default(),
            reason: error.to_string(),
        })
    }

    fn blame(&self, server: &ServerUrl, error: &ExchangeError) -> WebFault {
        if error.is_no_http() {
            let server = server.to_string();
            return WebFault::NoHttp { server };
        }
        self.interrupted(server, error.socket_error())
    }

    fn interrupted(&self, server: &ServerUrl, kind: Option<io::ErrorKind>) -> WebFault {
        let (server, limit) = (server.to_string(), self.watch.limit);
        if kind == Some(io::ErrorKind::TimedOut) {
            WebFault::Stalled { server, limit }
        } else {
            WebFault::Cut { server }
        }
    }
}

/// Moves the host from the URL into its header, and adds the headers that servers expect.
fn for_the_wire<B: Body>(mut request: Request<B>, server: &ServerUrl) -> Option<Request<B>> {
    let target = request.uri().path_and_query()?.clone();
    *request.uri_mut() = Uri::from(target);
    // hyper sends no length for an empty body, but servers demand one.
    if matches!(*request.method(), Method::POST | Method::PUT)
        && let Some(length) = request.body().size_hint().exact()
    {
        request
            .headers_mut()
            .insert(CONTENT_LENGTH, HeaderValue::from(length));
    }
    let headers = request.headers_mut();
    headers.insert(HOST, HeaderValue::from_str(&server.host_header()).ok()?);
    headers.insert(USER_AGENT, HeaderValue::from_static(AGENT));
    Some(request)
}
