//! Small helpers that depend on no other module.

pub(crate) mod bulk_sync;
pub mod disk_room;
pub(crate) mod encoding;
#[cfg(not(feature = "simulation"))]
pub(crate) mod floor_file;
#[cfg(not(feature = "simulation"))]
pub(crate) mod hosts;
pub(crate) mod shell;
pub(crate) mod text;
pub mod token_keys;
#[cfg(not(feature = "simulation"))]
pub(crate) mod units;
