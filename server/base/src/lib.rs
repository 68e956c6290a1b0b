//! What every crate of the server needs from its machine.
//!
//! - `runtime`: tasks, timers and random numbers, real or simulated, and `clock`.
//! - `platform`: the calls of the operating system, for Linux, other Unix systems and Windows.
//! - `util`: small helpers, such as the parsers of durations and sizes.
//!
//! It must not depend on another crate of Conclave. Of openraft it knows only the runtime's traits.
//!
//! Only `runtime::clock` reads a clock, and only `platform` has calls that need Linux.
//! Only this crate has the feature `simulation`; the others ask `runtime::IS_SIMULATED`.
//!
//! Read `runtime/mod.rs` first.

pub mod platform;
pub mod runtime;
pub mod util;
