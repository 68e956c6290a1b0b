//! The peer protocol on `-raddr`: length-delimited postcard frames over TCP, or over TLS on a
//! secured node.
//!
//! Every connection starts with a `Handshake` that names both sides and its purpose, so that a
//! stale address can never reach another node or another cluster. Then, by purpose:
//!
//! - *append*: pipelined `AppendEntries`, one connection per replication session;
//! - *control*: heartbeats, votes and leader transfer, strictly one at a time, never behind a
//!   large append;
//! - *forward*: client requests and read indexes, multiplexed by number;
//! - *snapshot*: one file, streamed;
//! - *invite* and *join*: exchanges with a new node that has no id yet;
//! - *callback*: as *forward*, in the other direction: the leader dials, and the member sends
//!   requests;
//! - *multi*: multi-master key changes in one direction, progress reports in the other;
//! - *form*: one bootstrap request and its reply, served in every phase of the node.

mod addresses;
mod admission;
mod append_session;
mod callbacks;
mod calls;
mod confirmed;
mod connect;
mod control_link;
mod form;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
mod join;
mod movement;
mod multi;
mod names;
mod raft_client;
mod raft_messages;
mod raft_sessions;
mod server;
mod sessions;
mod snapshot_transfer;
mod stray_http;
mod unanswered;
mod wire;

pub use addresses::Addresses;
pub use callbacks::{Callbacks, offer_callbacks};
pub use calls::Peers;
pub use form::{FormHandler, ask_forming};
pub use join::{AskError, ask_to_join};
pub use multi::share;
pub use names::connect;
pub use raft_client::NetworkFactory;
pub use server::{InviteHandler, PeerServer, PeerServices};
pub use wire::LocalNode;
