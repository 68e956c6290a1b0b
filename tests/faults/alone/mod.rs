//! Tests with tight time limits. They run last, one at a time.

mod clock_jumps;
mod failed_sync;
mod forgotten_connections;
pub(crate) mod gaps;
mod large_folders;
mod python_speed;
mod read_ages;
mod removed_leader;
mod round_trips;
mod silent_node;
mod stopped_leader;
pub(crate) mod unreachable_leader;
