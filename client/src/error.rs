//! Why a call failed, and whether it has changed anything.

use std::fmt;

use conclave_shared::ErrorCode;
use http::StatusCode;
use serde::Deserialize;

/// The result of a call.
pub type Result<T> = std::result::Result<T, Error>;

/// The class of an [`Error`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorKind {
    /// An address, a certificate or a header is not valid. Nothing was sent.
    Invalid,
    /// No node could serve the request in time. Nothing was changed.
    Unavailable,
    /// The write may have been applied. Repeat it under [`Error::request_id`].
    OutcomeUnknown,
    /// The token or a certificate was not accepted, or the node is read-only.
    Denied,
    /// The cluster refused the request. [`Error::code`] has the reason.
    Refused,
}

/// What is wrong with the server at an address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorCause {
    /// The address is a node's Raft port.
    RaftPort,
    /// The server's certificate is not from the trusted secret.
    OtherSecret,
    /// The error response came from a proxy or another program.
    NotANode,
    /// The connection was refused: no program listens at the address.
    NothingListens,
    /// The system has no route to the address's host.
    HostUnreachable,
}

/// A failed call.
#[derive(Debug, Clone)]
pub struct Error {
    pub(crate) kind: ErrorKind,
    pub(crate) message: String,
    pub(crate) request_id: Option<String>,
    cause: Option<ErrorCause>,
    refusal: Option<Box<Refusal>>,
    plain_status: Option<StatusCode>,
}

/// A node's error response. The code stays text, because newer nodes may have more codes.
#[derive(Debug, Clone, Deserialize)]
struct Refusal {
    status: u16,
    code: String,
    detail: String,
    request_id: Option<String>,
    #[serde(skip)]
    json: String,
}

impl Error {
    pub(crate) fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self {
            kind,
            message: message.into(),
            request_id: None,
            cause: None,
            refusal: None,
            plain_status: None,
        }
    }

    pub(crate) const fn caused_by(mut self, cause: ErrorCause) -> Self {
        self.cause = Some(cause);
        self
    }

    pub(crate) fn unavailable(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Unavailable, message)
    }

    /// Reads an error response of the server `from`, which may be a proxy.
    pub(crate) fn of_response(from: &impl fmt::Display, status: StatusCode, body: &[u8]) -> Self {
        let Ok(mut refusal) = serde_json::from_slice::<Refusal>(body) else {
            let message = if status.is_server_error() {
                format!("{from} returned {status}")
            } else {
                format!("{from} returned {status} and may not be a Conclave node")
            };
            return Self {
                plain_status: Some(status),
                ..Self::unavailable(message).caused_by(ErrorCause::NotANode)
            };
        };
        refusal.json = String::from_utf8_lossy(body).trim_end().to_owned();
        let (kind, message) = match status.as_u16() {
            401 | 403 => (ErrorKind::Denied, format!("{from}: {}", refusal.detail)),
            408 | 421 | 429 | 500 | 503 | 504 => (
                ErrorKind::Unavailable,
                format!("{from}: {}", refusal.detail),
            ),
            _ => (ErrorKind::Refused, refusal.detail.clone()),
        };
        Self {
            cause: (refusal.code == "wrong_port").then_some(ErrorCause::RaftPort),
            refusal: Some(Box::new(refusal)),
            ..Self::new(kind, message)
        }
    }

    /// Returns a refusal in the form in which a node sends it.
    pub(crate) fn refused(status: StatusCode, code: &str, detail: &str) -> Self {
        let json = serde_json::json!({"status": status.as_u16(), "code": code, "detail": detail});
        Self::of_response(&"", status, json.to_string().as_bytes())
    }

    /// Returns true for a refusal by the replicated state, which also has the outcome of every
    /// earlier attempt.
    pub(crate) fn is_decided(&self, request: &crate::Request) -> bool {
        match self.code() {
            // The log gives this refusal, unlike the others with status 507.
            Some("quota_exceeded") => return true,
            // A node gives this refusal before it proposes the request.
            Some("format_held_back") => return false,
            _ => {}
        }

        // A node refuses a plan without the log, and then names no request id.
        let is_from_log = !request.is_plan()
            || self
                .refusal
                .as_ref()
                .is_some_and(|it| it.request_id.is_some());
        is_from_log && matches!(self.status(), Some(404 | 409 | 412 | 413 | 422 | 423))
    }

    /// Returns the class of this error.
    #[must_use]
    pub const fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// Returns true if the same call may succeed later: the cluster is away, or its refusal passes,
    /// as that of a full disk does. After [`ErrorKind::OutcomeUnknown`], a write may then count twice.
    ///
    /// A full quota passes too. But `quota_exceeded` is final for its request id, so a write that was
    /// [named](crate::WriteRequest::id) needs a new one.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        let has_code = |code: &ErrorCode| Some(code.as_str()) == self.code();
        matches!(
            self.kind,
            ErrorKind::Unavailable | ErrorKind::OutcomeUnknown
        ) || has_code(&ErrorCode::QuotaExceeded)
            || ErrorCode::ALL
                .iter()
                .any(|code| code.is_retryable() && has_code(code))
    }

    /// Returns what is wrong with the server, if the client could tell.
    #[must_use]
    pub const fn known_cause(&self) -> Option<ErrorCause> {
        self.cause
    }

    /// Returns the API's error code, such as `precondition_failed`, if a node responded.
    #[must_use]
    pub fn code(&self) -> Option<&str> {
        Some(&self.refusal.as_ref()?.code)
    }

    /// Returns the HTTP status, if a node responded.
    #[must_use]
    pub fn status(&self) -> Option<u16> {
        Some(self.refusal.as_ref()?.status)
    }

    /// Returns the HTTP status of an error response that is not the API's JSON, such as that of a proxy
    /// or of `/readyz`. [`Self::status`] is `None` then.
    #[must_use]
    pub fn plain_status(&self) -> Option<u16> {
        Some(self.plain_status?.as_u16())
    }

    /// Returns the node's error response as JSON.
    #[must_use]
    pub fn json(&self) -> Option<&str> {
        Some(&self.refusal.as_ref()?.json)
    }

    /// Returns the id of a write whose outcome is unknown.
    #[must_use]
    pub fn request_id(&self) -> Option<&str> {
        self.request_id.as_deref()
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Error {}

/// Parses what a node has sent.
pub(crate) fn parse<'a, T: Deserialize<'a>>(json: &'a [u8]) -> Result<T> {
    serde_json::from_slice(json).map_err(|error| {
        Error::unavailable(format!(
            "the response is not from a Conclave node, or from an incompatible version: {error}"
        ))
    })
}
