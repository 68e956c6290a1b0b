//! A client for a Conclave cluster.
//!
//! - A write is applied once, however many nodes it is sent to.
//! - A read shows the client's own writes, on any node.
//! - A watch continues on another node at its revision, and announces a gap.
//! - A lock is renewed in the background, and its holder's writes are fenced.
//! - A lease is renewed in the background, and keeps its keys for as long as the program lives.
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use conclave_client::{Conclave, StreamExt as _};
//!
//! # async fn example() -> conclave_client::Result<()> {
//! let cluster = Conclave::new("n0:11000,n1:11000")?;
//! let written = cluster.put("a", "1").ttl(Duration::from_secs(60)).send().await?;
//! let record = cluster.get("a").await?;
//!
//! let mut changes = cluster.watch("jobs/").resume(written.revision);
//! let next = changes.next().await;
//!
//! let held = cluster.lock("nightly").acquire().await?;
//! held.put("report", "done").send().await?;
//! held.release().await?;
//!
//! let lease = cluster.hold_lease(Duration::from_secs(15)).await?;
//! lease.put("services/web/a", "10.0.0.5:8080").send().await?;
//! lease.lost().await;
//! # Ok(())
//! # }
//! ```
//!
//! All calls need a tokio runtime.

mod address;
mod cluster;
mod connection;
mod error;
mod events;
mod failover;
mod held;
mod held_lease;
mod lease;
mod listing;
mod lock;
mod members;
mod read;
mod renewals;
mod request;
mod response;
mod tls;
mod watch;
mod write;

pub use cluster::{Builder, Conclave};
pub use conclave_shared::ReadLevel;
pub use error::{Error, ErrorKind, Result};
pub use futures::StreamExt;
pub use held::Held;
pub use held_lease::HeldLease;
pub use lease::{Grant, Lease, LeaseListing};
pub use listing::{Listing, Page};
pub use lock::{Acquire, Queued};
pub use read::{Get, Record};
pub use request::Request;
pub use response::Response;
pub use watch::{Change, ChangeKind, State, Update, Watch};
pub use write::{WriteRequest, Written};
