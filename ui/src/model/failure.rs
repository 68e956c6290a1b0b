//! Request failures and their user-facing messages.

use conclave_shared::{Applied, ErrorCode, Problem};

/// An invisible character on both sides of the technical part of a message.
const DETAIL_MARK: char = '\u{2063}';
const UNCHANGED: &str = " Nothing was changed.";

/// Joins a sentence and its technical text, which the page shows only on request.
fn with_detail(sentence: &str, detail: &str) -> String {
    format!(
        "{sentence}.{DETAIL_MARK} ({}){DETAIL_MARK}",
        detail.trim_end_matches('.')
    )
}

/// Splits a text into its plain and its technical part, if it has one.
#[must_use]
pub fn split_detail(text: &str) -> Option<(String, String)> {
    let (before, rest) = text.split_once(DETAIL_MARK)?;
    let (detail, after) = rest.rsplit_once(DETAIL_MARK)?;
    Some(([before, after].concat(), detail.to_owned()))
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

    /// Returns true for the refusal that a node gives to a parameter that its version lacks.
    #[must_use]
    pub fn is_of_older_node(&self) -> bool {
        matches!(self, Self::Refused { status: 400, body, .. } if body.contains("is not supported by this route") || body.contains("omit `session` and `token`"))
    }

    /// Returns the HTTP status of an error response; 0 for all other failures.
    #[must_use]
    pub const fn status(&self) -> u16 {
        match self {
            Self::Refused { status, .. } => *status,
            _ => 0,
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
            ..
        } = &mut self
            && problem.applied == Applied::No
            && is_of_any_request(problem.code)
        {
            let reason = problem.detail.trim_end_matches('.').len();
            problem.detail.truncate(reason);
            problem.detail.push('.');
            problem.detail.push_str(UNCHANGED);
        }
        self
    }

    /// Returns the user-facing error message.
    #[must_use]
    pub fn sentence(&self) -> String {
        match self {
            Self::Refused {
                status,
                problem,
                body,
            } => match problem {
                Some(problem) => refusal(problem),
                None => with_detail(
                    &format!("The node returned HTTP {status}"),
                    &first_line(body),
                ),
            },
            Self::NotAllowed(message) => message.clone(),
            Self::Unreachable(why) => with_detail("The node is unreachable", why),
            Self::TimedOut(ms) => format!("No response within {} s.", f64::from(*ms) / 1_000.0),
            Self::Malformed(why) => format!("Invalid response from the node: {why}"),
            Self::Withdrawn => {
                "No response, so the write was cancelled: nothing was changed.".to_owned()
            }
            Self::Unknown(id) => format!(
                "Outcome unknown: the response was lost, and the write may or may not have \
                 been applied. Request ID: {id}."
            ),
        }
    }
}

impl std::fmt::Display for ApiError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.sentence())
    }
}

impl std::error::Error for ApiError {}

/// Formats an error response: its meaning for the user, the node's reason, and what to do.
fn refusal(problem: &Problem) -> String {
    let reason = &problem.detail;
    let Some(meaning) = meaning(problem.code) else {
        return reason.clone();
    };
    // These reasons tell the user what to change.
    let mut message = if matches!(problem.code.status(), 401 | 403 | 412 | 413) {
        format!("{meaning}: {}.", reason.trim_end_matches('.'))
    } else if let Some(reason) = reason.strip_suffix(UNCHANGED) {
        with_detail(meaning, reason) + UNCHANGED
    } else {
        with_detail(meaning, reason)
    };
    if let Some(ms) = problem.retry_after_ms {
        let seconds = ms.div_ceil(1_000).max(1);
        message.push_str(&format!(" Try again in {seconds} s."));
    }
    if problem.applied == Applied::Unknown
        && let Some(id) = &problem.request_id
    {
        message.push_str(&format!(" Request ID: {id}."));
    }
    message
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
        }
    }

    #[test]
    fn each_kind_of_refusal_says_what_it_means_f_13() {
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
            } = refused(code)
            else {
                unreachable!()
            };
            change(problem.as_mut().unwrap());
            let failure = ApiError::Refused {
                status,
                problem,
                body,
            };
            failure.sentence()
        };
        let late = with(ErrorCode::NoLeader, |problem| {
            problem.retry_after_ms = Some(1_200);
        });
        assert!(
            split_detail(&late).unwrap().0 == "No leader right now. Try again in 2 s.",
            "{late}"
        );
        let unknown = with(ErrorCode::OutcomeUnknown, |problem| {
            problem.request_id = Some("a-1".to_owned());
        });
        assert!(unknown.ends_with("Request ID: a-1."), "{unknown}");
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
            let write = refused(code).of_write().sentence();
            assert!(
                split_detail(&write)
                    .unwrap()
                    .0
                    .ends_with(". Nothing was changed."),
                "{write}"
            );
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
        };
        assert_eq!(
            split_detail(&failure.sentence()).unwrap(),
            (
                "The node returned HTTP 502.".into(),
                " (<html>Bad gateway)".into()
            )
        );
    }
}
