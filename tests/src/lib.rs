//! Test harness: real processes of the real binary, a small HTTP/1.1 client, transcripts.
//!
//! A test starts a [`Cluster`], talks to its [`TestNode`]s, and ends with [`Cluster::assert_converged`]. Harness
//! failures, such as a process that does not start, panic with the last observed state. Responses from the cluster are
//! always returned as data. The harness uses only the wire contract, never the server's types, so a change of the
//! contract breaks a test.
//!
//! Modules:
//!
//! - [`cluster`]: processes of the binary, their ports, output and resource usage.
//! - [`etcd`]: another system under the same campaigns and checkers, which validates them.
//! - [`http`]: the client, the shape of error responses, golden transcripts.
//! - [`secured`]: secrets, tokens and HTTPS for secured clusters.
//! - [`sse`]: the client of event streams.
//! - [`faults`]: fault injection: links, clocks, power.
//! - [`load`]: client workloads, each with its check.
//! - [`campaign`]: load and faults together, for a history.
//! - [`history`]: the checker of linearizability.
//! - [`watch`]: watchers of change streams, and the checker of what they saw.
//! - [`wait`], [`random`], [`spread`], [`report`] and [`settings`]: shared utilities.
//!
//! Environment variables:
//!
//! - `CONCLAVE_BIN`: the binary to test; else `conclave` next to the test's own executable, which is
//!   built when that is needed.
//! - `CONCLAVE_EARLIER_BIN`: the server that rolling restarts begin with; else the binary to test.
//! - `CONCLAVE_TEST_SECRET`: the absolute path of a secret that secures every node.
//! - `CONCLAVE_TEST_SEED`: repeats the faults or requests of a random test, which prints its seed.
//! - `CONCLAVE_TEST_FULL`: `1` makes the long tests do ten times as much and more, for minutes to hours,
//!   and lets the harness check etcd where that is installed.
//! - `CONCLAVE_TEST_READS`: stale reads under faults; 20,000 by default.
//! - `CONCLAVE_TEST_REQUESTS`: random requests; 10,000 by default.
//! - `CONCLAVE_TEST_CAMPAIGN_SECONDS`: length of the long campaign; 20 by default, and
//!   60 for etcd.
//! - `CONCLAVE_TEST_PAUSES`: frozen leaders with `default` reads waiting; 3 by default.
//! - `CONCLAVE_TEST_SNAPSHOT_KILLS`: kills of a snapshot's sender or receiver; 4 by default, or 20 of
//!   a larger one with `CONCLAVE_TEST_FULL`.
//! - `CONCLAVE_TEST_CHAOS_SECONDS`: length of the campaign with several faults at once; 20 by default.
//! - `CONCLAVE_RELEASED_RECORD`: a folder to which `--test released` records what `CONCLAVE_BIN` answers,
//!   instead of comparing it; `CONCLAVE_RELEASED_COMMIT` is the commit of that server.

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
pub mod wait;
pub mod watch;

pub use cluster::run::run_node;
pub use cluster::{Cluster, Ports, TestNode};
pub use faults::links::Links;
pub use http::{Client, Request, Response};
pub use load::Writers;
pub use random::Random;
pub use wait::{wait_closely_for, wait_for};
