//! A server-sent events client that exposes every event and can disconnect at any byte.
//!
//! It never reconnects by itself, because tests of resuming must control each connection.
//! [`Subscription`] builds the request and [`EventStream`] reads the response.

mod parser;
mod subscription;

use std::collections::VecDeque;
use std::time::Duration;

use anyhow::{Context, Result};
use tokio::time::{Instant, timeout};

use crate::http::body::{BodyItem, StreamResponse, StreamedBody};
use crate::http::{Request, Response, SendFailure};
pub use parser::{Event, EventParser};
pub use subscription::Subscription;

/// The response to a stream request.
#[derive(Debug)]
pub enum SseResponse {
    Stream(Box<EventStream>),
    /// A response that is not a stream.
    Refused(Response),
}

/// The result of one read from a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SseItem {
    Event(Event),
    /// Nothing arrived before the timeout.
    Silence,
    /// The stream ended, for this reason.
    End(String),
}

/// One open stream.
#[derive(Debug)]
pub struct EventStream {
    address: String,
    body: StreamedBody,
    parser: EventParser,
    /// Parsed but not yet returned.
    events: VecDeque<Event>,
    last_id: String,
    last_bytes: Instant,
}

impl EventStream {
    /// Requests a stream from `host:port`.
    ///
    /// # Errors
    ///
    /// No valid HTTP response arrives within ten seconds.
    pub async fn open(address: &str, request: &Request) -> Result<SseResponse, SendFailure> {
        let body = match StreamedBody::open(address, request, "text/event-stream").await? {
            StreamResponse::Body(body) => *body,
            StreamResponse::Refused(response) => return Ok(SseResponse::Refused(response)),
        };
        Ok(SseResponse::Stream(Box::new(Self {
            address: address.to_owned(),
            body,
            parser: EventParser::default(),
            events: VecDeque::new(),
            last_id: String::new(),
            last_bytes: Instant::now(),
        })))
    }

    /// Opens a stream and panics on failure.
    ///
    /// # Panics
    ///
    /// The stream does not open.
    pub async fn expect_open(address: &str, request: &Request) -> Self {
        match Self::open(address, request).await {
            Ok(SseResponse::Stream(stream)) => *stream,
            Ok(SseResponse::Refused(response)) => panic!("{request} at {address}: {response:?}"),
            Err(failure) => panic!("{request} at {address}: {failure}"),
        }
    }

    /// Returns the time since anything was read, including a comment.
    #[must_use]
    pub fn idle_for(&self) -> Duration {
        self.last_bytes.elapsed()
    }

    /// Returns status and headers.
    #[must_use]
    pub const fn head(&self) -> &Response {
        self.body.head()
    }

    /// Returns the server's `host:port`.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Returns the resume point after the events returned so far; empty if there is none.
    #[must_use]
    pub fn last_id(&self) -> &str {
        &self.last_id
    }

    /// Returns the number of event blocks without a `data` field, which Conclave must never send.
    #[must_use]
    pub const fn without_data(&self) -> usize {
        self.parser.without_data()
    }

    /// Disconnects after `bytes` more bytes, even in the middle of a message.
    pub const fn cut_after(&mut self, bytes: usize) {
        self.body.cut_after(bytes);
    }

    /// Returns whether the stream broke off in the middle of an event.
    #[must_use]
    pub const fn is_inside(&self) -> bool {
        self.parser.is_inside()
    }

    /// Waits for the next event. Cancel safe.
    pub async fn next(&mut self, bound: Duration) -> SseItem {
        let deadline = Instant::now() + bound;
        loop {
            if let Some(event) = self.events.pop_front() {
                if let Some(id) = &event.id {
                    self.last_id.clone_from(id);
                }
                return SseItem::Event(event);
            }
            match self.body.next(deadline).await {
                BodyItem::Bytes(bytes) => {
                    self.last_bytes = Instant::now();
                    self.events.extend(self.parser.push(&bytes));
                }
                BodyItem::Silence => return SseItem::Silence,
                BodyItem::End(end) => return SseItem::End(end),
            }
        }
    }

    /// Waits for an event called `name` and returns it, skipping all other events.
    ///
    /// # Panics
    ///
    /// No such event arrives within `bound`. The message lists the events received.
    pub async fn expect(&mut self, name: &str, bound: Duration) -> Event {
        let deadline = Instant::now() + bound;
        let mut seen = Vec::new();
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            match self.next(left).await {
                SseItem::Event(event) if event.name == name => return event,
                SseItem::Event(event) => seen.push(event),
                other => panic!(
                    "no `{name}` from {} within {bound:?}: {other:?}; earlier events: {seen:#?}",
                    self.address
                ),
            }
        }
    }

    /// Returns all events up to and including the first that meets the condition.
    ///
    /// # Panics
    ///
    /// No such event arrives within `bound`. The message lists the events received.
    pub async fn expect_until(
        &mut self,
        what: &str,
        bound: Duration,
        mut is_last: impl FnMut(&Event) -> bool,
    ) -> Vec<Event> {
        let deadline = Instant::now() + bound;
        let mut seen = Vec::new();
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            match self.next(left).await {
                SseItem::Event(event) => {
                    let last = is_last(&event);
                    seen.push(event);
                    if last {
                        return seen;
                    }
                }
                other => panic!(
                    "{what}: not from {} within {bound:?}: {other:?}; earlier events: {seen:#?}",
                    self.address
                ),
            }
        }
    }

    /// Waits for the stream to end. Returns the remaining events and the reason it ended.
    ///
    /// # Errors
    ///
    /// The stream does not end within `bound`.
    pub async fn ended_within(&mut self, bound: Duration) -> Result<(Vec<Event>, String)> {
        let mut seen = Vec::new();
        let end = async {
            loop {
                match self.next(bound).await {
                    SseItem::Event(event) => seen.push(event),
                    SseItem::End(end) => return end,
                    SseItem::Silence => {}
                }
            }
        };
        let end = timeout(bound, end).await;
        let end = end.with_context(|| format!("the stream is still open after {bound:?}"))?;
        Ok((seen, end))
    }
}

impl Event {
    /// Returns the data as JSON.
    ///
    /// # Panics
    ///
    /// The data is not valid JSON.
    #[must_use]
    pub fn json(&self) -> serde_json::Value {
        serde_json::from_str(&self.data)
            .unwrap_or_else(|error| panic!("data is not JSON ({error}): {self:?}"))
    }
}

#[cfg(test)]
mod tests;
