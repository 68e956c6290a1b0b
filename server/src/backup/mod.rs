//! Backups that a node makes of both key spaces at a fixed interval.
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
mod destination;
mod directory;
mod names;
mod objects;
mod schedule;
mod source;
mod worker;
mod writers;

pub(crate) use choice::{BackupChoice, BackupDoubt, ListedBackup};
pub(crate) use directory::check_writable;
pub(crate) use names::{MARK_SUFFIX, ScheduledBackup};
pub(crate) use objects::check_bucket;
pub(crate) use schedule::BackupScheduler;
pub(crate) use source::current_multi;
