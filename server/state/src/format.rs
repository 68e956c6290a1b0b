//! The data formats. A state's format decides the commands that may be in the log.
//!
//! An empty state has [`FIRST_FORMAT`], and `Op::RaiseFormat` raises it for ever. A new cluster's log
//! begins with that command. The older formats remain so that stored logs replay as they first ran.

/// The format of an empty state.
pub const FIRST_FORMAT: u8 = 3;
/// Adds leases, batches, compaction and keys with a leading slash.
pub const LEASE_FORMAT: u8 = 4;
/// Adds binary and long keys, longer transactions, and larger deletes in batches.
pub const BINARY_FORMAT: u8 = 5;
/// The format in which every cluster runs.
pub const CLUSTER_FORMAT: u8 = BINARY_FORMAT;
/// The highest format that this version reads and writes.
pub const HIGHEST_FORMAT: u8 = BINARY_FORMAT;
