//! A job: the command of `conclave lock` or `hold`, with all its descendants.

#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

use std::time::Duration;

#[cfg(unix)]
pub use unix::*;
#[cfg(windows)]
pub use windows::*;

/// Time before the end of the lock or lease at which the job is killed.
const KILL_MARGIN: Duration = Duration::from_secs(1);
