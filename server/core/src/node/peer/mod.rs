//! Requests between nodes, other than Raft's own.

pub(super) mod access_reports;
pub(super) mod foreign;
pub(super) mod forward;
mod handler;
pub(super) mod messages;
