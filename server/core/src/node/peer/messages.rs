//! Requests between nodes other than Raft's own, and the two traits that connect them to the peer
//! protocol.
//!
//! `network` implements [`PeerClient`] and calls a [`PeerHandler`]; neither side depends on the
//! other's implementation. The wire format identifies fields and variants by position. New variants
//! must be added at the end; any other change requires a new protocol version.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use conclave_shared::ReadLevel;
use conclave_state::{Batch, BatchOutcome, Guard, Key, Op, Outcome, Record, Rejection, RequestId};
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};

use crate::node::locks::{ClaimState, NamedOwner, WaiterQuestion};
use crate::node::read::questions::HistoryQuestion;
use crate::node::{
    Answer, ChangeRequest, EntryPresence, ForeignNode, IdStatus, JoinOutcome, JoinRequest, Reason,
    ServiceError, TermReport, VotingMode,
};
use crate::raft::{ClusterId, EntryId, Member, NodeId};

/// A write forwarded to the leader, which adds the timestamps.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Proposal {
    pub request_id: RequestId,
    /// The highest index that the origin node knew to be committed when it received the write.
    pub taken_at: u64,
    /// Name of the node that received the write from its client.
    pub origin: Arc<str>,
    pub client: Option<Arc<str>>,
    pub guard: Option<Guard>,
    pub op: Op,
    /// The name of the caller's token. Only [`PeerRequest::WriteAs`] carries it.
    #[serde(skip)]
    pub caller: Option<Arc<str>>,
}

/// A request from one node to another.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum PeerRequest {
    /// The receiver proposes the write or replies `NoLeader`. It never forwards the write again.
    Write(Proposal),
    /// A read of one key at `default` on the leader.
    Get {
        key: Key,
        min_revision: Option<u64>,
        wait: Duration,
    },
    /// Requests the log index that a node must apply before serving a read at `level`.
    ReadIndex {
        level: ReadLevel,
    },
    Status,
    Join(JoinRequest),
    TransferLeader {
        to: Option<String>,
    },
    /// The sender's addresses have changed.
    UpdateMember {
        id: NodeId,
        member: Member,
    },
    /// Removes or promotes a member, possibly as a dry run.
    Change(ChangeRequest),
    /// Checks whether `id` is still a member. Sent by that node, and forwarded to the leader.
    IdStatus {
        id: NodeId,
    },
    /// A read of one key at `consistent` on the leader, for a node whose disk is full.
    GetConsistent {
        key: Key,
        min_revision: Option<u64>,
        wait: Duration,
    },
    /// Never sent. Keeps the positions of the later variants.
    RaiseFormat,
    /// Asks the leader for this data format. The reply is a log index that includes the switch.
    RaiseFormatTo(u8),
    /// Asks for the receiver's term, for a `consistent` read.
    Term,
    /// Asks the leader whether it has a committed entry.
    FindEntry(EntryId),
    /// Asks the leader whether a lock's session has this owner. Only 0.9.0 sends it.
    CheckOwner(NamedOwner),
    /// Asks whether a process answers for this id at the address in the receiver's membership.
    FindProcess(NodeId),
    /// Reads the receiver's history, once it has applied the revision `applied`.
    History {
        applied: u64,
        question: Box<HistoryQuestion>,
    },
    /// Asks for the state of waiters, outside the log.
    CheckWaiters(WaiterQuestion),
    /// A read of a batch at `consistent` on the leader.
    ReadBatch(Batch),
    /// As `Write`, with the name of the caller's token.
    WriteAs(Arc<str>, Proposal),
    /// Asks which tokens the receiver has seen, and whom it admits.
    AccessReport,
}

/// The answer to each [`PeerRequest`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum PeerReply {
    Written(Answer<Outcome>),
    Got(Answer<Option<Arc<Record>>>),
    ReadIndex(u64),
    /// `NodeStatus` as JSON, so that nodes of different versions understand each other.
    Status(Vec<u8>),
    Joined(JoinOutcome),
    Transferred(String),
    Updated,
    /// `MemberPlan` as JSON.
    Changed(Vec<u8>),
    IdStatus(IdStatus),
    Term(TermReport),
    Entry(EntryPresence),
    /// The refusal, if the session is another owner's.
    OwnerChecked(Option<Answer<Rejection>>),
    /// The listed Raft address, if a process has answered there.
    Process(Option<String>),
    /// The member's oldest revision, and the encoded answer of the type that the question names.
    History {
        oldest: u64,
        answer: Bytes,
    },
    /// The state of each waiter, in the order of the question.
    Waiters(Vec<ClaimState>),
    BatchRead(BatchOutcome),
    /// JSON, which only the gateway reads.
    AccessReport(Vec<u8>),
}

impl PeerReply {
    /// Returns the size of the value that this reply carries for a read.
    #[must_use]
    pub fn value_bytes(&self) -> usize {
        match self {
            Self::Got(answer) => answer.value.as_ref().map_or(0, |it| it.value.len()),
            _ => 0,
        }
    }

    /// Replaces the value of a read by the log index at which it was read. The caller then serves
    /// its own copy.
    #[must_use]
    pub fn without_value(self) -> Self {
        match self {
            Self::Got(answer) => Self::ReadIndex(answer.meta.applied_index),
            other => other,
        }
    }
}

/// Why a request to a peer got no response.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The request never left this node: it had no effect.
    #[error("not sent: {0}")]
    NotSent(Reason),
    /// The request was sent but no response came: its outcome is unknown (invariant 9).
    #[error("no answer: {0}")]
    Lost(Reason),
}

/// A leader's invitation to a node that is waiting to join.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Invitation {
    pub cluster: ClusterId,
    /// The Raft id allocated to the invited node's data directory.
    pub id: NodeId,
    /// Name of the inviting leader.
    pub leader: String,
}

/// What a node that waits to join says about itself when the leader dials it.
#[derive(Debug, Clone)]
pub struct InvitedNode {
    pub member: Member,
    /// The id from an unfinished earlier join.
    pub id: Option<NodeId>,
    pub voting: VotingMode,
}

/// Builds the invitation for a waiting node, reusing its id if it has one. Runs on the leader.
pub type MakeInvitation = Box<
    dyn FnOnce(InvitedNode) -> BoxFuture<'static, Result<Invitation, ServiceError>> + Send + Sync,
>;

/// Sends requests to peers. Implemented by the peer protocol.
pub trait PeerClient: Send + Sync {
    /// Sends a request to a member. The request may take effect even if the future is dropped.
    fn call(
        &self,
        to: NodeId,
        request: PeerRequest,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<Result<PeerReply, ServiceError>, CallError>>;

    /// Invites the node at an address, and returns the node and its id. The node must be empty and
    /// waiting to join, or invited earlier but never added.
    fn invite(
        &self,
        raft_address: String,
        make: MakeInvitation,
    ) -> BoxFuture<'_, Result<(Member, NodeId), ServiceError>>;

    /// Returns true if a running node of this cluster answers for `id` at exactly this address, on a
    /// new connection. The implementation limits the time.
    fn answers_at(&self, _id: NodeId, _raft_address: String) -> BoxFuture<'_, bool> {
        Box::pin(std::future::ready(false))
    }

    /// Returns the restarts that handshakes have shown since the last call: the member, and the start
    /// of its new process.
    fn take_restarts(&self) -> Vec<(NodeId, Instant)> {
        Vec::new()
    }

    /// Returns true if a handshake has shown that the member runs with `-inmem`.
    fn is_in_memory(&self, _id: NodeId) -> bool {
        false
    }
}

/// Handles requests from peers. Implemented by the service.
pub trait PeerHandler: Send + Sync {
    fn handle(
        &self,
        from: NodeId,
        request: PeerRequest,
    ) -> BoxFuture<'_, Result<PeerReply, ServiceError>>;

    /// Handles a join request from a node that has no Raft id yet.
    fn join(
        &self,
        from: SocketAddr,
        request: JoinRequest,
    ) -> BoxFuture<'_, Result<JoinOutcome, ServiceError>>;

    /// Called when the heartbeat connection from `leader` closes. May wait out the lease and start
    /// an election.
    fn heartbeats_ended(&self, leader: NodeId) -> BoxFuture<'_, ()>;

    /// Returns true while this node is neither in a committed membership nor known to be removed.
    fn waits_to_be_added(&self) -> bool;

    /// Records a refused connection from a node of another cluster.
    fn refused(&self, stranger: ForeignNode);
}
