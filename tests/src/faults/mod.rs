//! Fault injection: cut links, faked clocks, stalled disks and power cuts.
//!
//! Kills and pauses are methods of [`TestNode`](crate::TestNode). [`Faults`] injects and records
//! short random faults. A [`campaign`](crate::campaign) schedules its own faults, including kills.

pub mod bridge;
pub mod clocks;
pub mod far_host;
pub mod filler;
pub mod go_on;
pub mod links;
pub mod loop_disk;
pub mod native;
pub mod power;
mod random_faults;
pub mod stalled_disk;

pub use random_faults::{Fault, Faults};
