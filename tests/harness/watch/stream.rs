//! An open change stream of Conclave or etcd, parsed into messages.

use std::time::Duration;

use super::Message;
use crate::campaign::Dialect;
use crate::etcd::WatchStream;
use crate::http::body::{StreamResponse, StreamedBody};
use crate::http::{Request, Response, SendFailure};
use crate::sse::{EventStream, SseItem, SseResponse};

/// The result of one read from a stream.
#[derive(Debug)]
pub(crate) enum WatchItem {
    Message(Message),
    /// A message that violates the API contract.
    Malformed(String),
    /// Nothing arrived before the timeout.
    Silence,
    /// The stream ended, for this reason.
    End(String),
}

/// The response to a stream request.
#[derive(Debug)]
pub(super) enum WatchResponse {
    Stream(ChangeStream),
    /// A response that is not a stream.
    Refused(Response),
}

/// One open stream.
#[derive(Debug)]
pub(super) enum ChangeStream {
    Conclave(Box<EventStream>),
    Etcd(Box<WatchStream>),
}

impl ChangeStream {
    /// Requests a stream from `host:port`.
    ///
    /// # Errors
    ///
    /// No valid HTTP response arrives within ten seconds.
    pub(super) async fn open(
        dialect: Dialect,
        address: &str,
        request: &Request,
    ) -> Result<WatchResponse, SendFailure> {
        let opened = match dialect {
            Dialect::Conclave => match EventStream::open(address, request).await? {
                SseResponse::Stream(stream) => Ok(Self::Conclave(stream)),
                SseResponse::Refused(response) => Err(response),
            },
            Dialect::Etcd => {
                match StreamedBody::open(address, request, "application/json").await? {
                    StreamResponse::Body(body) => Ok(Self::Etcd(Box::new(WatchStream::new(*body)))),
                    StreamResponse::Refused(response) => Err(response),
                }
            }
        };
        Ok(opened.map_or_else(WatchResponse::Refused, WatchResponse::Stream))
    }

    /// Returns whether a Conclave node has sent anything within `bound`, including a comment.
    pub(super) fn was_active_within(&self, bound: Duration) -> bool {
        matches!(self, Self::Conclave(stream) if stream.idle_for() <= bound)
    }

    /// Disconnects after `bytes` more bytes, even in the middle of a message.
    pub(super) fn cut_after(&mut self, bytes: usize) {
        match self {
            Self::Conclave(stream) => stream.cut_after(bytes),
            Self::Etcd(stream) => stream.cut_after(bytes),
        }
    }

    /// Waits for the next message. Cancel safe.
    pub(super) async fn next(&mut self, bound: Duration) -> WatchItem {
        match self {
            Self::Conclave(stream) => match stream.next(bound).await {
                SseItem::Event(event) => {
                    Message::parse(&event).map_or_else(WatchItem::Malformed, WatchItem::Message)
                }
                SseItem::Silence => WatchItem::Silence,
                SseItem::End(how) => WatchItem::End(how),
            },
            Self::Etcd(stream) => stream.next(bound).await,
        }
    }

    /// Returns a framing violation outside the messages, if any.
    pub(super) fn complaint(&self) -> Option<String> {
        match self {
            Self::Conclave(stream) if stream.without_data() > 0 => {
                Some("a block without data".to_owned())
            }
            Self::Conclave(_) | Self::Etcd(_) => None,
        }
    }
}
