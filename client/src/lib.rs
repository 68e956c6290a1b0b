//! A client for a Conclave cluster.
//!
#![doc = include_str!("../README.md")]
#![warn(missing_debug_implementations, missing_docs)]

mod address;
mod binary_key;
mod clock;
mod cluster;
mod connection;
mod counter;
mod erasure;
mod error;
mod failover;
mod folders;
mod held;
mod held_lease;
mod key_stream;
mod lease;
mod listing;
mod lock;
mod members;
mod nested_locks;
mod outage;
mod quotas;
mod race;
mod read;
mod renewals;
mod request;
mod response;
mod tls;
mod token;
mod watch;
mod write;

pub use clock::uptime;
pub use cluster::{Builder, Conclave};
pub use conclave_shared::ReadLevel;
pub use conclave_shared::api::folders::{
    Difference, FolderUsage, KeyUsage, PlanSummary, PlannedKey, RevisionOrTime, RollbackResult,
    Usage,
};
pub use conclave_shared::api::quotas::QuotaInfo;
pub use counter::{Increment, Incremented};
pub use error::{Error, ErrorCause, ErrorKind, Result};
pub use folders::{Diff, DifferingKey, DifferingKeys, Rollback};
pub use futures::StreamExt;
pub use held::Held;
pub use held_lease::HeldLease;
pub use lease::{Grant, Lease, LeaseListing};
pub use listing::{Listing, Page};
pub use lock::{Acquire, Queued};
pub use outage::Availability;
pub use read::{Get, Record};
pub use request::Request;
pub use response::Response;
pub use watch::{Change, ChangeKind, State, Update, Watch};
pub use write::{WriteRequest, Written};
