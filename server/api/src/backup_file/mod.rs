//! The file format of a backup, which both ports send and the scheduled backups store.
//! `contents` encodes a backup, and `padded` gives it the form that etcd's clients accept.

mod contents;
mod padded;

pub use contents::BackupContents;
pub(crate) use padded::PaddedBackup;
pub use padded::{PADDED, PaddedReader};

/// The first bytes of a backup with both key spaces. No snapshot begins with them: they would be a
/// record length far above the limit. The multi-master part follows even if it is empty, so that
/// `restore` looks for no second file.
pub const BOTH_PARTS: &[u8] = b"conclave backup 1\n";

/// The `Accept` header that asks for a backup without its multi-master part. It is no query
/// parameter, because a node of 0.9.0 would refuse that.
pub const SNAPSHOT_ONLY: &str = "application/vnd.conclave.snapshot";
