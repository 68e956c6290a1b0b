//! Sends the requests of `object_store` with hyper, and follows no redirect.
//!
//! Each request has its own connection, which its caller drives. So no task, socket or buffer stays
//! between two backups. A response that reports an error becomes a `RequestFault` here, and its body
//! never reaches the library.

use std::future::poll_fn;
use std::io;
use std::path::PathBuf;
use std::pin::pin;
use std::task::Poll;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use http::header::{CONTENT_LENGTH, HOST, USER_AGENT};
use http::response::Parts;
use http::{HeaderValue, Method, Uri};
use http_body::Frame;
use http_body_util::{BodyDataStream, StreamBody};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpResponseBody, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};
use parking_lot::Mutex;

use super::error::{ErrorResponse, RequestFault, causes};
use super::socket::{ProgressWatch, ServerUrl, WatchedSocket};
use super::xml::with_plain_names_only;
use crate::security::{BucketTls, MaybeTls};

/// Maximum size of a response that is no object. It fits a page of 1,000 long, escaped names.
const RESPONSE_BYTES: usize = 8 << 20;
const AGENT: &str = concat!("conclave/", env!("CARGO_PKG_VERSION"));

type ResponseChunks = BoxStream<'static, Result<Bytes, RequestFault>>;

#[derive(Debug, Clone)]
pub(super) struct BucketConnector {
    /// Read for each connection, so that a corrected file needs no restart.
    pub(super) bundle: Option<PathBuf>,
    pub(super) watch: ProgressWatch,
}

impl HttpConnector for BucketConnector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let allow_http = options.get_config_value(&ClientConfigKey::AllowHttp);
        Ok(HttpClient::new(BucketTransport {
            connector: self.clone(),
            allows_http: allow_http.as_deref() == Some("true"),
        }))
    }
}

/// The client of one service.
#[derive(Debug)]
struct BucketTransport {
    connector: BucketConnector,
    /// False for the token service, because its requests contain the token itself.
    allows_http: bool,
}

#[async_trait]
impl HttpService for BucketTransport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        self.respond(request).await.map_err(HttpError::from)
    }
}

impl BucketTransport {
    async fn respond(&self, request: HttpRequest) -> Result<HttpResponse, RequestFault> {
        let server = ServerUrl::of(request.uri()).ok_or(RequestFault::Invalid)?;
        if !server.is_https && !self.allows_http {
            let server = server.to_string();
            return Err(RequestFault::NeedsHttps { server });
        }
        // Requests for credentials have no signature, and so no date.
        let reads = request.method() == Method::GET && request.headers().contains_key("x-amz-date");
        let is_listing = reads && request.uri().query().is_some();

        let request = for_the_wire(request, &server).ok_or(RequestFault::Invalid)?;
        let (head, chunks) = Box::pin(self.connector.exchange(server, request)).await?;
        if !head.status.is_success() {
            let body = text_of(chunks).await.unwrap_or_default();
            let region = head.headers.get("x-amz-bucket-region");
            let region = region.and_then(|value| value.to_str().ok());
            let response = ErrorResponse::new(head.status, region, &body);
            return Err(RequestFault::Refused(response));
        }
        let body = if is_listing {
            let listing = text_of(chunks).await?;
            // The library would take any other page for an empty listing.
            if !listing.contains("ListBucketResult") {
                return Err(RequestFault::Invalid);
            }
            with_plain_names_only(&listing).into()
        } else if reads {
            streamed(chunks)
        } else {
            text_of(chunks).await?.into()
        };
        Ok(HttpResponse::from_parts(head, body))
    }
}

impl BucketConnector {
    async fn open(&self, server: &ServerUrl) -> Result<MaybeTls<WatchedSocket>, RequestFault> {
        let tls = server.is_https.then(|| self.tls()).transpose()?;
        let socket = WatchedSocket::connect(server, self.watch.clone()).await;
        let socket = socket.map_err(|error| RequestFault::Unreachable {
            server: server.to_string(),
            reason: error.to_string(),
        })?;
        let Some(tls) = tls else {
            return Ok(MaybeTls::Left(socket));
        };
        let stream = tls.connect(socket, server.name()).await;
        stream.map_err(|error| {
            let shown = server.to_string();
            if BucketTls::is_unknown_authority(&error) {
                return RequestFault::UnknownAuthority { server: shown };
            }
            match error.kind() {
                io::ErrorKind::InvalidData | io::ErrorKind::InvalidInput => {
                    RequestFault::Handshake {
                        server: shown,
                        reason: error.to_string(),
                    }
                }
                kind => self.interrupted(server, Some(kind)),
            }
        })
    }

    fn tls(&self) -> Result<BucketTls, RequestFault> {
        BucketTls::trusting(self.bundle.as_deref()).map_err(|error| RequestFault::Bundle {
            path: self.bundle.clone().unwrap_or_default(),
            reason: error.to_string(),
        })
    }

    /// Sends a request, and returns once the response's headers have arrived.
    async fn exchange(
        &self,
        server: ServerUrl,
        request: HttpRequest,
    ) -> Result<(Parts, ResponseChunks), RequestFault> {
        let stream = TokioIo::new(Box::pin(self.open(&server)).await?);
        let handshake = http1::handshake(stream).await;
        let (mut sender, connection) = handshake.map_err(|error| self.blame(&server, &error))?;
        // hyper passes the connection's error on to the response or its body.
        let mut connection = connection.map(drop).boxed().fuse();
        let mut response = pin!(sender.send_request(request));
        let response = poll_fn(|cx| {
            let (Poll::Ready(()) | Poll::Pending) = connection.poll_unpin(cx);
            response.as_mut().poll(cx)
        })
        .await;
        let response = response.map_err(|error| self.blame(&server, &error))?;

        let (head, body) = response.into_parts();
        let (mut body, connector) = (BodyDataStream::new(body), self.clone());
        let chunks = stream::poll_fn(move |cx| {
            let (Poll::Ready(()) | Poll::Pending) = connection.poll_unpin(cx);
            body.poll_next_unpin(cx)
        });
        let chunks = chunks.map_err(move |error| connector.blame(&server, &error));
        Ok((head, chunks.boxed()))
    }

    fn blame(&self, server: &ServerUrl, error: &hyper::Error) -> RequestFault {
        if error.is_parse() {
            return RequestFault::Invalid;
        }
        let of_socket = causes(error).find_map(|cause| cause.downcast_ref::<io::Error>());
        self.interrupted(server, of_socket.map(io::Error::kind))
    }

    fn interrupted(&self, server: &ServerUrl, kind: Option<io::ErrorKind>) -> RequestFault {
        let (server, limit) = (server.to_string(), self.watch.limit);
        if kind == Some(io::ErrorKind::TimedOut) {
            RequestFault::Stalled { server, limit }
        } else {
            RequestFault::Cut { server }
        }
    }
}

/// Moves the host from the URL into its header, and adds headers that are not signed.
fn for_the_wire(mut request: HttpRequest, server: &ServerUrl) -> Option<HttpRequest> {
    let target = request.uri().path_and_query()?.clone();
    *request.uri_mut() = Uri::from(target);
    // hyper sends no length for an empty body, but servers demand one.
    if matches!(*request.method(), Method::POST | Method::PUT) {
        let length = HeaderValue::from(request.body().content_length());
        request.headers_mut().insert(CONTENT_LENGTH, length);
    }
    let headers = request.headers_mut();
    headers.insert(HOST, HeaderValue::from_str(&server.host_header()).ok()?);
    headers.insert(USER_AGENT, HeaderValue::from_static(AGENT));
    Some(request)
}

async fn text_of(mut chunks: ResponseChunks) -> Result<String, RequestFault> {
    let mut bytes = Vec::new();
    while let Some(chunk) = chunks.try_next().await? {
        if bytes.len() + chunk.len() > RESPONSE_BYTES {
            return Err(RequestFault::Invalid);
        }
        bytes.extend_from_slice(&chunk);
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

fn streamed(chunks: ResponseChunks) -> HttpResponseBody {
    // The library's body must be `Sync`.
    let chunks = Mutex::new(chunks);
    let chunks = stream::poll_fn(move |cx| chunks.lock().poll_next_unpin(cx));
    let frames = chunks.map_ok(Frame::data).map_err(HttpError::from);
    HttpResponseBody::new(StreamBody::new(frames))
}
