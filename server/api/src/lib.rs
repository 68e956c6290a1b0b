//! The two client ports, and the gateway that checks each call before the node gets it.
//!
//! Read `http/routes.rs` first: to add a route, add a row there, and its handler in `http/api/`.
//! The rows for tokens are in `access_routes.rs`, and those of other projects in `compat/routes.rs`.
//! Then read `gateway/operations.rs`.
//!
//! | module | owns |
//! |---|---|
//! | `http` | the client port: handlers in `api/` and `compat/`, and the dashboard's files |
//! | `etcd` | the etcd port, with the table `methods.rs`; `source/` reads a real etcd, for a move |
//! | `serving` | what both ports share: the accept loop, threads, limits, checks of browsers and the audit log |
//! | `gateway` | permissions, revocations, read-only mode and shutdown |
//! | `multi` | multi-master keys, which do not pass through Raft: merge rules, replication and files |
//! | `backup_file` | the format of a backup, which has both kinds of keys |
//!
//! It must not use openraft, parse a flag or connect to a member. A port reaches keys and locks only through the
//! gateway, which gives out a narrow handle for each permission, and never the node.
//!
//! # Invariants
//!
//! Comments cite these by number. The missing numbers are in the other crates.
//!
//! - **8.** A compatibility API contains no rule about consistency, leadership, time or storage.
//! - **21.** The multi-master keys of a node depend only on the set of changes that it has received, which
//!   its version vector (`seen`) describes. So nodes with equal version vectors have equal keys.
//! - **22.** Each change of a multi-master key has a unique dot: a replica id (`run`) and a counter. The
//!   replica id is drawn at random after each start, and never read from a disk.
//! - **23.** Nothing in `multi` stops the node: when its files fail, that key space closes.

pub mod backup_file;
pub mod etcd;
pub mod gateway;
pub mod http;
pub mod multi;
pub mod serving;
