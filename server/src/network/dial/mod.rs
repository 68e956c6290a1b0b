//! Outgoing connections.

pub(super) mod addresses;
pub(super) mod connect;
pub(super) mod dns;
pub(super) mod probe;
pub(super) mod progress;
pub(super) mod restarts;
