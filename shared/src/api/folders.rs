//! The bodies of `GET /api/diff`, `POST /api/rollback` and `GET /api/usage`.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::keys::Envelope;

/// How a key differs, in its bytes or its content type.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum Difference {
    Added,
    Changed,
    Removed,
}

/// A point in the history.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(
    untagged,
    expecting = "expected a revision, a time such as \"2026-01-31T12:00:00Z\", or an age such as \"10m\""
)]
pub enum RevisionOrTime {
    Revision(u64),
    /// A time (RFC 3339), an age such as `10m`, or the digits of a revision.
    Text(String),
}

impl From<u64> for RevisionOrTime {
    fn from(revision: u64) -> Self {
        Self::Revision(revision)
    }
}

impl From<&str> for RevisionOrTime {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

impl fmt::Display for RevisionOrTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Revision(revision) => revision.fmt(f),
            Self::Text(text) => text.fmt(f),
        }
    }
}

/// `GET /api/diff`: one page of the keys that differ between two revisions, in byte order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct DiffPage {
    pub from: u64,
    pub to: u64,
    pub keys: Vec<KeyDiff>,
    /// The `cursor` of the following page; null at the end. An empty page can have a following page.
    pub next: Option<String>,
}

/// One key at two revisions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct KeyDiff {
    pub key: String,
    /// The key in standard base64, when it is not UTF-8. `key` is then only for display.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_base64: Option<String>,
    pub change: Difference,
    /// One of the records has a TTL or a lease.
    pub skipped: bool,
    /// The record at `from`; null if the key was added.
    pub before: Option<Envelope>,
    /// The record at `to`; null if the key was removed.
    pub after: Option<Envelope>,
}

/// `POST /api/rollback`: either `prefix` and `to`, or `revision`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct RollbackRequest {
    /// The keys that start with this text become what they were at `to`.
    pub prefix: Option<String>,
    pub to: Option<RevisionOrTime>,
    /// Confirms an empty or absent `prefix`, which means all keys.
    pub all: bool,
    /// Allows a rollback to a point at which the prefix had no keys, which deletes all of them.
    pub allow_empty: bool,
    /// The revision to take back as a whole.
    pub revision: Option<u64>,
    /// The `seen` of a dry run or of the first part. The rollback fails if its plan has changed since.
    pub seen: Option<u64>,
    /// Write only as much as one transaction holds. Repeat with a new request id while `more` is true.
    pub parts: bool,
    /// The `next` of the previous part. It saves comparing the finished keys again.
    pub cursor: Option<String>,
    /// Locks that must be held, in addition to the one in `Conclave-Lock`, and in that header's form.
    pub locks: Vec<String>,
}

/// The size of a plan.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct PlanSummary {
    pub added: u64,
    pub changed: u64,
    pub removed: u64,
    /// Number of keys that differ but are left alone. A rollback skips a key that has or had a
    /// lease, or whose earlier TTL has ended. Other plans skip every key with a TTL or a lease.
    pub skipped: u64,
    /// The first 1,000 of them.
    pub skipped_keys: Vec<String>,
}

/// What a rollback or one of its parts has done. A dry run counts all parts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct RollbackResult {
    /// The new revision, or the current one if nothing was written.
    pub revision: u64,
    /// The rollback has made a new revision.
    pub written: bool,
    /// The revision that the keys went back to; null for a retry.
    pub to: Option<u64>,
    /// The revision that was compared with it; null for a retry.
    pub seen: Option<u64>,
    #[serde(flatten)]
    pub summary: PlanSummary,
    /// The keys that were written. A dry run lists those of the first part.
    pub keys: Vec<PlannedKey>,
    /// The size of the counted keys and values, and the number of transactions that they need.
    pub bytes: u64,
    pub parts: u64,
    /// With `parts`: another request must follow. The last request writes nothing.
    pub more: bool,
    /// The `cursor` for that request.
    pub next: Option<String>,
    pub dry_run: bool,
    /// The request was a retry. It has no skipped keys, and no keys at all once the history has lost them.
    pub replayed: bool,
}

/// One write of a rollback.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct PlannedKey {
    pub key: String,
    /// The key in standard base64, when it is not UTF-8. `key` is then only for display.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_base64: Option<String>,
    pub change: Difference,
}

/// `GET /api/usage`: the space that a prefix takes. Sizes are those of names and values, in bytes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Usage {
    pub revision: u64,
    pub keys: u64,
    pub bytes: u64,
    /// The number of subfolders, which `folders` may list only in part.
    pub folder_count: u64,
    /// The largest subfolders, largest first.
    pub folders: Vec<FolderUsage>,
    /// The largest keys at any depth, largest first.
    pub largest: Vec<KeyUsage>,
}

/// The space that one subfolder takes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct FolderUsage {
    pub prefix: String,
    pub keys: u64,
    pub bytes: u64,
}

/// The space that one key takes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct KeyUsage {
    pub key: String,
    /// The key in standard base64, when it is not UTF-8. `key` is then only for display.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_base64: Option<String>,
    pub bytes: u64,
}
