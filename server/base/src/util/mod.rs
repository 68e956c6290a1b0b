//! Small helpers that depend on no other module.

pub mod bulk_sync;
pub mod disk_room;
pub mod encoding;
pub mod floor_file;
pub mod hosts;
pub mod shell;
pub mod text;
pub mod units;
