//! Raft's links to the other members. A [`Transport`] only carries messages: over TCP in the server,
//! and over a virtual network in the simulation. Every decision about what may be sent belongs in
//! `rules`, so that the simulation tests it.

mod append_session;
mod confirmed;
mod ration;
mod rules;
mod slow_appends;

use std::io;
use std::pin::Pin;
use std::time::Duration;

use futures::Sink;
use futures::stream::BoxStream;
use openraft::errors::{NetworkError, RPCError, Unreachable};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};

use super::Consensus;
use crate::raft::{Member, NodeId, TypeConfig, Vote};
use crate::storage::Snapshot;

pub use append_session::{AppendSession, PendingAppends};
pub(super) use rules::RaftNetwork;
pub(crate) use slow_appends::SlowAppends;

/// Log entries for a member, or a heartbeat.
pub type AppendRequest = AppendEntriesRequest<TypeConfig>;
/// The member's last matching entry, or the reason for its refusal. A conflict has a hint at the end of
/// the member's log. Without one, the leader searches that log with a new connection for each step.
pub type AppendReply = AppendResult<TypeConfig>;
/// The sending half of an append connection.
pub type AppendSink = Pin<Box<dyn Sink<AppendRequest, Error = io::Error> + Send>>;
/// The receiving half of an append connection. Replies come in the order of the requests.
pub type AppendReplies = BoxStream<'static, io::Result<AppendReply>>;
/// A call that got no reply: see [`unreachable()`] and [`broken`].
pub type RpcError = RPCError<TypeConfig>;

/// The peer cannot be reached: openraft backs off.
#[expect(clippy::needless_pass_by_value, reason = "passed to `map_err`")]
pub fn unreachable(error: io::Error) -> RpcError {
    RPCError::Unreachable(Unreachable::new(&error))
}

/// A connection broke: openraft tries again at once.
#[expect(clippy::needless_pass_by_value, reason = "passed to `map_err`")]
pub fn broken(error: io::Error) -> RpcError {
    RPCError::Network(NetworkError::new(&error))
}

/// The network that carries Raft's messages.
pub trait Transport: Send + Sync + 'static {
    type Link: MemberLink;

    /// Returns a link that connects on its first request.
    fn link(&self, to: NodeId, member: &Member, consensus: &Consensus) -> Self::Link;
}

/// A link to one member. A call fails once it has waited `limit` for the member.
pub trait MemberLink: Send + Sync + 'static {
    /// Opens the connection for heartbeats, votes and transfers, unless it is open.
    fn connect_control(
        &mut self,
        limit: Duration,
    ) -> impl Future<Output = Result<(), RpcError>> + Send;

    fn heartbeat(
        &mut self,
        request: AppendRequest,
        limit: Duration,
    ) -> impl Future<Output = Result<AppendReply, RpcError>> + Send;

    fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        limit: Duration,
    ) -> impl Future<Output = Result<VoteResponse<TypeConfig>, RpcError>> + Send;

    fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        limit: Duration,
    ) -> impl Future<Output = Result<VoteResponse<TypeConfig>, RpcError>> + Send;

    fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        limit: Duration,
    ) -> impl Future<Output = Result<TransferLeaderResponse<TypeConfig>, RpcError>> + Send;

    /// Opens a connection for log entries. Its replies must yield an error if it stalls while
    /// `pending` has a request.
    ///
    /// Waits until dialling succeeds or fails, which the transport must limit. With a shorter wait, the
    /// first attempt would always fail on a slow link, and only that attempt uses a conflict's hint.
    fn open_append_connection(
        &mut self,
        pending: PendingAppends,
    ) -> impl Future<Output = io::Result<(AppendSink, AppendReplies)>> + Send;

    /// Sends a snapshot. `limit` applies to connecting and to a stall, not to the whole transfer.
    fn send_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        limit: Duration,
    ) -> impl Future<Output = io::Result<SnapshotResponse<TypeConfig>>> + Send;
}
