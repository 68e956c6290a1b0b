//! Requests and checks that tests in both `tests/api` and `tests/it` use.

pub mod backups;
pub mod key_history;
pub mod leases;
pub mod locks;
pub mod login;
pub mod metrics;
pub mod requests;
pub mod tokens;
pub mod watch;
