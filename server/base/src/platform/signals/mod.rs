//! The signals and console events that stop a node.

#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

#[cfg(unix)]
pub use unix::watch;
#[cfg(windows)]
pub use windows::watch;
