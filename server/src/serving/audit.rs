//! Writes the log target `audit`: requests that need `admin`, backups, forced lock releases and
//! refusals, also those inside a stream.
//!
//! Query strings are never logged, because they can contain the values of keys.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use conclave_shared::ErrorCode;
use http::{HeaderName, Method, Request};
use parking_lot::Mutex;

use crate::gateway::Caller;
use crate::metrics::ACCESS_REFUSALS;
use crate::runtime::clock;
use crate::serving::Edge;
use crate::util::text::escape_controls;

static FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
/// Minimum time between two log lines for the same token name, address and error code.
const REPEAT_AFTER: Duration = Duration::from_secs(60);
/// Maximum number of different refusals logged within [`REPEAT_AFTER`]. The metric counts all
/// refusals.
const REFUSALS: usize = 1_024;
/// A line shows this much of a path or a header.
const SHOWN_BYTES: usize = 300;

/// When each refusal was last logged.
#[derive(Debug, Default)]
pub(crate) struct RefusalLog(Mutex<HashMap<(String, IpAddr, ErrorCode), Instant>>);

impl RefusalLog {
    fn is_due(&self, refusal: (String, IpAddr, ErrorCode), now: Instant) -> bool {
        let is_recent = |logged: &Instant| now.duration_since(*logged) < REPEAT_AFTER;
        let mut logged = self.0.lock();
        if logged.get(&refusal).is_some_and(is_recent) {
            return false;
        }
        logged.retain(|_, at| is_recent(at));
        logged.len() < REFUSALS && logged.insert(refusal, now).is_none()
    }
}

/// What the audit lines of one request show. It lasts as long as the request's stream, so it has
/// copies: a URI or a header value would keep the connection's receive buffer alive.
#[derive(Debug)]
pub(super) struct AuditedRequest {
    method: Method,
    path: String,
    forwarded_for: Option<String>,
    is_unauthenticated: AtomicBool,
}

impl AuditedRequest {
    pub(super) fn new<B>(request: &Request<B>) -> Self {
        let shortened = |text: &str| text[..text.floor_char_boundary(SHOWN_BYTES)].to_owned();
        let forwarded_for = request.headers().get(&FORWARDED_FOR);
        Self {
            method: request.method().clone(),
            path: shortened(request.uri().path()),
            forwarded_for: forwarded_for.and_then(|it| it.to_str().ok()).map(shortened),
            is_unauthenticated: AtomicBool::new(false),
        }
    }

    /// `status` is `None` if the client has left before the response.
    fn log(&self, caller: &Caller, action: &str, status: Option<u16>) {
        let forwarded_for = self.forwarded_for.as_deref().map(escape_controls);
        let result = status.map_or_else(|| "disconnected".to_owned(), |it| it.to_string());
        tracing::info!(
            target: "audit",
            token = %token_name(caller), from = %caller.address, forwarded_for, %result,
            "audit: {action}: {:.20} {}", self.method.as_str(), escape_controls(&self.path)
        );
    }
}

impl Edge {
    /// Counts and logs a refusal inside a stream, which the response's status cannot show. Ignores
    /// a code that does not deny access.
    pub(crate) fn record_stream_refusal(&self, code: ErrorCode) {
        if ACCESS_REFUSALS.contains(&code) {
            self.record_refusal(code, code.status());
        }
    }

    /// Returns true if the caller's token has expired or was revoked, and records that as a refusal.
    /// The stream must then end.
    pub(crate) fn refuses_stream(&self) -> bool {
        let has_ended = self
            .token()
            .is_some_and(|token| self.check_still_valid(token).is_err());
        if has_ended {
            self.record_stream_refusal(ErrorCode::Unauthenticated);
        }
        has_ended
    }

    fn record_refusal(&self, code: ErrorCode, status: u16) {
        let (Some(caller), Some(request)) = (self.caller(), self.audited_request()) else {
            return;
        };
        // A stream and its connection may both notice that the token has ended.
        if code == ErrorCode::Unauthenticated
            && request.is_unauthenticated.swap(true, Ordering::Relaxed)
        {
            return;
        }
        self.metrics().refused(code);
        let refusal = (token_name(caller).to_owned(), caller.address, code);
        if self.refusals().is_due(refusal, clock::now()) {
            request.log(caller, &format!("refused as {code}"), Some(status));
        }
    }
}

/// Writes a request's audit line when dropped, so that the action is logged even if the client
/// disconnects before the response.
pub(crate) struct AuditEntry {
    edge: Edge,
    status: Option<u16>,
}

impl AuditEntry {
    pub(crate) const fn new(edge: Edge) -> Self {
        Self { edge, status: None }
    }

    /// `refusal` is set if the response denies access.
    pub(crate) fn finish(mut self, status: u16, refusal: Option<ErrorCode>) {
        self.status = Some(status);
        if let Some(code) = refusal
            && let Some(caller) = self.edge.caller()
        {
            *caller.audited.lock() = None;
            self.edge.record_refusal(code, status);
        }
    }
}

impl Drop for AuditEntry {
    fn drop(&mut self) {
        let (Some(caller), Some(request)) = (self.edge.caller(), self.edge.audited_request())
        else {
            return;
        };
        let action = caller.audited.lock().take();
        if let Some(action) = action {
            request.log(caller, &action, self.status);
        }
    }
}

fn token_name(caller: &Caller) -> &str {
    caller
        .token
        .as_ref()
        .map_or("(none)", |token| &token.claims.name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_is_logged_once_a_minute_and_their_number_is_limited() {
        let (log, start) = (RefusalLog::default(), clock::now());
        let refusal = |number: usize| {
            (
                number.to_string(),
                IpAddr::from([10, 0, 0, 1]),
                ErrorCode::Forbidden,
            )
        };
        let due = |now| {
            (0..REFUSALS + 5)
                .filter(|number| log.is_due(refusal(*number), now))
                .count()
        };
        assert_eq!(due(start), REFUSALS);
        assert_eq!(due(start + REPEAT_AFTER / 2), 0);
        assert_eq!(due(start + REPEAT_AFTER), REFUSALS);
    }
}
