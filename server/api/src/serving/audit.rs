//! Writes the log target `audit`: requests that need `admin`, backups, forced lock releases,
//! log-ins and refusals, also those inside a stream.
//!
//! Of a query string, only the name of a key, prefix or lock is logged: other parameters can contain
//! the values of keys.

use std::collections::HashMap;
use std::hash::Hash;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use conclave_base::runtime::clock;
use conclave_base::util::text::escape_controls;
use conclave_core::metrics::ACCESS_REFUSALS;
use conclave_security::login::{Entitlement, LoginError};
use conclave_shared::ErrorCode;
use conclave_shared::api::login::LoginGrant;
use http::{HeaderName, Method, Request};
use parking_lot::Mutex;
use percent_encoding::percent_decode_str;

use crate::gateway::{Caller, GatewayError};
use crate::serving::Edge;

static FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
/// Minimum time between two log lines for the same refusal.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum number of different callers, and of different writes, whose refusals are logged within
/// [`LOG_INTERVAL`]. The metric counts all refusals.
const MAX_REFUSALS: usize = 1_024;
/// A line shows this much of a path, a key or a header.
const SHOWN_BYTES: usize = 300;
/// The query parameters that say which key, prefix or lock a request is about.
const SUBJECT_PARAMETERS: [&str; 4] = ["key", "key_base64", "prefix", "name"];

/// A token's name, an address, and an error code.
type RefusedCaller = (String, IpAddr, ErrorCode);

/// When each refusal was last logged. Writes have their own limit, so that one caller's many keys
/// cannot hide the first refusal of another caller.
#[derive(Debug, Default)]
pub(crate) struct RefusalLog {
    callers: Mutex<HashMap<RefusedCaller, Instant>>,
    writes: Mutex<HashMap<(RefusedCaller, String), Instant>>,
}

impl RefusalLog {
    fn is_due(&self, caller: RefusedCaller, write: Option<String>, now: Instant) -> bool {
        let write = write.map(|write| (caller.clone(), write));
        let is_new_write = write.is_some_and(|it| note_if_new(&mut self.writes.lock(), it, now));
        let is_new_caller = note_if_new(&mut self.callers.lock(), caller, now);
        is_new_write || is_new_caller
    }
}

/// Returns false if the refusal was logged recently, or if too many others were.
fn note_if_new<R: Eq + Hash>(logged: &mut HashMap<R, Instant>, refusal: R, now: Instant) -> bool {
    let is_recent = |logged: &Instant| now.duration_since(*logged) < LOG_INTERVAL;
    if logged.get(&refusal).is_some_and(is_recent) {
        return false;
    }
    logged.retain(|_, at| is_recent(at));
    logged.len() < MAX_REFUSALS && logged.insert(refusal, now).is_none()
}

/// What the audit lines of one request show. It lasts as long as the request's stream, so it has
/// copies: a URI or a header value would keep the connection's receive buffer alive.
#[derive(Debug)]
pub(super) struct AuditedRequest {
    method: Method,
    path: String,
    /// The query's first of [`SUBJECT_PARAMETERS`], with its value.
    subject: Option<(&'static str, String)>,
    forwarded_for: Option<String>,
    is_unauthenticated: AtomicBool,
}

impl AuditedRequest {
    pub(super) fn new<B>(request: &Request<B>) -> Self {
        let forwarded_for = request.headers().get(&FORWARDED_FOR);
        Self {
            method: request.method().clone(),
            path: shortened(request.uri().path()),
            subject: request.uri().query().and_then(subject_of),
            forwarded_for: forwarded_for.and_then(|it| it.to_str().ok()).map(shortened),
            is_unauthenticated: AtomicBool::new(false),
        }
    }

    /// Returns a text that differs between writes of different keys; `None` for a read.
    fn write_of(&self, key: Option<&str>) -> Option<String> {
        let (method, path, subject) = (self.method.as_str(), &self.path, &self.subject);
        (!self.method.is_safe()).then(|| format!("{method:.20} {path} {subject:?} {key:?}"))
    }

    fn parameter(&self, name: &str) -> Option<&str> {
        let (found, value) = self.subject.as_ref()?;
        (*found == name).then_some(value.as_str())
    }

    /// `status` is `None` if the client has left before the response. `key` is that of a refused write.
    fn log(&self, caller: &Caller, action: &str, status: Option<u16>, key: Option<&str>) {
        let forwarded_for = self.forwarded_for.as_deref().map(escape_controls);
        let result = status.map_or_else(|| "disconnected".to_owned(), |it| it.to_string());
        tracing::info!(
            target: "audit",
            token = %token_name(caller), from = %caller.address, forwarded_for, %result,
            key = key.or_else(|| self.parameter("key")), key_base64 = self.parameter("key_base64"),
            prefix = self.parameter("prefix"), lock = self.parameter("name"),
            "audit: {action}: {:.20} {}", self.method.as_str(), escape_controls(&self.path)
        );
    }
}

fn shortened(text: &str) -> String {
    text[..text.floor_char_boundary(SHOWN_BYTES)].to_owned()
}

/// A refused request may be malformed, so this takes any query.
fn subject_of(query: &str) -> Option<(&'static str, String)> {
    query.split('&').find_map(|pair| {
        let (name, value) = pair.split_once('=')?;
        let name = SUBJECT_PARAMETERS.into_iter().find(|it| *it == name)?;
        let value = value.replace('+', " ");
        let value = shortened(&percent_decode_str(&value).decode_utf8_lossy());
        Some((name, value))
    })
}

impl Edge {
    /// Counts and logs a refusal inside a stream, which the response's status cannot show. Ignores
    /// a code that does not deny access.
    pub(crate) fn record_stream_refusal(&self, code: ErrorCode) {
        if ACCESS_REFUSALS.contains(&code) {
            self.record_refusal(code, code.status());
        }
    }

    /// Returns true if the caller's token has ended or has lost the stream's permission, and records
    /// that as a refusal. The stream must then end.
    pub(crate) fn refuses_stream(&self) -> bool {
        let checked = self.check_running_stream();
        if let Some(code) = checked
            .as_ref()
            .err()
            .and_then(GatewayError::access_refusal)
        {
            self.record_stream_refusal(code);
        }
        checked.is_err()
    }

    /// Logs who has got a token by a log-in, and why.
    pub(crate) fn record_login(&self, entitlement: &Entitlement, grant: &LoginGrant) {
        let (Some(caller), Some(request)) = (self.caller(), self.audited_request()) else {
            return;
        };
        let shown = |text: &str| escape_controls(&shortened(text));
        tracing::info!(
            target: "audit",
            token = %grant.name, issuer = %entitlement.issuer, subject = shown(&entitlement.subject),
            email = entitlement.email.as_deref().map(shown), rules = ?entitlement.rules,
            allow = ?grant.allow, expires = grant.expires, from = %caller.address,
            forwarded_for = request.forwarded_for.as_deref().map(shown),
            "audit: log-in"
        );
    }

    /// Logs why a log-in has failed, once a minute for each address and cause. The line takes the
    /// place of the one that any refusal gets.
    pub(crate) fn record_failed_login(&self, error: &LoginError) {
        let (Some(caller), Some(request)) = (self.caller(), self.audited_request()) else {
            return;
        };
        let (code, cause) = (error.code(), error.to_string());
        let refused = (token_name(caller).to_owned(), caller.address, code);
        let action = format!("refused as {code} ({cause})");
        if self.refusals().is_due(refused, Some(cause), clock::now()) {
            request.log(caller, &action, Some(code.status()), None);
        }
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
        let key = caller.refused_key.lock().take().as_deref().map(shortened);
        let key = key.as_deref();
        // Anybody can send requests without a token, so those get no line for each key.
        let write = request.write_of(key).filter(|_| caller.token.is_some());
        let refused = (token_name(caller).to_owned(), caller.address, code);
        if self.refusals().is_due(refused, write, clock::now()) {
            request.log(caller, &format!("refused as {code}"), Some(status), key);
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
            request.log(caller, &action, self.status, None);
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
            (0..MAX_REFUSALS + 5)
                .filter(|number| log.is_due(refusal(*number), None, now))
                .count()
        };
        assert_eq!(due(start), MAX_REFUSALS);
        assert_eq!(due(start + LOG_INTERVAL / 2), 0);
        assert_eq!(due(start + LOG_INTERVAL), MAX_REFUSALS);
    }

    #[test]
    fn each_refused_write_is_logged_and_a_flood_of_them_hides_no_other_caller() {
        let (log, now) = (RefusalLog::default(), clock::now());
        let is_due = |name: &str, key: usize| {
            let address = IpAddr::from([10, 0, 0, 1]);
            let caller = (name.to_owned(), address, ErrorCode::Forbidden);
            log.is_due(caller, Some(key.to_string()), now)
        };
        assert!(is_due("job", 0));
        assert!(!is_due("job", 0));
        let due = (1..MAX_REFUSALS + 5).filter(|key| is_due("job", *key));
        assert_eq!(due.count(), MAX_REFUSALS - 1);
        assert!(is_due("other", 0));
    }

    #[test]
    fn only_a_name_is_taken_from_a_query() {
        let subject = subject_of("value=secret&key=a%2Fb+c%&if_value=secret");
        assert_eq!(subject, Some(("key", "a/b c%".to_owned())));
        assert_eq!(subject_of("value=secret&monkey=a&key"), None);
    }
}
