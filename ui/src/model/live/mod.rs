//! Pure logic of the event stream, connection health and write retries.

pub mod diagnosis;
pub mod late_ticks;
pub mod recovery;
pub mod resume;
pub mod status;
pub mod story;
pub mod tracker;
pub mod trouble;
