//! A successful response.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http::{HeaderMap, StatusCode};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use serde::Deserialize;
use tokio::time::{Instant, timeout};

use crate::address::Address;
use crate::error::parse;
use crate::{Error, Result};

/// Largest body that is read whole. A page has 8 MiB of values, and JSON needs up to six bytes for one.
pub(crate) const WHOLE_BYTES: usize = 128 << 20;
/// Longest wait for the next part of a download.
const DOWNLOAD_IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// The response to a [`Request`](crate::Request).
#[derive(Debug)]
pub struct Response {
    pub(crate) from: Address,
    /// The [`uptime`](crate::uptime) at which the attempt began that got this response.
    pub(crate) sent_at: Duration,
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
    /// The part of the body that has not been read.
    pub(crate) rest: Option<Incoming>,
}

impl Response {
    /// Returns a header that is ASCII.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// Returns the body; empty for a [download](crate::Request::download).
    #[must_use]
    pub const fn body(&self) -> &Bytes {
        &self.body
    }

    /// Parses the body.
    ///
    /// # Errors
    ///
    /// The body is not JSON of this type.
    pub fn json<'a, T: Deserialize<'a>>(&'a self) -> Result<T> {
        parse(&self.body)
    }

    /// Returns the next part of a [download](crate::Request::download); `None` at its end.
    ///
    /// # Errors
    ///
    /// The connection breaks, or is silent for 30 s.
    pub async fn chunk(&mut self) -> Result<Option<Bytes>> {
        self.chunk_within(DOWNLOAD_IDLE_TIMEOUT).await
    }

    pub(crate) async fn chunk_within(&mut self, limit: Duration) -> Result<Option<Bytes>> {
        let (from, Some(rest)) = (&self.from, &mut self.rest) else {
            return Ok(None);
        };
        let late = |_elapsed| Error::unavailable(format!("{from}: no data for {limit:.1?}"));
        while let Some(frame) = timeout(limit, rest.frame()).await.map_err(late)? {
            let frame = frame.map_err(|error| Error::unavailable(format!("{from}: {error}")))?;
            if let Ok(data) = frame.into_data() {
                return Ok(Some(data));
            }
        }
        Ok(None)
    }

    /// Reads the whole body. `silence` is the longest wait for each part.
    pub(crate) async fn read_whole(&mut self, silence: Duration, deadline: Instant) -> Result<()> {
        let mut body = BytesMut::new();
        let limit = || silence.min(deadline.saturating_duration_since(Instant::now()));
        while let Some(chunk) = self.chunk_within(limit()).await? {
            body.extend_from_slice(&chunk);
            if body.len() > WHOLE_BYTES {
                let text = format!("{}: the response is larger than 128 MiB", self.from);
                return Err(Error::unavailable(text));
            }
        }
        (self.body, self.rest) = (body.freeze(), None);
        Ok(())
    }
}
