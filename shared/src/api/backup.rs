//! The state of a node's scheduled backups, as its status reports it.

use serde::{Deserialize, Serialize};

/// The scheduled backups of one node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct BackupStatus {
    /// The node's `-backup-dir` or `-backup-url` setting.
    pub directory: String,
    /// The node's `-backup-every` setting.
    pub every_ms: u64,
    /// Name of the last backup in `directory`; null if the node has neither made nor found one.
    pub file: Option<String>,
    /// Age of the last backup, which has every write that was acknowledged earlier; null without
    /// `file`.
    pub age_ms: Option<u64>,
    /// Size of the last backup; null without `file`.
    pub bytes: Option<u64>,
    /// True if the last backup is older than two intervals and one minute. Without a backup: true
    /// if there is an `error`, or the node has run for that long.
    pub overdue: bool,
    /// Why the latest attempt failed or makes no progress; null after a success.
    pub error: Option<String>,
    /// Number of failed attempts since the node started.
    pub failures: u64,
    /// True if the directory is on the same file system as the node's data.
    pub on_data_disk: bool,
}
