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

mod accept;
mod dial;
mod failure;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod multi;
mod peek;
mod raft;
mod rpc;
mod wire;

pub(crate) use accept::server::{PeerServer, PeerServices};
pub(crate) use accept::waiting::{InviteHandler, WaitingNode};
pub(crate) use dial::addresses::Addresses;
pub(crate) use dial::dns::connect;
pub(crate) use dial::restarts::OwnProcess;
pub(crate) use multi::{MAX_REDIAL_PAUSE, share};
pub(crate) use peek::peek_caller;
pub(crate) use raft::client::PeerTransport;
pub(crate) use raft::conflicts::ConflictGuard;
pub(crate) use rpc::calls::Peers;
pub(crate) use rpc::form::{FormHandler, ask_forming};
pub(crate) use rpc::join::{AskError, ask_to_join};
pub(crate) use rpc::reverse::{Callbacks, offer_callbacks};
pub(crate) use rpc::status::{
    PeerAddress, ReachedMember, ask_advertised_address, ask_for_entry, ask_status,
};
pub(crate) use wire::LocalNode;
