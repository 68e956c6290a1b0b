//! What every crate of the server needs from its machine.
//!
//! - `runtime`: tasks, timers and random numbers, real or simulated, and `clock`.
//! - `platform`: the calls of the operating system, for Linux, other Unix systems and Windows.
//! - `util`: small helpers, such as the parsers of durations and sizes.
//!
//! It must not know keys, Raft, requests, or any other crate of Conclave.
//!
//! Only `runtime::clock` reads a clock, and only `platform` has calls that need Linux.
//! Only this crate differs in the simulation.
//!
//! Read `runtime/mod.rs` first.

pub mod platform;
pub mod runtime;
pub mod util;
