//! One request, and one attempt to send it. `failover` decides on further attempts.

use std::fmt::Display;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use http::StatusCode;
use http::header::{AUTHORIZATION, HOST};
use http_body_util::Full;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use tokio::time::{Instant, timeout_at};

use crate::address::Address;
use crate::cluster::{MAX_DURATION, header_value};
use crate::failover::Failover;
use crate::token::TokenName;
use crate::{Conclave, Error, ErrorKind, ReadLevel, Response, Result};

/// Time after which the next node gets the request too. A node ends every read within 2.1 s.
const NEXT_NODE_DELAY: Duration = Duration::from_millis(2_500);

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_');

pub(crate) fn escape(text: &str) -> impl Display {
    utf8_percent_encode(text, ESCAPED)
}

/// A request to any route of the HTTP API.
#[derive(Debug, Clone)]
#[must_use]
pub struct Request {
    pub(crate) cluster: Conclave,
    pub(crate) method: String,
    pub(crate) target: String,
    pub(crate) headers: Vec<(String, String)>,
    pub(crate) body: Bytes,
    /// Sending the request twice has the same effect as sending it once.
    pub(crate) is_repeatable: bool,
    /// The name that the request id belongs to. Nothing is sent with a token of another name.
    pub(crate) token_name: Option<TokenName>,
    is_download: bool,
    pub(crate) patience: Duration,
    /// The part of `timeout` for which a node may keep the request waiting, as in a lock's queue.
    pub(crate) poll_time: Duration,
    pub(crate) timeout: Duration,
}

pub(crate) type AttemptResult = std::result::Result<Response, FailedAttempt>;

pub(crate) struct FailedAttempt {
    pub(crate) error: Error,
    /// The node may have applied the request.
    pub(crate) is_unsure: bool,
}

impl Conclave {
    /// Begins a request to a route that has no method of its own, such as `GET /api/cluster`.
    ///
    /// A `GET` is repeated on other nodes. Any other request is repeated only if it was certainly
    /// not applied, and has no fencing token.
    pub fn request(&self, method: &str, path: &str) -> Request {
        Request {
            cluster: self.clone(),
            method: method.to_owned(),
            target: path.to_owned(),
            headers: Vec::new(),
            body: Bytes::new(),
            is_repeatable: method == "GET",
            token_name: None,
            is_download: false,
            patience: NEXT_NODE_DELAY,
            poll_time: Duration::ZERO,
            timeout: self.shared.timeout,
        }
    }
}

impl Request {
    /// Adds a parameter, and escapes its value.
    pub fn query(mut self, name: &str, value: impl Display) -> Self {
        let separator = if self.target.contains('?') { '&' } else { '?' };
        self.target += &format!("{separator}{name}={}", escape(&value.to_string()));
        self
    }

    /// Sets a header.
    pub fn header(mut self, name: &str, value: &str) -> Self {
        self.headers
            .retain(|(other, _)| !other.eq_ignore_ascii_case(name));
        self.headers.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Sets the body.
    pub fn body(mut self, body: impl Into<Bytes>) -> Self {
        self.body = body.into();
        self
    }

    /// Sets the time for this request with all its attempts.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout.min(MAX_DURATION);
        self
    }

    /// Ends the request at the response's headers. [`Response::chunk`] reads the body.
    pub const fn download(mut self) -> Self {
        self.is_download = true;
        self
    }

    /// Adds a read level. A stale read waits for the client's own writes, and for `min_revision`.
    pub(crate) fn at_level(self, level: ReadLevel, min_revision: u64) -> Self {
        let least = match level {
            ReadLevel::Stale => {
                min_revision.max(self.cluster.shared.written.load(Ordering::Relaxed))
            }
            ReadLevel::Default | ReadLevel::Consistent => min_revision,
        };
        match (self.query("level", level), least) {
            (request, 0) => request,
            (request, least) => request.query("min_revision", least),
        }
    }

    /// Sends the request.
    ///
    /// # Errors
    ///
    /// The response has an error status, or no node has served the request in time.
    pub async fn send(&self) -> Result<Response> {
        Failover::new(self).run().await
    }

    pub(crate) fn is_read(&self) -> bool {
        self.method == "GET"
    }

    /// Returns true if the node answers with a plan from its own history.
    pub(crate) fn is_plan(&self) -> bool {
        self.target.starts_with("/api/rollback") || self.target.starts_with("/api/diff")
    }

    /// Returns the time that one address may take, so that all others get their turn.
    pub(crate) fn time_per_address(&self) -> Duration {
        let addresses = self.cluster.shared.members.lock().count();
        // A single address may be a load balancer, which sends a repetition to another node.
        let turns = addresses.max(if self.is_repeatable { 2 } else { 1 });
        self.timeout.saturating_sub(self.poll_time) / turns
    }

    /// Returns the longest wait for each part of the response's body.
    pub(crate) fn body_silence(&self) -> Duration {
        NEXT_NODE_DELAY.min(self.timeout / 2)
    }

    /// Sends the request to one address, and waits for the response's headers.
    pub(crate) async fn attempt(&self, address: &Address, deadline: Instant) -> AttemptResult {
        let shared = &self.cluster.shared;
        let token = shared.authorization.lock().clone();
        let response = self.exchange(address, deadline).await?;
        let is_refused = response.status == StatusCode::UNAUTHORIZED;
        if is_refused && token.is_some_and(|token| shared.renew_token(&token)) {
            return Box::pin(self.exchange(address, deadline)).await;
        }
        Ok(response)
    }

    async fn exchange(&self, address: &Address, deadline: Instant) -> AttemptResult {
        let failed = |is_unsure| move |error| FailedAttempt { error, is_unsure };
        let connections = &self.cluster.shared.connections;
        let silent = |_elapsed| Error::unavailable(format!("{address}: no response in time"));
        let request = self.for_address(address).map_err(failed(false))?;
        let sent_at = crate::uptime();
        // A request that cannot be repeated has one attempt at a time.
        let connect_by = if self.is_repeatable {
            deadline
        } else {
            deadline.min(Instant::now() + self.time_per_address())
        };
        let connected = timeout_at(connect_by, async {
            match self.is_repeatable {
                true => connections.take(address).await,
                // An idle connection may be dead, which would leave the outcome unknown.
                false => connections.open(address).await,
            }
        });
        let connected = connected.await.map_err(silent).flatten();
        let mut connection = connected.map_err(failed(false))?;
        let response = timeout_at(deadline, connection.send_request(request)).await;
        let response = response.map_err(silent).map_err(failed(true))?;
        let broken = |error| Error::unavailable(format!("{address}: {error}"));
        let (head, body) = response.map_err(broken).map_err(failed(true))?.into_parts();
        connections.keep(address, connection);
        // Such an error may be a proxy's, whose node is dead.
        if !head.status.is_server_error() {
            self.cluster.shared.members.lock().note_answer(address);
        }
        Ok(Response {
            from: address.clone(),
            sent_at,
            status: head.status,
            headers: head.headers,
            body: Bytes::new(),
            rest: Some(body),
        })
    }

    /// Reads the body of an attempt's response, and turns an error status into a failure.
    pub(crate) async fn finish(&self, attempt: AttemptResult, deadline: Instant) -> AttemptResult {
        let mut response = attempt?;
        let status = response.status;
        if !(self.is_download && status.is_success()) {
            let read = response.read_whole(self.body_silence(), deadline).await;
            read.map_err(|error| FailedAttempt {
                error,
                is_unsure: true,
            })?;
        }
        if status.is_success() {
            return Ok(response);
        }
        let error = Error::of_response(&response.from, status, &response.body);
        let is_unsure = match error.status() {
            Some(status) => matches!(status, 500 | 504),
            // A proxy may have passed the request on.
            None => status.is_server_error(),
        };
        Err(FailedAttempt { error, is_unsure })
    }

    fn for_address(&self, address: &Address) -> Result<http::Request<Full<Bytes>>> {
        let mut request = http::Request::builder()
            .method(self.method.as_str())
            .uri(format!("{}{}", address.base, self.target))
            .header(HOST, address.host_header());
        for (name, value) in &self.cluster.shared.headers {
            request = request.header(name, value);
        }
        let token = self.cluster.shared.authorization.lock().clone();
        if let Some(name) = &self.token_name
            && *name != TokenName::of(token.as_ref())
        {
            let text = "the token has got another name, under which the request cannot be repeated";
            return Err(Error::new(ErrorKind::Invalid, text));
        }
        if let Some(token) = token {
            request = request.header(AUTHORIZATION, token);
        }
        for (name, value) in &self.headers {
            request = request.header(name, header_value(&format!("the header {name}"), value)?);
        }
        let request = request.body(Full::new(self.body.clone()));
        request.map_err(|error| Error::new(ErrorKind::Invalid, error.to_string()))
    }
}
