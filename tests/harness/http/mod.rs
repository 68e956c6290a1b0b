//! A small HTTP/1.1 client that exposes status, headers and body exactly as received.
//!
//! The client reuses its connection, never retries, and follows redirects only on request, so a
//! test knows what the server received. Errors indicate whether the request may have reached the
//! server.

pub(crate) mod body;
mod chunks;
mod connection;
pub mod encodings;
mod message;
pub mod openmetrics;
mod problem;
pub mod transcript;

use std::time::Duration;

use tokio::time::timeout;

pub use connection::ClientSocket;
pub use message::{Request, Response};
pub use problem::{assert_is_problem, assert_problem};

/// Default response timeout; [`Client::with_timeout`] overrides it.
const ANSWER_WITHIN: Duration = Duration::from_secs(30);
/// Maximum number of redirects followed by [`Client::send_following`].
const REDIRECTS: usize = 5;

/// Why a request got no response.
#[derive(Debug)]
pub enum SendFailure {
    /// No connection was made: the server never saw the request.
    NotSent(anyhow::Error),
    /// The request may have arrived.
    Unknown(anyhow::Error),
}

impl std::fmt::Display for SendFailure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::NotSent(error) => write!(f, "not sent: {error:#}"),
            Self::Unknown(error) => write!(f, "no answer: {error:#}"),
        }
    }
}

impl std::error::Error for SendFailure {}

/// A client of one server, with one connection that is opened when it is needed.
#[derive(Debug)]
pub struct Client {
    address: String,
    connection: Option<ClientSocket>,
    timeout: Duration,
}

impl Client {
    /// Makes a client of `host:port`; connects with the first request.
    #[must_use]
    pub fn new(address: impl Into<String>) -> Self {
        Self {
            address: address.into(),
            connection: None,
            timeout: ANSWER_WITHIN,
        }
    }

    /// Sets the response timeout.
    #[must_use]
    pub fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Returns the server's `host:port`.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Sends a request and waits for its answer.
    ///
    /// # Errors
    ///
    /// See [`SendFailure`]. The connection is then dropped.
    pub async fn send(&mut self, request: &Request) -> Result<Response, SendFailure> {
        let mut connection = match self.connection.take() {
            Some(connection) if connection.is_open() => connection,
            _ => timeout(self.timeout, ClientSocket::open(&self.address))
                .await
                .map_err(anyhow::Error::from)
                .flatten()
                .map_err(SendFailure::NotSent)?,
        };
        let exchange = connection.exchange(request, &self.address);
        let response = timeout(self.timeout, exchange)
            .await
            .map_err(anyhow::Error::from)
            .flatten()
            .map_err(|error| {
                let context = format!("{request} at {}", self.address);
                SendFailure::Unknown(error.context(context))
            })?;
        if response.keeps_alive() {
            self.connection = Some(connection);
        }
        Ok(response)
    }

    /// Like [`Self::send`], but follows 307 and 308 redirects, keeping the method and body.
    ///
    /// # Errors
    ///
    /// As [`Self::send`]; also if there are too many redirects or one has no valid location.
    pub async fn send_following(&mut self, request: &Request) -> Result<Response, SendFailure> {
        let mut response = self.send(request).await?;
        let mut request = request.clone();
        for _ in 0..REDIRECTS {
            if !matches!(response.status, 307 | 308) {
                return Ok(response);
            }
            let location = response.header("location").unwrap_or_default().to_owned();
            let Some((address, target)) = split_url(&location) else {
                return Err(SendFailure::Unknown(anyhow::anyhow!(
                    "invalid redirect location `{location}`"
                )));
            };
            request.target = target;
            response = Self::new(address)
                .with_timeout(self.timeout)
                .send(&request)
                .await?;
        }
        Err(SendFailure::Unknown(anyhow::anyhow!(
            "more than {REDIRECTS} redirects"
        )))
    }
}

/// Splits `http://host:port/path` into `host:port` and `/path`; the scheme may be absent.
#[must_use]
pub fn split_url(url: &str) -> Option<(String, String)> {
    let rest = url
        .strip_prefix("http://")
        .or_else(|| url.strip_prefix("https://"))
        .unwrap_or(url);
    let (address, target) = match rest.find(['/', '?']) {
        Some(at) => rest.split_at(at),
        None => (rest, "/"),
    };
    let target = if target.starts_with('?') {
        format!("/{target}")
    } else {
        target.to_owned()
    };
    (!address.is_empty()).then(|| (address.to_owned(), target))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_is_split_with_and_without_a_scheme() {
        let parts = |a: &str, t: &str| Some((a.to_owned(), t.to_owned()));
        assert_eq!(
            split_url("localhost:1/key/foo?a=b"),
            parts("localhost:1", "/key/foo?a=b")
        );
        assert_eq!(split_url("http://h:1"), parts("h:1", "/"));
        assert_eq!(split_url("/only/a/path"), None);
    }
}
