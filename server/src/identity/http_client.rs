//! A node's requests to another: the cluster's TLS and token, and the meaning of a refusal.
//! `outbound` speaks the HTTP.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use conclave_security::outbound::{self, ExchangeError};
use conclave_security::security::{
    Credentials, MaybeTls, NEEDS_SECRET, NodeSecurity, is_other_protocol, is_secret_mismatch,
};
use conclave_shared::{ErrorCode, Problem};
use http::header::{AUTHORIZATION, CONTENT_TYPE, HOST};
use http::{Request, StatusCode};
use http_body_util::Full;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::net::TcpStream;

use crate::config::{Config, HostPort};
use crate::network;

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
    /// The two sides have different secrets, only one has a secret, or this node needs one because
    /// its address is public.
    #[error("{0}")]
    Secret(String),
}

/// Why [`get`] has no result.
#[derive(Debug, thiserror::Error)]
pub(crate) enum GetFailure {
    #[error("the request timed out")]
    TimedOut,
    #[error(transparent)]
    Http(#[from] HttpFailure),
    #[error("not a Conclave node (it returned {0})")]
    OtherBody(StatusCode),
}

/// Fetches a JSON document from another node.
pub(crate) async fn get<T: DeserializeOwned>(
    config: &Config,
    target: &HostPort,
    path: &str,
    limit: Duration,
) -> Result<T, GetFailure> {
    let sent = Box::pin(send(target, path, None, config.security.as_ref()));
    let answer = tokio::time::timeout(limit, sent).await;
    let (status, body) = answer.map_err(|_elapsed| GetFailure::TimedOut)??;
    serde_json::from_slice(&body).map_err(|_other| GetFailure::OtherBody(status))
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
    let stream = connect(target, security.map(Arc::as_ref)).await?;
    // The token is never sent without TLS.
    let credentials = security
        .filter(|_| matches!(stream, MaybeTls::Right(_)))
        .map(|security| &security.credentials);
    let (status, body) = exchange(stream, request(target, path, body, credentials)?).await?;
    match serde_json::from_slice(&body) {
        Ok(problem) if security.is_none() && needs_credentials(&problem) => {
            Err(HttpFailure::Secret(NEEDS_SECRET.to_owned()))
        }
        // A node's token allows everything, so only its address can be the cause.
        Ok(problem) if problem.code == ErrorCode::Forbidden => {
            Err(HttpFailure::Secret(problem.detail))
        }
        _ => Ok((status, body)),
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
    security: Option<&NodeSecurity>,
) -> Result<MaybeTls<TcpStream>, HttpFailure> {
    let address = target.to_string();
    let dial = || async {
        let stream = network::connect(&address).await?;
        stream.set_nodelay(true).map(|()| stream)
    };
    let connected = async {
        if let Some(security) = security {
            match security.credentials.connect(dial().await?, &address).await {
                Err(error) if security.falls_back_after(&error) => {}
                connected => return connected,
            }
        }
        dial().await.map(MaybeTls::Left)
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
) -> Result<(StatusCode, Vec<u8>), HttpFailure> {
    // With TLS, ALPN has already shown that the port speaks HTTP, so an error means a broken
    // connection.
    let is_tls = matches!(stream, MaybeTls::Right(_));
    let failure = |error: ExchangeError| match is_tls {
        true => HttpFailure::Connect(error.to_string()),
        false => HttpFailure::NoHttp,
    };
    let (head, chunks) = outbound::exchange(stream, request).await.map_err(failure)?;
    // The status counts even if the body is cut off or too long.
    let body = outbound::read_at_most(chunks, BUFFERED_BYTES).await;
    Ok((head.status, body.ok().flatten().unwrap_or_default()))
}
