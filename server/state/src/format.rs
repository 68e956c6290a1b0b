//! The data formats. A state's format decides the commands that may be in the log.
//!
//! An empty state has [`FIRST_FORMAT`], and `Op::RaiseFormat` raises it for ever. A new cluster's log
//! begins with that command. The older formats remain so that stored logs replay as they first ran.
//!
//! A value that an older format can express keeps that format's bytes and digest. Any other value has
//! a tag that the older format lacks, so the bytes alone choose the decoder.

/// The format of an empty state.
pub const FIRST_FORMAT: u8 = 3;
/// Adds leases, batches, compaction and keys with a leading slash.
pub const LEASE_FORMAT: u8 = 4;
/// Adds binary and long keys, longer transactions, and larger deletes in batches.
pub const BINARY_FORMAT: u8 = 5;
/// Adds locks with several holders, sessions and tokens that never repeat, request ids that belong
/// to a token, authors, counters, quotas, and the erasing of history.
pub const SHARING_FORMAT: u8 = 6;
/// The only format in which a cluster runs, and the highest that this version reads.
pub const CLUSTER_FORMAT: u8 = SHARING_FORMAT;
