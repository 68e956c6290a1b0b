//! What a command returns: a report, or an error with an exit status.

use std::fmt;
use std::io;
use std::path::Path;
use std::time::Duration;

use bytesize::ByteSize;
use conclave_client::ErrorKind;
use conclave_shared::memory_limit::MemoryLimit;

use super::revisions::date;
use super::stored_login;
use crate::multi::state_file::MultiTotals;
use crate::runtime::clock;
use crate::storage::{DirectoryError, StateSummary};

/// Returns the advice for a tool that was started without credentials.
#[expect(clippy::disallowed_methods, reason = "this variable is no flag")]
pub(super) fn how_to_log_in() -> String {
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
pub(super) enum Status {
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
pub(super) struct ToolError {
    pub(super) status: Status,
    text: String,
}

impl ToolError {
    pub(super) fn new(status: Status, text: impl Into<String>) -> Self {
        let text = text.into();
        Self { status, text }
    }

    #[expect(clippy::needless_pass_by_value, reason = "for `map_err`")]
    pub(super) fn system(error: io::Error) -> Self {
        Self::new(Status::System, error.to_string())
    }

    /// Wraps the error of a write in several parts, of which `done` keys were written before.
    pub(super) fn after_parts(error: conclave_client::Error, done: u64, progress: &str) -> Self {
        let text = format!("{progress}, and can be run again: {error}");
        match Self::from(error).status {
            // This status says that nothing was changed.
            Status::Unavailable if done > 0 => Self::new(Status::Busy, text),
            status => Self::new(status, text),
        }
    }

    /// Wraps an error from reading `path`.
    pub(super) fn reading(path: &Path, error: &io::Error) -> Self {
        let status = match error.kind() {
            io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => Status::Data,
            io::ErrorKind::NotFound | io::ErrorKind::NotADirectory => Status::NoInput,
            _ => Status::Disk,
        };
        let path = path.display();
        Self::new(status, format!("cannot read `{path}`: {error}"))
    }

    pub(super) fn writing(path: &Path, error: &io::Error) -> Self {
        let error = crate::platform::files::explain(path, error);
        let path = path.display();
        Self::new(Status::Disk, format!("cannot write `{path}`: {error}"))
    }
}

pub(super) fn cannot_make(out: &Path, reason: &str) -> ToolError {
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

impl From<DirectoryError> for ToolError {
    fn from(error: DirectoryError) -> Self {
        let status = match &error {
            DirectoryError::Io { source, .. } => match source.kind() {
                io::ErrorKind::NotFound | io::ErrorKind::NotADirectory => Status::NoInput,
                _ => Status::Disk,
            },
            DirectoryError::Locked(_) => Status::Busy,
            DirectoryError::Foreign { .. }
            | DirectoryError::Unfinished(_)
            | DirectoryError::IdentityLost(_)
            | DirectoryError::IdentityDamaged { .. }
            | DirectoryError::OtherFormat { .. }
            | DirectoryError::SeekingDamaged { .. }
            | DirectoryError::OtherName { .. }
            | DirectoryError::Removed { .. } => Status::Data,
        };
        let advice = match status {
            Status::Busy => ": stop the node first",
            _ => "",
        };
        Self::new(status, format!("{error}{advice}"))
    }
}

/// A tool's final output.
#[derive(Debug)]
pub(super) struct Report {
    pub(super) text: String,
    /// Print to standard error, because standard output carries the data.
    pub(super) is_aside: bool,
    /// A check failed.
    pub(super) has_findings: bool,
}

impl Report {
    pub(super) const fn new(text: String) -> Self {
        Self {
            text,
            is_aside: false,
            has_findings: false,
        }
    }
}

/// Summarises a state for the report.
pub(super) fn summary(figures: &StateSummary) -> String {
    let StateSummary {
        revision,
        keys,
        locks,
        last,
        members,
        ..
    } = figures;
    if figures.is_of_etcd() {
        return format!("revision {revision} of etcd, keys {keys}");
    }
    let members: Vec<_> = members
        .iter()
        .map(|(id, (member, votes))| {
            let role = if *votes { "" } else { ", learner" };
            format!("`{}` (id {id}{role})", member.name)
        })
        .collect();
    format!(
        "revision {revision}, keys {keys}, locks {locks}, last entry {} of term {}\n  previous members: {}",
        last.index,
        last.term,
        members.join(", ")
    )
}

/// Says how old the data is, and which memory limit it needs.
pub(super) fn say_age_and_memory(figures: &StateSummary, multi: MultiTotals, say: fn(&str)) {
    let ms = figures.last_write_ms;
    let age = Duration::from_secs(clock::wall_ms().saturating_sub(ms) / 1_000);
    let when = format!("{}, {} ago", date(ms), humantime::format_duration(age));
    say(&match ms {
        0 => "last write: none".to_owned(),
        // etcd stores no times.
        _ if figures.is_of_etcd() => format!("last write: before etcd was read at {when}"),
        _ => format!("last write: {when}"),
    });
    let footprint = figures.footprint + multi.footprint;
    say(&format!(
        "the data takes {} in memory: each node needs a memory limit of at least {} MiB",
        ByteSize(footprint),
        MemoryLimit::mib_needed_for(footprint)
    ));
}
