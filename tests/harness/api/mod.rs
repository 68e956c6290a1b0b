//! Requests and checks that tests in both `tests/quick` and `tests/faults` use.

pub mod backups;
pub mod key_history;
pub mod leases;
pub mod locks;
pub mod login;
pub mod metrics;
pub mod requests;
pub mod tokens;
pub mod watch;
