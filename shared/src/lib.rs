//! The wire contract: what a browser or a client library must understand.
//!
//! Everything here is serde types, limits and their parsing; no async, no HTTP library, no
//! consensus library, and it builds for wasm. Compatibility: fields may be added, never renamed or
//! given another meaning; readers ignore fields they do not know.

pub mod api;
pub mod limits;
pub mod read_level;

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
