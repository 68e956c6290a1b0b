//! Incoming connections.

mod admission;
pub(super) mod callers;
pub(super) mod server;
mod sessions;
mod stray_http;
pub(super) mod waiting;
