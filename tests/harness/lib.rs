//! Test harness: runs the server binary as real processes and tests it over HTTP.
//!
//! A test starts a [`Cluster`], talks to its [`TestNode`]s, and ends with
//! [`Cluster::assert_converged`]. Harness failures, such as a process that does not start, panic
//! with the last observed state. Responses from the cluster are always returned as data. The
//! harness uses only the wire contract, never the server's types, so a change of the contract
//! breaks a test.
//!
//! Modules:
//!
//! - [`cluster`]: processes of the binary, their ports, output and resource usage.
//! - [`etcd`]: runs the fault campaigns and checkers against etcd, to validate the harness.
//! - [`http`]: the client, the shape of error responses, golden transcripts.
//! - [`secured`]: secrets, tokens and HTTPS for secured clusters.
//! - [`sse`]: the client for server-sent events.
//! - [`api`], [`tools`], [`folder_shell`]: helpers for the tests of routes and of commands.
//! - [`python`]: runs scripts that use the Python client.
//! - [`buckets`]: S3 servers for backups, and a proxy that adds faults.
//! - [`identity_provider`]: an imitated provider for log-ins.
//! - [`faults`]: fault injection: links, clocks, power.
//! - [`load`]: client workloads, each with its check.
//! - [`campaign`]: runs client load under random faults and records the operation history.
//! - [`linearizability`]: the checker of that history.
//! - [`watch`]: watchers of change streams, and the checker of what they saw.
//! - [`wait`], [`spread`], [`report`] and [`settings`]: shared utilities.
//!
//! `tests/README.md` lists the common variables. The harness needs Linux for its network
//! namespaces and for `/proc`. On other systems, this crate and its users are empty.

#![cfg(target_os = "linux")]

pub mod api;
pub mod buckets;
pub mod campaign;
pub mod cluster;
pub mod etcd;
pub mod faults;
pub mod folder_shell;
pub mod http;
pub mod identity_provider;
pub mod linearizability;
pub mod load;
pub mod python;
pub mod report;
pub mod secured;
pub mod settings;
pub mod spread;
pub mod sse;
pub mod tools;
pub mod wait;
pub mod watch;

pub use cluster::run::run_node;
pub use cluster::{Cluster, Ports, TestNode};
pub use conclave_test_support::{Random, random_letters, random_value};
pub use faults::links::Links;
pub use http::{Client, Request, Response};
pub use load::Writers;
pub use wait::{wait_closely_for, wait_for};
