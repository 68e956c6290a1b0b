//! Everything that talks to a node. The rest of the crate sees signals and typed answers.

mod changes;
pub(crate) mod claims;
mod health;
pub(crate) mod http;
pub(crate) mod keys;
pub(crate) mod leases;
pub(crate) mod live;
mod login;
pub(crate) mod members;
pub(crate) mod multi;
mod observed;
mod probes;
pub(crate) mod replicas;
mod stream;
pub(crate) mod undo;
pub(crate) mod values;
pub(crate) mod write;

pub(crate) use changes::ChangeFeed;
pub(crate) use claims::Claims;
pub(crate) use health::Health;
pub(crate) use live::Live;
pub(crate) use login::Login;
pub(crate) use observed::HistorySignal;
pub(crate) use probes::Probes;
