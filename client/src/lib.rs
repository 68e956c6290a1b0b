//! A client for a Conclave cluster.
//!
//! - A write is applied once, however many nodes it is sent to.
//! - A read shows the client's own writes, on any node.
//! - A watch continues on another node at its revision, and announces a gap.
//! - A lock is renewed in the background, and its holder's writes are fenced.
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
mod listing;
mod lock;
mod members;
mod read;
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
pub use listing::{Listing, Page};
pub use lock::{Acquire, Queued};
pub use read::{Get, Record};
pub use request::Request;
pub use response::Response;
pub use watch::{Change, ChangeKind, State, Update, Watch};
pub use write::{WriteRequest, Written};
