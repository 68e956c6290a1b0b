//! Backups that a node makes of both key spaces: at a fixed interval, or for a client.
//! `contents` encodes a backup, and `padded` gives it the form that etcd's clients accept.
//!
//! `schedule` decides when, `source` refuses data that is old or wrong, and `archive` decides which
//! backups count and which are removed. `writers` detects a clone that uses the same names, and
//! `choice` finds the newest backup for a restore. `directory` and `objects` are the two kinds of
//! `destination`.
//!
//! A destination may hang at any call, so only the thread of `worker` touches it, and only the
//! schedule waits for that thread.

mod archive;
mod choice;
mod contents;
mod destination;
mod directory;
mod names;
mod objects;
mod padded;
mod schedule;
mod source;
mod worker;
mod writers;

pub(crate) use choice::{BackupChoice, BackupDoubt, ListedBackup};
pub(crate) use contents::BackupContents;
pub(crate) use directory::check_writable;
pub(crate) use names::{MARK_SUFFIX, ScheduledBackup};
pub(crate) use objects::check_bucket;
pub(crate) use padded::{PADDED, PaddedBackup, PaddedReader};
pub(crate) use schedule::BackupScheduler;
pub(crate) use source::current_multi;

/// The first bytes of a backup with both key spaces. No snapshot begins with them: they would be a
/// record length far above the limit. The multi-master part follows even if it is empty, so that
/// `restore` looks for no second file.
pub(crate) const BOTH_PARTS: &[u8] = b"conclave backup 1\n";

/// The `Accept` header that asks for a backup without its multi-master part. It is no query
/// parameter, because a node of 0.9.0 would refuse that.
pub(crate) const SNAPSHOT_ONLY: &str = "application/vnd.conclave.snapshot";
