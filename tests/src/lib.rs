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
//! - [`api`], [`tools`]: helpers for the tests of routes and of commands.
//! - [`faults`]: fault injection: links, clocks, power.
//! - [`load`]: client workloads, each with its check.
//! - [`campaign`]: runs client load under random faults and records the operation history.
//! - [`history`]: the linearizability checker.
//! - [`watch`]: watchers of change streams, and the checker of what they saw.
//! - [`wait`], [`random`], [`spread`], [`report`] and [`settings`]: shared utilities.
//!
//! Environment variables:
//!
//! - `CONCLAVE_BIN`: the binary under test. Defaults to `conclave` in the target directory, which
//!   is built if needed.
//! - `CONCLAVE_EARLIER_BIN`: the older server that rolling restarts upgrade from. Defaults to the
//!   binary under test.
//! - `CONCLAVE_TEST_SECRET`: the absolute path of a secret that secures every node.
//! - `CONCLAVE_TEST_SEED`: replaces the fixed random seed of a test with a number, or with `new`.
//! - `CONCLAVE_TEST_PORTABLE`: `1` makes every node use the fallbacks for systems other than Linux.
//! - `CONCLAVE_TEST_FULL`: `1` runs the long tests at full length (at least ten times the work,
//!   minutes to hours), with new random seeds. It also enables the etcd tests if etcd is installed.
//! - `CONCLAVE_TEST_READS`: number of stale reads under faults; 20,000 by default.
//! - `CONCLAVE_TEST_REQUESTS`: number of random requests; 10,000 by default.
//! - `CONCLAVE_TEST_CAMPAIGN_SECONDS`: length of the long campaign; 20 by default, and
//!   60 for etcd.
//! - `CONCLAVE_TEST_PAUSES`: how often a leader is paused with `default` reads pending; 3 by
//!   default.
//! - `CONCLAVE_TEST_SNAPSHOT_KILLS`: how often a snapshot's sender or receiver is killed; 2 by
//!   default, or 20 with `CONCLAVE_TEST_FULL`, which also enlarges the snapshot.
//! - `CONCLAVE_TEST_CHAOS_SECONDS`: length of the campaign with several faults at once; by
//!   default it has the first faults of each fixed random seed.
//! - `CONCLAVE_RELEASED_RECORD`: makes `--test released` record the responses of `CONCLAVE_BIN` in
//!   this directory instead of comparing them. `CONCLAVE_RELEASED_COMMIT` is that server's commit.

pub mod api;
pub mod campaign;
pub mod cluster;
pub mod etcd;
pub mod faults;
pub mod history;
pub mod http;
pub mod load;
pub mod random;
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
pub use faults::links::Links;
pub use http::{Client, Request, Response};
pub use load::Writers;
pub use random::Random;
pub use wait::{wait_closely_for, wait_for};
