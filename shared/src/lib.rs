//! The types and limits of the HTTP API, shared by the server and its clients.
//!
//! This crate must build for wasm, so it uses no async runtime, HTTP library or consensus library.
//! For compatibility, fields may be added, but never renamed or given another meaning. Readers
//! ignore unknown fields.

pub mod address;
pub mod api;
pub mod etag;
pub mod limits;
pub mod majority;
pub mod memory_limit;
pub mod plan;
pub mod read_level;
pub mod secrets;
pub mod sse;
#[cfg(feature = "syntax")]
pub mod syntax;
#[cfg(feature = "text")]
pub mod text;
pub mod verdict;

pub use api::cluster::{ClusterStatus, MemberAddress, MemberStatus, NodeStatus, Role};
pub use api::error::{Applied, ErrorCode, ErrorScope, Problem};
pub use api::keys::{Envelope, KeyHistory, KeyVersion, WriteResult};
pub use api::listing::{Folder, KeyPage};
pub use api::lock::{
    AcquireLock, LockGrant, LockHolder, LockInfo, LockList, LockProblem, LockReleased, LockWaiter,
    RenewLock,
};
pub use api::metrics::{Mark, MarkKind, MetricsSeries, SeriesName};
pub use api::requests::{FirstOutcome, RequestOutcome, RequestStatus};
pub use read_level::ReadLevel;
