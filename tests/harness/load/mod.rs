//! Client workloads and their checks, one module per workload.
//!
//! The workload for the linearizability checker is in [`campaign`](crate::campaign).

pub mod crowd;
pub mod feed;
pub mod fleet;
pub mod fleet_resume;
pub mod increments;
pub mod latency;
pub mod lock_contenders;
pub mod marks;
pub mod multi_values;
pub mod observers;
pub mod repeats;
pub mod stalled;
pub mod ttl_keys;
pub mod watched_writes;
pub mod writers;

pub use writers::Writers;
