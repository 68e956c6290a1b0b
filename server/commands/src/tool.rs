//! What a command returns: a report, or an error with an exit status.

use std::fmt;
use std::io;
use std::path::Path;

use conclave_client::ErrorKind;
use conclave_security::bucket::{BucketError, BucketErrorKind};

use super::stored_login;

/// Returns the advice for a tool that was started without credentials.
#[expect(clippy::disallowed_methods, reason = "this variable is no flag")]
pub fn how_to_log_in() -> String {
    let advice = "add -secret FILE, or -token FILE -cacert FILE, or run conclave login";
    match std::env::var_os("CONCLAVE_TOKEN").is_some_and(|it| !it.is_empty()) {
        true => format!(
            "{advice}. CONCLAVE_TOKEN is set, but not used: write the token to a file, and name \
             that file in CONCLAVE_TOKEN_FILE"
        ),
        false => advice.to_owned(),
    }
}

/// Exit statuses of failures, as BSD's `sysexits.h` defines them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Status {
    /// The answer is no: a key is absent, or a condition has failed.
    No = 1,
    Usage = 64,
    /// The input is damaged or has the wrong format.
    Data = 65,
    NoInput = 66,
    /// The node is unreachable or refuses the request.
    Unavailable = 69,
    /// The operating system refuses a process, a thread or a signal handler.
    System = 71,
    CannotCreate = 73,
    Disk = 74,
    /// Try again: a directory or a lock is in use, or a write's outcome is unknown.
    Busy = 75,
    Denied = 77,
    /// The machine's clock is clearly wrong.
    Clock = 78,
    /// The lock or lease of a running command was lost.
    Lost = 79,
    /// The reader of standard output has ended, as `head` does. That is no failure.
    ReaderGone = 0,
}

/// A tool's error message and exit status.
#[derive(Debug)]
pub struct ToolError {
    pub status: Status,
    text: String,
}

impl ToolError {
    pub fn new(status: Status, text: impl Into<String>) -> Self {
        let text = text.into();
        Self { status, text }
    }

    #[expect(clippy::needless_pass_by_value, reason = "for `map_err`")]
    pub fn system(error: io::Error) -> Self {
        Self::new(Status::System, error.to_string())
    }

    /// Wraps the error of a write in several parts, of which `done` keys were written before.
    pub(crate) fn after_parts(error: conclave_client::Error, done: u64, progress: &str) -> Self {
        let text = format!("{progress}, and can be run again: {error}");
        match Self::from(error).status {
            // This status says that nothing was changed.
            Status::Unavailable if done > 0 => Self::new(Status::Busy, text),
            status => Self::new(status, text),
        }
    }

    /// Wraps an error from reading `path`.
    pub fn reading(path: &Path, error: &io::Error) -> Self {
        let status = match error.kind() {
            io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => Status::Data,
            io::ErrorKind::NotFound | io::ErrorKind::NotADirectory => Status::NoInput,
            _ => Status::Disk,
        };
        let path = path.display();
        Self::new(status, format!("cannot read `{path}`: {error}"))
    }

    pub fn writing(path: &Path, error: &io::Error) -> Self {
        let error = conclave_base::platform::files::explain(path, error);
        let path = path.display();
        Self::new(Status::Disk, format!("cannot write `{path}`: {error}"))
    }
}

pub fn cannot_make(out: &Path, reason: &str) -> ToolError {
    let text = format!("cannot create `{}`: {reason}", out.display());
    ToolError::new(Status::CannotCreate, text)
}

impl fmt::Display for ToolError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl From<conclave_client::Error> for ToolError {
    fn from(error: conclave_client::Error) -> Self {
        let status = match (error.kind(), error.status()) {
            (ErrorKind::Invalid, _) | (_, Some(400 | 422)) => Status::Usage,
            (ErrorKind::OutcomeUnknown, _) => Status::Busy,
            (ErrorKind::Denied, _) => Status::Denied,
            // `conclave lock` could not tell this from a failure of its command.
            _ if error.code() == Some("format_held_back") => Status::Denied,
            (_, Some(413)) => Status::Data,
            (_, Some(507)) => Status::Disk,
            (ErrorKind::Refused, _) => Status::No,
            _ => Status::Unavailable,
        };
        let lacks_login = matches!(error.code(), Some("tls_required" | "unauthenticated"));
        // Without a code, TLS has failed.
        let is_of_stored_token =
            stored_login::is_in_use() && (lacks_login || error.code().is_none());
        Self::new(
            status,
            match (status, error.request_id()) {
                (Status::Busy, Some(id)) => {
                    format!("the outcome of the request {id} is unknown: {error}")
                }
                (Status::Busy, None) => format!("the outcome is unknown: {error}"),
                (Status::Denied, _) if is_of_stored_token => format!(
                    "{error}; the stored token was used: conclave login renews it, and conclave logout deletes it"
                ),
                (Status::Denied, _) if lacks_login => format!("{error}; {}", how_to_log_in()),
                (Status::Unavailable, _) if error.code().is_none() => {
                    format!("cannot reach the cluster: {error}")
                }
                _ if error.code() == Some("precondition_failed") => {
                    format!("the condition does not hold: {error}")
                }
                _ => error.to_string(),
            },
        )
    }
}

impl From<BucketError> for ToolError {
    fn from(error: BucketError) -> Self {
        let status = match error.kind {
            BucketErrorKind::Settings => Status::Usage,
            BucketErrorKind::Credentials => Status::Denied,
            BucketErrorKind::Missing => Status::NoInput,
            BucketErrorKind::Clock => Status::Clock,
            BucketErrorKind::Unavailable => Status::Unavailable,
        };
        Self::new(status, error.to_string())
    }
}

/// A tool's final output.
#[derive(Debug)]
pub struct Report {
    pub text: String,
    /// Print to standard error, because standard output carries the data.
    pub is_aside: bool,
    /// A check failed.
    pub has_findings: bool,
}

impl Report {
    pub const fn new(text: String) -> Self {
        Self {
            text,
            is_aside: false,
            has_findings: false,
        }
    }
}
