//! Fault injection: cut links, faked clocks, stalled disks and power cuts.
//!
//! Kills and pauses are methods of [`TestNode`](crate::TestNode). [`plan`] draws random faults, and
//! a [`campaign`](crate::campaign) injects them.

pub mod bridge;
pub mod clocks;
pub mod far_host;
pub mod filler;
pub mod go_on;
pub(crate) mod link_faults;
pub mod links;
pub mod loop_disk;
pub mod native;
pub mod plan;
pub mod power;
pub mod private_network;
pub mod stalled_disk;
