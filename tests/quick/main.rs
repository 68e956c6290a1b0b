//! Quick tests of the real binary. `cargo test` runs them, so they need neither root nor other
//! programs. A test that takes more than 5 s belongs in `tests/faults`. To run one topic:
//! `cargo test --test quick -- locks::`.

#![cfg(target_os = "linux")]

mod authors;
mod changes;
mod client_jobs;
mod cluster;
mod cluster_changes;
mod compatibility;
mod configuration;
mod counters;
mod dashboard;
mod data_format;
mod env_command;
mod erasing;
mod etcd;
mod folder_commands;
mod folder_sources;
mod folders;
mod http_input;
mod key_history;
mod leases;
mod listing;
mod lock_connections;
mod lock_limits;
mod lock_owners;
mod locks;
mod login;
mod meaning;
mod metrics;
mod mirror_command;
mod ordinary_requests;
mod past_listings;
mod permissions;
mod platform;
mod private_files;
mod quotas;
mod read_only;
mod read_parameters;
mod recorded_tokens;
mod request_log;
mod requests;
mod reset_command;
mod scheduled_backups;
mod secured_backups;
mod stream_refusals;
mod tools;
mod transactions;
mod watch;
mod watch_requests;
