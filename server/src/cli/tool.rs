//! What a command returns: a report, or an error with an exit status.

use std::fmt;
use std::io;
use std::path::Path;

use crate::storage::{DirectoryError, StateSummary};

/// Exit statuses of failures, as BSD's `sysexits.h` defines them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Status {
    Usage = 64,
    /// The input is damaged or has the wrong format.
    Data = 65,
    NoInput = 66,
    /// The node is unreachable or refuses the request.
    Unavailable = 69,
    CannotCreate = 73,
    Disk = 74,
    /// The directory is in use by a node.
    Busy = 75,
    /// The machine's clock is clearly wrong.
    Clock = 78,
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
    } = figures;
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
