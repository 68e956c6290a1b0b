//! Conclave's own API below `/api`, one file per resource.

pub(super) mod backup;
pub(super) mod changes;
pub(super) mod cluster;
mod deadlines;
pub(super) mod erase;
pub(super) mod events;
pub(super) mod folders;
mod history;
pub(super) mod keys;
pub(super) mod leases;
mod list;
mod lock_connection;
pub(super) mod locks;
pub(super) mod login;
pub(super) mod multi;
pub(super) mod quotas;
pub(super) mod requests;
mod restore;
mod search;
pub(super) mod series;
pub(super) mod tokens;
pub(super) mod txn;
mod txn_input;

/// Prefix of the routes that have their key in the path.
const KEYS: &str = "/api/keys/";
