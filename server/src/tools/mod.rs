//! Command-line tools: `doctor`, `backup`, `restore`, `recover`, `secret` and `token`.
//!
//! No tool runs a node or modifies its input. Output is written under a temporary name until
//! complete (`work_folder`).

mod backup;
mod backup_source;
mod doctor;
mod new_directory;
mod output;
mod recover;
mod restore;
mod revisions;
mod secret;
mod token;
mod work_folder;

use std::fmt;
use std::io;
use std::path::Path;

use crate::config::{NewNode, Tool};
use crate::raft::Member;
use crate::storage::{DirectoryError, StateSummary};

/// Exit statuses of failures, as BSD's `sysexits.h` defines them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Status {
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
pub struct ToolError {
    pub status: Status,
    text: String,
}

impl ToolError {
    fn new(status: Status, text: impl Into<String>) -> Self {
        let text = text.into();
        Self { status, text }
    }

    /// Wraps an error from reading `path`.
    fn reading(path: &Path, error: &io::Error) -> Self {
        let status = match error.kind() {
            io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => Status::Data,
            io::ErrorKind::NotFound | io::ErrorKind::NotADirectory => Status::NoInput,
            _ => Status::Disk,
        };
        let path = path.display();
        Self::new(status, format!("cannot read `{path}`: {error}"))
    }

    fn writing(path: &Path, error: &io::Error) -> Self {
        let path = path.display();
        Self::new(Status::Disk, format!("cannot write `{path}`: {error}"))
    }
}

fn cannot_make(out: &Path, reason: &str) -> ToolError {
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
pub struct Report {
    pub text: String,
    /// Print to standard error, because standard output carries the data.
    pub is_aside: bool,
    /// A check failed.
    pub has_findings: bool,
}

impl Report {
    const fn new(text: String) -> Self {
        Self {
            text,
            is_aside: false,
            has_findings: false,
        }
    }
}

/// Runs a tool. `say` receives progress messages.
///
/// # Errors
///
/// The tool failed. No partial output is left under the requested name.
pub async fn run(tool: &Tool, say: fn(&str)) -> Result<Report, ToolError> {
    match tool {
        Tool::Doctor { config, json } => {
            let findings = doctor::examine(config).await;
            Ok(findings.report(if *json {
                doctor::OutputFormat::Json
            } else {
                doctor::OutputFormat::Lines
            }))
        }
        Tool::Secret(command) => secret::run(command),
        Tool::Token(command) => token::run(command, say).await,
        Tool::Backup(options) => backup::run(options, say).await,
        Tool::Restore(options) => restore::run(options, say).await,
        Tool::Recover(options) => recover::run(options, say).await,
    }
}

/// Returns the new cluster's member. Each field comes from the flags, else the previous member,
/// else the default.
fn new_member(requested: &NewNode, before: Option<&Member>) -> Member {
    let address =
        |requested: &Option<crate::config::HostPort>, before: Option<&String>, usual: &str| {
            let requested = requested.as_ref().map(ToString::to_string);
            requested
                .or_else(|| before.cloned())
                .unwrap_or_else(|| usual.to_owned())
        };
    let raft = address(
        &requested.raddr,
        before.map(|before| &before.raft),
        "localhost:12000",
    );
    let name = requested.id.clone().or_else(|| Some(before?.name.clone()));
    Member {
        name: name.unwrap_or_else(|| raft.clone()),
        http: address(
            &requested.haddr,
            before.map(|before| &before.http),
            "localhost:11000",
        ),
        raft,
    }
}

/// Summarises a state for the report.
fn summary(figures: &StateSummary) -> String {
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

/// Returns the instructions for starting the new cluster.
fn how_to_start(member: &Member, out: &Path) -> String {
    let Member { name, http, raft } = member;
    format!(
        "start it:   conclave -id {name} -haddr {http} -raddr {raft} {}\n\
         then add nodes with empty directories:   conclave -id NAME … -join {http} DIR",
        out.display()
    )
}
