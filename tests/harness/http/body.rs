//! A streamed response body, read incrementally by a client that can disconnect at any byte.

use std::time::Duration;

use anyhow::{Result, ensure};
use tokio::time::{Instant, timeout_at};

use super::chunks::Chunks;
use super::{ClientSocket, Request, Response, SendFailure};

/// Timeout for the response headers; a stream starts immediately.
const HEAD_WITHIN: Duration = Duration::from_secs(10);

/// The response to a stream request.
#[derive(Debug)]
pub(crate) enum StreamResponse {
    Body(Box<StreamedBody>),
    /// A response that is not a stream.
    Refused(Response),
}

/// The result of one read from a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum BodyItem {
    Bytes(Vec<u8>),
    /// Nothing arrived before the timeout.
    Silence,
    /// The stream ended, for this reason.
    End(String),
}

/// A streamed response body and its connection.
#[derive(Debug)]
pub(crate) struct StreamedBody {
    head: Response,
    connection: ClientSocket,
    chunks: Chunks,
    /// Bytes left until the client disconnects.
    left: Option<usize>,
    end: Option<String>,
}

impl StreamedBody {
    /// Requests a streamed body of the given media type from `host:port`.
    ///
    /// # Errors
    ///
    /// No valid HTTP response arrives within ten seconds.
    pub(crate) async fn open(
        address: &str,
        request: &Request,
        kind: &str,
    ) -> Result<StreamResponse, SendFailure> {
        let deadline = Instant::now() + HEAD_WITHIN;
        let mut connection = timeout_at(deadline, ClientSocket::open(address))
            .await
            .map_err(anyhow::Error::from)
            .flatten()
            .map_err(SendFailure::NotSent)?;
        let answer = async {
            connection.send_raw(&request.render(address)).await?;
            let head = connection.read_head().await?;
            let came = head.header("content-type").unwrap_or_default();
            let streams = head.status == 200 && came.starts_with(kind);
            if streams && request.method != "HEAD" {
                return Ok((head, true));
            }
            Ok((connection.read_body(head, &request.method).await?, false))
        };
        let answer = timeout_at(deadline, answer).await;
        let answer: Result<_> = answer.map_err(anyhow::Error::from).flatten();
        let (head, streams) = answer.map_err(|error| {
            SendFailure::Unknown(error.context(format!("{request} at {address}")))
        })?;
        if !streams {
            return Ok(StreamResponse::Refused(head));
        }
        Ok(StreamResponse::Body(Box::new(Self {
            head,
            connection,
            chunks: Chunks::default(),
            left: None,
            end: None,
        })))
    }

    /// Returns status and headers.
    pub(crate) const fn head(&self) -> &Response {
        &self.head
    }

    /// Disconnects after `bytes` more bytes, even in the middle of a message.
    pub(crate) const fn cut_after(&mut self, bytes: usize) {
        self.left = Some(bytes);
    }

    /// Waits for the next bytes. Cancel safe.
    pub(crate) async fn next(&mut self, deadline: Instant) -> BodyItem {
        loop {
            if let Some(end) = &self.end {
                return BodyItem::End(end.clone());
            }
            match timeout_at(deadline, self.connection.read_some()).await {
                Err(_) => return BodyItem::Silence,
                Ok(Ok(bytes)) if bytes.is_empty() => self.end = Some("closed".to_owned()),
                Ok(Ok(bytes)) => {
                    let body = self.take(&bytes);
                    if !body.is_empty() {
                        return BodyItem::Bytes(body);
                    }
                }
                Ok(Err(error)) => self.end = Some(format!("{error:#}")),
            }
        }
    }

    fn take(&mut self, bytes: &[u8]) -> Vec<u8> {
        let mut body = match self.decode(bytes) {
            Ok(body) => body,
            Err(error) => {
                self.end = Some(format!("broken: {error:#}"));
                return Vec::new();
            }
        };
        if let Some(left) = &mut self.left {
            body.truncate(*left);
            *left -= body.len();
            if *left == 0 {
                self.end = Some("cut by the client".to_owned());
            }
        }
        if self.chunks.ended() && self.end.is_none() {
            self.end = Some("ended".to_owned());
        }
        body
    }

    fn decode(&mut self, bytes: &[u8]) -> Result<Vec<u8>> {
        let coding = self.head.header("transfer-encoding");
        if coding == Some("chunked") {
            return self.chunks.push(bytes);
        }
        ensure!(coding.is_none(), "unsupported transfer encoding {coding:?}");
        Ok(bytes.to_vec())
    }
}
