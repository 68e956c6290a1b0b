//! The guarantees of reads, writes, locks and watches under faults.

mod client_crate;
mod client_leases;
mod client_locks;
pub(crate) mod etcd;
mod etcd_api;
mod failures;
mod increments;
pub(crate) mod isolation;
mod kills;
mod leader_signals;
mod linearizable;
mod lock_command;
mod lock_connection_ttl;
mod lock_faults;
mod lock_process_trees;
pub(crate) mod member_history;
mod multi_master;
mod recipes;
mod requests_faults;
mod rollback_race;
mod tokens;
mod trimmed_history;
mod ttl;
mod unread_follower;
mod watch_faults;
pub(crate) mod watch_gaps;
