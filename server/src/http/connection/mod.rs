//! Client connections: the listener, its limits and timers, and the threads that serve them.

mod head_timer;
pub(super) mod listener;
pub(super) mod options;
mod requests;
pub(super) mod stream;
pub(super) mod threads;
