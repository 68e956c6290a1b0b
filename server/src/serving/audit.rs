//! Writes the log target `audit`: requests that need `admin`, backups, forced lock releases and
//! refused requests.
//!
//! Query strings are never logged, because they can contain the values of keys.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use conclave_shared::ErrorCode;
use http::{HeaderName, HeaderValue, Method, Request, Uri};
use parking_lot::Mutex;

use crate::gateway::Caller;
use crate::runtime::clock;
use crate::serving::Edge;
use crate::util::text::escape_controls;

static FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
/// Minimum time between two log lines for the same token name, address and error code.
const REPEAT_AFTER: Duration = Duration::from_secs(60);
/// Maximum number of different refusals logged within [`REPEAT_AFTER`]. The metric counts all
/// refusals.
const REFUSALS: usize = 1_024;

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

/// Writes a request's audit line when dropped, so that the action is logged even if the client
/// disconnects before the response.
pub(crate) struct AuditEntry {
    edge: Edge,
    method: Method,
    uri: Uri,
    forwarded_for: Option<HeaderValue>,
    status: Option<u16>,
}

impl AuditEntry {
    pub(crate) fn new<B>(edge: Edge, request: &Request<B>) -> Self {
        Self {
            edge,
            method: request.method().clone(),
            uri: request.uri().clone(),
            forwarded_for: request.headers().get(&FORWARDED_FOR).cloned(),
            status: None,
        }
    }

    /// `refusal` is set if the response denies access.
    pub(crate) fn finish(mut self, status: u16, refusal: Option<ErrorCode>) {
        self.status = Some(status);
        if let Some(code) = refusal
            && let Some(caller) = self.edge.caller()
        {
            self.edge.metrics().refused(code);
            let refusal = (token_name(caller).to_owned(), caller.address, code);
            let is_due = self.edge.refusals().is_due(refusal, clock::now());
            *caller.audited.lock() = is_due.then(|| format!("refused as {code}"));
        }
    }
}

impl Drop for AuditEntry {
    fn drop(&mut self) {
        let Some(caller) = self.edge.caller() else {
            return;
        };
        let Some(action) = caller.audited.lock().take() else {
            return;
        };
        let shortened = |text: &str| escape_controls(&format!("{text:.300}"));
        let forwarded_for = self
            .forwarded_for
            .as_ref()
            .and_then(|value| value.to_str().ok())
            .map(shortened);
        let result = self
            .status
            .map_or_else(|| "disconnected".to_owned(), |status| status.to_string());
        tracing::info!(
            target: "audit",
            token = %token_name(caller), from = %caller.address, forwarded_for, %result,
            "audit: {action}: {:.20} {}", self.method.as_str(), shortened(self.uri.path())
        );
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
