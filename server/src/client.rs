//! The HTTP client with which nodes and `doctor` call a node: one request per connection.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use conclave_shared::{ErrorCode, Problem};
use http::header::{AUTHORIZATION, CONTENT_TYPE, HOST, USER_AGENT};
use http::{HeaderValue, Request, StatusCode};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use crate::config::HostPort;
use crate::network;
use crate::security::{
    Credentials, MaybeTls, NEEDS_SECRET, NodeSecurity, is_other_protocol, is_secret_mismatch,
};

/// Time limit for a tool to connect.
const CONNECT: Duration = Duration::from_secs(5);
/// Time limit for each chunk of a response.
const CHUNK: Duration = Duration::from_secs(30);
/// Maximum size of a buffered response.
const BUFFERED_BYTES: usize = 1 << 20;

/// Why a request got no usable response.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HttpFailure {
    #[error("{0}")]
    Connect(String),
    #[error("it does not speak HTTP")]
    NoHttp,
    /// The reply identified the address as a Raft port.
    #[error("{0}")]
    RaftPort(String),
    /// The two sides have different secrets, or only one has a secret.
    #[error("{0}")]
    Secret(String),
}

/// Sends a request from this node to another: `POST` if there is a body, else `GET`. The caller
/// sets the time limit.
///
/// The request has no `User-Agent`, so the Raft port of a node without a secret closes the
/// connection instead of responding. The result is then [`HttpFailure::NoHttp`].
pub(crate) async fn send(
    target: &HostPort,
    path: &str,
    body: Option<&Value>,
    security: Option<&Arc<NodeSecurity>>,
) -> Result<(StatusCode, Vec<u8>), HttpFailure> {
    let credentials = security.map(|security| &security.credentials);
    let stream = connect(target, credentials).await?;
    let response = exchange(stream, request(target, path, body, credentials)?).await?;
    let status = response.status;
    let body = response.whole().await.unwrap_or_default();
    match serde_json::from_slice(&body) {
        Ok(problem) if security.is_none() && needs_credentials(&problem) => {
            Err(HttpFailure::Secret(NEEDS_SECRET.to_owned()))
        }
        _ => Ok((status, body)),
    }
}

/// The client of `doctor`. It uses HTTPS if it has credentials.
#[derive(Debug)]
pub(crate) struct ToolClient(pub(crate) Option<Credentials>);

impl ToolClient {
    /// Sends `POST` with a body, else `GET`, and waits up to `limit` for the response headers.
    pub(crate) async fn send(
        &self,
        node: &HostPort,
        path: &str,
        body: Option<&Value>,
        limit: Duration,
    ) -> Result<NodeResponse, HttpFailure> {
        let late = |what: &str| HttpFailure::Connect(format!("the {what} timed out"));
        let mut request = request(node, path, body, self.0.as_ref())?;
        let agent = HeaderValue::from_static(concat!("conclave/", env!("CARGO_PKG_VERSION")));
        request.headers_mut().insert(USER_AGENT, agent);
        let stream = timeout(CONNECT.min(limit), connect(node, self.0.as_ref())).await;
        let stream = stream.map_err(|_elapsed| late("connection"))??;
        let response = timeout(limit, exchange(stream, request))
            .await
            .map_err(|_elapsed| late("request"))??;
        if self.0.is_none()
            && matches!(
                response.status,
                StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN
            )
        {
            return Err(match response.problem().await {
                Ok(problem) if needs_credentials(&problem) => HttpFailure::Secret(format!(
                    "{node} is secured, and no secret or token was given"
                )),
                Ok(problem) => HttpFailure::Connect(problem.detail),
                Err(text) => HttpFailure::Connect(text),
            });
        }
        Ok(response)
    }
}

const fn needs_credentials(problem: &Problem) -> bool {
    matches!(
        problem.code,
        ErrorCode::Unauthenticated | ErrorCode::TlsRequired
    )
}

async fn connect(
    target: &HostPort,
    credentials: Option<&Credentials>,
) -> Result<MaybeTls<TcpStream>, HttpFailure> {
    let address = target.to_string();
    let connected = async {
        let stream = network::connect(&address).await?;
        stream.set_nodelay(true)?;
        match credentials {
            Some(credentials) => credentials.connect(stream, &address).await,
            None => Ok(MaybeTls::Left(stream)),
        }
    };
    connected.await.map_err(|error| match error {
        _ if is_other_protocol(&error) => {
            HttpFailure::RaftPort("this is a Raft port, which does not speak HTTP".to_owned())
        }
        _ if is_secret_mismatch(&error) => HttpFailure::Secret(error.to_string()),
        _ => HttpFailure::Connect(error.to_string()),
    })
}

fn request(
    target: &HostPort,
    path: &str,
    body: Option<&Value>,
    credentials: Option<&Credentials>,
) -> Result<Request<Full<Bytes>>, HttpFailure> {
    let mut request = match body {
        Some(_) => Request::post(path).header(CONTENT_TYPE, "application/json"),
        None => Request::get(path),
    };
    if let Some(credentials) = credentials {
        request = request.header(
            AUTHORIZATION,
            format!("Bearer {}", credentials.token.expose()),
        );
    }
    let body = Full::from(body.map(ToString::to_string).unwrap_or_default());
    request
        .header(HOST, target.to_string())
        .body(body)
        .map_err(|error| HttpFailure::Connect(error.to_string()))
}

async fn exchange(
    stream: MaybeTls<TcpStream>,
    request: Request<Full<Bytes>>,
) -> Result<NodeResponse, HttpFailure> {
    // With TLS, ALPN has already shown that the port speaks HTTP, so an error means a broken
    // connection.
    let is_tls = matches!(stream, MaybeTls::Right(_));
    let failure = |error: hyper::Error| match is_tls {
        true => HttpFailure::Connect(error.to_string()),
        false => HttpFailure::NoHttp,
    };
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream))
        .await
        .map_err(failure)?;
    let connection = AbortOnDropHandle::new(tokio::spawn(connection));
    let response = sender.send_request(request).await.map_err(failure)?;
    Ok(NodeResponse {
        status: response.status(),
        body: response.into_body(),
        _connection: connection,
    })
}

/// A response whose body has not been read yet.
#[derive(Debug)]
pub(crate) struct NodeResponse {
    pub(crate) status: StatusCode,
    body: Incoming,
    /// Dropping the response closes the connection.
    _connection: AbortOnDropHandle<hyper::Result<()>>,
}

impl NodeResponse {
    /// Returns the next chunk of the body; `None` at its end.
    async fn next(&mut self) -> Result<Option<Bytes>, String> {
        let late = |_elapsed| format!("no data received for {CHUNK:?}");
        while let Some(frame) = timeout(CHUNK, self.body.frame()).await.map_err(late)? {
            if let Ok(data) = frame.map_err(|error| error.to_string())?.into_data() {
                return Ok(Some(data));
            }
        }
        Ok(None)
    }

    async fn whole(mut self) -> Result<Vec<u8>, String> {
        let mut body = Vec::new();
        while let Some(chunk) = self.next().await? {
            body.extend_from_slice(&chunk);
            if body.len() > BUFFERED_BYTES {
                return Err(format!(
                    "the response is larger than {BUFFERED_BYTES} bytes"
                ));
            }
        }
        Ok(body)
    }

    /// Parses the body of a successful response, or describes the error.
    pub(crate) async fn json<T: serde::de::DeserializeOwned>(self) -> Result<T, String> {
        if !self.status.is_success() {
            return Err(self.refusal().await);
        }
        serde_json::from_slice(&self.whole().await?)
            .map_err(|_other| "not a Conclave node, or an incompatible version".to_owned())
    }

    async fn problem(self) -> Result<Problem, String> {
        let status = self.status.as_u16();
        serde_json::from_slice(&self.whole().await.unwrap_or_default())
            .map_err(|_other| format!("it returned {status} and may not be a Conclave node"))
    }

    /// Describes an error response.
    pub(crate) async fn refusal(self) -> String {
        match self.problem().await {
            Ok(problem) => format!("{} {}: {}", problem.status, problem.code, problem.detail),
            Err(text) => text,
        }
    }
}
