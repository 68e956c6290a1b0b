//! The program: it reads the settings, gives a node its identity, and connects the crates below this
//! folder. It also has the peer protocol, and the tools that work on a data directory.
//!
//! | module | owns |
//! |---|---|
//! | `cli` | the arguments, the exit codes, and tools such as `restore` and `doctor` |
//! | `config` | a node's flags, environment and file; a setting is a field of `config/cli.rs` |
//! | `app` | the order of start and stop, the ports, the data directory and the log lines |
//! | `identity` | a node's identity: `bootstrap/` gets it into a cluster, `rejoin/` gives it a new one, `leaderless.rs` serves it without a leader, and `second_cluster.rs` suspends it |
//! | `running` | starts and stops Raft, the node and their tasks for one identity |
//! | `network` | the peer protocol. It implements and calls the traits in `conclave_core::node::peer` |
//! | `discovery` | multicast DNS |
//! | `backup` | scheduled backups |
//!
//! It must not decide a read, a commit or a vote: the simulation does not run this crate. The rules in
//! `identity` keep invariants 10 and 20 of `conclave_core`.
//!
//! Read `app/mod.rs` first. `docs/architecture.md` follows a write and a read through all crates.

mod app;
mod backup;
pub mod cli;
mod config;
mod discovery;
mod identity;
mod network;
mod running;

#[cfg(any(test, feature = "fuzzing"))]
pub use network::fuzzing;
