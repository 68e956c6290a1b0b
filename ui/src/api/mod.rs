//! Everything that talks to a node. The rest of the crate sees signals and typed answers.

mod changes;
pub(crate) mod claims;
mod diagnosis;
pub(crate) mod etcd_locks;
pub(crate) mod folders;
mod health;
pub(crate) mod http;
pub(crate) mod keys;
pub(crate) mod leases;
pub(crate) mod live;
mod login;
pub(crate) mod members;
pub(crate) mod metrics;
pub(crate) mod multi;
pub(crate) mod plans;
mod probes;
pub(crate) mod provider;
pub(crate) mod replicas;
mod resource;
mod same_node;
pub(crate) mod search;
mod stream;
pub(crate) mod tokens;
mod topology;
mod transfer;
pub(crate) mod values;
pub(crate) mod write;

pub(crate) use changes::ChangeFeed;
pub(crate) use claims::Claims;
pub(crate) use health::Health;
pub(crate) use live::Live;
pub(crate) use login::Login;
pub(crate) use probes::Probes;
pub(crate) use resource::{LiveResource, Loader, POLL_INTERVAL_MS};
pub(crate) use topology::follow_topology;
