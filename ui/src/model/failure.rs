//! Request failures and their user-facing messages.

use conclave_shared::{Applied, ErrorCode, Problem};

/// A text for the user. It may have a technical part, which the page shows only on request.
/// `Display` writes the whole text.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct UserMessage {
    start: String,
    detail: Option<String>,
    /// What follows the detail; empty without one.
    end: String,
}

impl UserMessage {
    fn with_detail(sentence: &str, detail: &str) -> Self {
        Self {
            start: format!("{sentence}."),
            detail: Some(format!(" ({})", detail.trim_end_matches('.'))),
            end: String::new(),
        }
    }

    #[must_use]
    pub fn prefixed(mut self, text: &str) -> Self {
        self.start.insert_str(0, text);
        self
    }

    #[must_use]
    pub fn suffixed(mut self, text: &str) -> Self {
        if self.detail.is_some() {
            self.end.push_str(text);
        } else {
            self.start.push_str(text);
        }
        self
    }

    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.start.is_empty()
    }

    /// Returns the plain text, and the technical part.
    #[must_use]
    pub fn into_parts(self) -> (String, Option<String>) {
        (self.start + &self.end, self.detail)
    }
}

impl From<String> for UserMessage {
    fn from(start: String) -> Self {
        Self {
            start,
            ..Self::default()
        }
    }
}

impl From<&str> for UserMessage {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl std::fmt::Display for UserMessage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let detail = self.detail.as_deref().unwrap_or_default();
        write!(f, "{}{detail}{}", self.start, self.end)
    }
}

/// Why a request failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ApiError {
    /// The node answered, with an error.
    Refused {
        status: u16,
        /// The parsed error body; `None` if the body is not a problem document.
        problem: Option<Box<Problem>>,
        /// The response body.
        body: String,
        /// Set by [`Self::of_write`].
        changed_nothing: bool,
    },
    /// No answer: the node is down, cut off from this browser, or the connection broke.
    Unreachable(String),
    /// No response within this many milliseconds.
    TimedOut(u32),
    /// A successful response that could not be parsed.
    Malformed(String),
    /// The write got no response and was then cancelled. It was not applied and never will be.
    Withdrawn,
    /// The outcome of the write with this request id is unknown.
    Unknown(String),
    /// The request was not sent, because the tab has no token that allows it. Holds the message.
    NotAllowed(String),
}

impl ApiError {
    /// Returns the stable code of the node's refusal.
    #[must_use]
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Refused { problem, .. } => problem.as_ref().map(|problem| problem.code),
            _ => None,
        }
    }

    /// Returns the HTTP status of an error response; 0 for all other failures.
    #[must_use]
    pub const fn status(&self) -> u16 {
        match self {
            Self::Refused { status, .. } => *status,
            _ => 0,
        }
    }

    /// Returns whether a read may succeed if it is repeated. An error without a problem document
    /// is a proxy's, and only its demand for a password is final.
    #[must_use]
    pub const fn is_temporary(&self) -> bool {
        match self {
            Self::Refused {
                status, problem, ..
            } => matches!(status, 408 | 429 | 500..) || (problem.is_none() && *status != 401),
            Self::Unreachable(_) | Self::TimedOut(_) | Self::Malformed(_) => true,
            Self::Withdrawn | Self::Unknown(_) | Self::NotAllowed(_) => false,
        }
    }

    /// Returns whether a write may have taken effect although it failed.
    #[must_use]
    pub fn may_be_applied(&self) -> bool {
        match self {
            Self::Refused {
                problem, status, ..
            } => match problem {
                Some(problem) => problem.applied != Applied::No,
                None => *status >= 500,
            },
            Self::Unreachable(_) | Self::TimedOut(_) | Self::Malformed(_) | Self::Unknown(_) => {
                true
            }
            Self::Withdrawn | Self::NotAllowed(_) => false,
        }
    }

    /// Returns whether a write's outcome could not be determined.
    #[must_use]
    pub const fn is_unknown(&self) -> bool {
        matches!(self, Self::Unknown(_))
    }

    /// Adds "Nothing was changed." to a refused write. The node leaves that sentence out of errors
    /// that apply to both reads and writes.
    #[must_use]
    pub fn of_write(mut self) -> Self {
        if let Self::Refused {
            problem: Some(problem),
            changed_nothing,
            ..
        } = &mut self
            && problem.applied == Applied::No
            && is_of_any_request(problem.code)
        {
            *changed_nothing = true;
        }
        self
    }

    /// Returns the user-facing error message.
    #[must_use]
    pub fn message(&self) -> UserMessage {
        match self {
            Self::Refused {
                problem: Some(problem),
                changed_nothing,
                ..
            } => {
                let outcome = if *changed_nothing {
                    " Nothing was changed."
                } else {
                    ""
                };
                refusal(problem, outcome)
            }
            Self::Refused { status, body, .. } => UserMessage::with_detail(
                &format!("The node returned HTTP {status}"),
                &first_line(body),
            ),
            Self::NotAllowed(message) => message.as_str().into(),
            Self::Unreachable(why) => UserMessage::with_detail("The node is unreachable", why),
            Self::TimedOut(ms) => {
                format!("No response within {} s.", f64::from(*ms) / 1_000.0).into()
            }
            Self::Malformed(why) => format!("Invalid response from the node: {why}").into(),
            Self::Withdrawn => {
                "No response, so the write was cancelled: nothing was changed.".into()
            }
            Self::Unknown(id) => format!(
                "Outcome unknown: the response was lost, and the write may or may not have \
                 been applied. Request ID: {id}."
            )
            .into(),
        }
    }

    /// Returns the whole message, for places that have no button for its technical part.
    #[must_use]
    pub fn sentence(&self) -> String {
        self.message().to_string()
    }
}

impl std::fmt::Display for ApiError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.sentence())
    }
}

impl std::error::Error for ApiError {}

/// Formats an error response: its meaning for the user, the node's reason, and what to do.
fn refusal(problem: &Problem, outcome: &str) -> UserMessage {
    let reason = with_quotes(&problem.detail);
    let Some(meaning) = meaning(problem.code) else {
        return reason.into();
    };
    // These reasons tell the user what to change.
    let is_advice = matches!(problem.code.status(), 401 | 403 | 412 | 413)
        || matches!(problem.code, ErrorCode::QuotaExceeded);
    let mut message = if is_advice {
        format!("{meaning}: {}.", reason.trim_end_matches('.')).into()
    } else {
        UserMessage::with_detail(meaning, &reason).suffixed(outcome)
    };
    if let Some(ms) = problem.retry_after_ms {
        let seconds = ms.div_ceil(1_000).max(1);
        message = message.suffixed(&format!(" Try again in {seconds} s."));
    }
    if problem.applied == Applied::Unknown
        && let Some(id) = &problem.request_id
    {
        message = message.suffixed(&format!(" Request ID: {id}."));
    }
    message
}

/// The node puts names between backticks, for a terminal. A text with an odd one stays as it is.
fn with_quotes(text: &str) -> String {
    if !text.matches('`').count().is_multiple_of(2) {
        return text.to_owned();
    }
    let mut quotes = ['“', '”'].into_iter().cycle();
    let shown = |letter| {
        if letter == '`' {
            quotes.next()
        } else {
            Some(letter)
        }
    };
    text.chars().filter_map(shown).collect()
}

/// Returns whether the code is a general refusal, not specific to the request.
const fn is_of_any_request(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::Overloaded
            | ErrorCode::NoLeader
            | ErrorCode::NotCaughtUp
            | ErrorCode::Starting
            | ErrorCode::Draining
            | ErrorCode::DiskFull
            | ErrorCode::MemoryFull
    )
}

/// Explains an error code; `None` if the node's own message is sufficient.
const fn meaning(code: ErrorCode) -> Option<&'static str> {
    Some(match code {
        ErrorCode::Unauthenticated => "Token refused",
        ErrorCode::Forbidden => "Not allowed",
        ErrorCode::TlsRequired => "HTTPS is required",
        ErrorCode::CrossSite => "Cross-site writes are refused",
        ErrorCode::ReadOnly => "This node is read-only (write to another node)",
        ErrorCode::PreconditionFailed => "Conflict with another write",
        ErrorCode::TokenSuperseded => "The fencing token is outdated",
        ErrorCode::TooLarge => "Too large",
        ErrorCode::Overloaded | ErrorCode::TooManyStreams => "The node is overloaded",
        ErrorCode::NoLeader => "No leader right now",
        ErrorCode::NotCaughtUp | ErrorCode::Starting => "The node is not ready yet",
        ErrorCode::Draining => "The node is stopping",
        ErrorCode::QuotaExceeded => "Quota exceeded",
        ErrorCode::DiskFull => "Disk full",
        ErrorCode::MemoryFull => "Memory limit reached (delete keys, or raise the limit)",
        ErrorCode::OutcomeUnknown | ErrorCode::ChangeUnfinished => "Outcome unknown",
        ErrorCode::Internal => "Internal error on the node",
        _ => return None,
    })
}

/// Returns a short excerpt from the start of arbitrary text.
fn first_line(text: &str) -> String {
    text.lines()
        .next()
        .unwrap_or_default()
        .chars()
        .take(200)
        .collect()
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// A node's refusal with this code.
    pub(crate) fn refused(code: ErrorCode) -> ApiError {
        ApiError::Refused {
            status: code.status(),
            problem: Some(Box::new(Problem::new(
                code,
                "title",
                "what the node said".to_owned(),
            ))),
            body: String::new(),
            changed_nothing: false,
        }
    }

    #[test]
    fn each_kind_of_refusal_says_what_it_means() {
        let mut message: Vec<String> = [
            ErrorCode::CrossSite,
            ErrorCode::KeyNotFound,
            ErrorCode::PreconditionFailed,
            ErrorCode::TooLarge,
            ErrorCode::Overloaded,
            ErrorCode::NoLeader,
            ErrorCode::OutcomeUnknown,
            ErrorCode::Internal,
        ]
        .map(|code| refused(code).sentence())
        .into();
        for text in &message {
            assert!(text.contains("what the node said"), "{text}");
        }
        message.dedup();
        assert_eq!(message.len(), 8);
    }

    #[test]
    fn a_refusal_says_when_to_try_again_and_under_which_id_to_ask() {
        let with = |code, change: fn(&mut Problem)| {
            let ApiError::Refused {
                status,
                mut problem,
                body,
                changed_nothing,
            } = refused(code)
            else {
                unreachable!()
            };
            change(problem.as_mut().unwrap());
            let failure = ApiError::Refused {
                status,
                problem,
                body,
                changed_nothing,
            };
            failure.message()
        };
        let late = with(ErrorCode::NoLeader, |problem| {
            problem.retry_after_ms = Some(1_200);
        });
        assert_eq!(
            late.clone().prefixed("Not saved. ").to_string(),
            "Not saved. No leader right now. (what the node said) Try again in 2 s."
        );
        assert_eq!(
            late.into_parts().0,
            "No leader right now. Try again in 2 s."
        );
        let unknown = with(ErrorCode::OutcomeUnknown, |problem| {
            problem.request_id = Some("a-1".to_owned());
        });
        assert!(
            unknown.to_string().ends_with("Request ID: a-1."),
            "{unknown}"
        );
    }

    #[test]
    fn only_a_write_changed_nothing() {
        let words = "Nothing was changed";
        for code in [
            ErrorCode::NoLeader,
            ErrorCode::Overloaded,
            ErrorCode::DiskFull,
        ] {
            let read = refused(code).sentence();
            assert!(
                !read.contains(words) && !read.contains("nothing was"),
                "{read}"
            );
            let (write, _) = refused(code).of_write().message().into_parts();
            assert!(write.ends_with(". Nothing was changed."), "{write}");
        }
        for code in [ErrorCode::PreconditionFailed, ErrorCode::OutcomeUnknown] {
            assert_eq!(refused(code).of_write(), refused(code));
        }
    }

    #[test]
    fn what_is_no_problem_document_is_shown_as_it_begins() {
        let failure = ApiError::Refused {
            status: 502,
            problem: None,
            body: "<html>Bad gateway\nfrom a proxy".to_owned(),
            changed_nothing: false,
        };
        assert_eq!(
            failure.message().into_parts(),
            (
                "The node returned HTTP 502.".into(),
                Some(" (<html>Bad gateway)".into())
            )
        );
    }

    #[test]
    fn a_refusal_has_quotes_for_backticks() {
        let said = |detail: &str| {
            let problem = Problem::new(ErrorCode::Forbidden, "title", detail.to_owned());
            refusal(&problem, "").to_string()
        };
        assert_eq!(said("`a` lacks `b`"), "Not allowed: “a” lacks “b”.");
        assert_eq!(said("`a`b` is"), "Not allowed: `a`b` is.");
    }

    #[test]
    fn a_quota_shows_its_reason_at_once() {
        let failure = refused(ErrorCode::QuotaExceeded).of_write();
        let text = "Quota exceeded: what the node said.".to_owned();
        assert_eq!(failure.message().into_parts(), (text, None));
    }
}
