//! Gives a node its identity in a cluster, and takes it away when the node must not use it.
//!
//! | module | job |
//! |---|---|
//! | `bootstrap` | at a start, the node resumes, joins, founds a cluster or heals |
//! | `rejoin` | a running node moves to another cluster, or gives up its id |
//! | `leaderless` | a node without a leader looks for its cluster |
//! | `second_cluster` | a node that another cluster claims is suspended |
//!
//! `app` drives these parts, and they start the node through `running`.

pub(crate) mod bootstrap;
mod http_client;
pub(crate) mod leaderless;
mod loopback;
pub(crate) mod parts;
pub(crate) mod peer_status;
pub(crate) mod rejoin;
pub(crate) mod second_cluster;
