//! One request, sent to one node after the other until it is served or the time is over.

use std::fmt::Display;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use http::header::HOST;
use http_body_util::Full;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::address::Address;
use crate::cluster::{LONGEST, header_value};
use crate::{Conclave, Error, ErrorKind, ReadLevel, Response, Result};

/// Time after which a silent node is left. A node ends every read within 2.1 s. The time doubles
/// with each round in which a node was silent, so that slow disks and links succeed too.
const PATIENCE: Duration = Duration::from_millis(2_500);
/// Shortest and longest pause after all addresses have failed.
const PAUSES: (Duration, Duration) = (Duration::from_millis(20), Duration::from_millis(500));

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_');

pub(crate) fn escape(text: &str) -> impl Display {
    utf8_percent_encode(text, ESCAPED)
}

/// A request to any route of the HTTP API.
#[derive(Debug, Clone)]
#[must_use]
pub struct Request {
    pub(crate) cluster: Conclave,
    method: String,
    target: String,
    headers: Vec<(String, String)>,
    body: Bytes,
    /// Sending the request twice has the same effect as sending it once.
    pub(crate) is_repeatable: bool,
    is_download: bool,
    pub(crate) patience: Duration,
    pub(crate) timeout: Duration,
}

/// A failed attempt.
pub(crate) struct FailedAttempt {
    error: Error,
    /// The node may have applied the request.
    is_unsure: bool,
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
            is_download: false,
            patience: PATIENCE,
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
        self.timeout = timeout.min(LONGEST);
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
        let shared = &self.cluster.shared;
        let deadline = Instant::now() + self.timeout;
        let (mut patience, mut pause) = (self.patience, PAUSES.0);
        // Addresses at which another attempt cannot help.
        let mut useless = Vec::new();
        let (mut is_unsure, mut last) = (false, None);
        let error = 'rounds: loop {
            let (began, all) = (Instant::now(), shared.members.lock().in_order());
            for address in &all {
                if useless.contains(address) {
                    continue;
                }
                match last.take() {
                    Some(error) if Instant::now() >= deadline => break 'rounds error,
                    Some(error) => (shared.on_retry)(&error),
                    None => {}
                }
                self.cluster.search_members(address);
                let is_only_attempt = !self.is_repeatable || (shared.is_direct && all.len() == 1);
                let limit = if is_only_attempt {
                    self.timeout
                } else {
                    patience
                };
                let failed = match self.attempt(address, limit, deadline).await {
                    Ok(response) => return Ok(response),
                    Err(failed) => failed,
                };
                is_unsure |= failed.is_unsure;
                let error = failed.error;
                let is_of_request = match error.kind {
                    ErrorKind::Denied => error.code() == Some("forbidden"),
                    kind => kind != ErrorKind::Unavailable,
                };
                if is_of_request || (is_unsure && !self.is_repeatable) {
                    break 'rounds error;
                }
                if shared.is_direct
                    || error.kind == ErrorKind::Denied
                    || error.status() == Some(421)
                {
                    useless.push(address.clone());
                }
                let mut members = shared.members.lock();
                if members.given.iter().all(|given| useless.contains(given)) {
                    break 'rounds error;
                }
                members.leave(address);
                last = Some(error);
            }
            if began.elapsed() >= patience {
                patience = patience.saturating_mul(2).min(LONGEST);
            }
            sleep_until(deadline.min(Instant::now() + pause)).await;
            pause = (pause * 2).min(PAUSES.1);
        };
        Err(self.conclude(error, is_unsure))
    }

    /// Turns the last attempt's error into the error of the whole request.
    fn conclude(&self, error: Error, is_unsure: bool) -> Error {
        match is_unsure && self.method != "GET" && !error.is_decided() {
            true => Error::new(ErrorKind::OutcomeUnknown, error.message),
            false => error,
        }
    }

    /// Sends the request to one address. `limit` is the longest silence.
    pub(crate) async fn attempt(
        &self,
        address: &Address,
        limit: Duration,
        deadline: Instant,
    ) -> std::result::Result<Response, FailedAttempt> {
        let failed = |is_unsure| move |error| FailedAttempt { error, is_unsure };
        let connections = &self.cluster.shared.connections;
        let silent = |_elapsed| {
            connections.forget(address);
            Error::unavailable(format!("{address}: no response in time"))
        };
        let request = self.for_address(address).map_err(failed(false))?;
        let sent_at = Instant::now();
        let connected = timeout_at(deadline.min(sent_at + limit), async {
            match self.is_repeatable {
                true => connections.take(address).await,
                // An idle connection may be dead, which would leave the outcome unknown.
                false => connections.open(address).await,
            }
        });
        let connected = connected.await.map_err(silent).flatten();
        let mut connection = connected.map_err(failed(false))?;
        let sent = connection.send_request(request);
        let response = timeout_at(deadline.min(sent_at + limit), sent).await;
        let response = response.map_err(silent).map_err(failed(true))?;
        let broken = |error| Error::unavailable(format!("{address}: {error}"));
        let (head, body) = response.map_err(broken).map_err(failed(true))?.into_parts();
        connections.keep(address, connection);
        let mut response = Response {
            from: address.clone(),
            sent_at,
            headers: head.headers,
            body: Bytes::new(),
            rest: Some(body),
        };
        if !(self.is_download && head.status.is_success()) {
            let read = response.read_whole(limit, deadline).await;
            read.map_err(failed(true))?;
        }
        if head.status.is_success() {
            return Ok(response);
        }
        let error = Error::of_response(address, head.status, &response.body);
        let is_unsure = match error.status() {
            Some(status) => matches!(status, 500 | 504),
            // A proxy may have passed the request on.
            None => head.status.is_server_error(),
        };
        Err(FailedAttempt { error, is_unsure })
    }

    fn for_address(&self, address: &Address) -> Result<http::Request<Full<Bytes>>> {
        let mut request = http::Request::builder()
            .method(self.method.as_str())
            .uri(format!("{}{}", address.base, self.target))
            .header(HOST, address.to_string());
        for (name, value) in &self.cluster.shared.headers {
            request = request.header(name, value);
        }
        for (name, value) in &self.headers {
            request = request.header(name, header_value(&format!("the header {name}"), value)?);
        }
        let request = request.body(Full::new(self.body.clone()));
        request.map_err(|error| Error::new(ErrorKind::Invalid, error.to_string()))
    }
}
