//! Outgoing connections.

pub(super) mod addresses;
pub(super) mod connect;
pub(super) mod dns;
pub(super) mod progress;
