//! The service's validated requests and its responses, independent of the transport.

use std::sync::Arc;
use std::time::{Duration, Instant};

use conclave_shared::ReadLevel;
use conclave_shared::api::cluster::MemberAction;
use conclave_state::{Guard, Op, RequestId};
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

use crate::raft::NodeId;

/// How fresh a read must be, and how long it may wait for that.
#[derive(Debug, Clone)]
pub struct ReadOptions {
    pub level: ReadLevel,
    /// Maximum staleness of a `stale` read. If exceeded, the read is forwarded as a `default` read.
    pub max_stale: Option<Duration>,
    /// The serving node must have applied this log index.
    pub min_revision: Option<u64>,
    /// Longest wait for `min_revision`, at most 30 s.
    pub wait: Duration,
    pub routing: Routing,
}

impl ReadOptions {
    /// Returns the options for a read at `level`, without `max_stale` or `min_revision`.
    #[must_use]
    pub const fn level(level: ReadLevel) -> Self {
        Self {
            level,
            max_stale: None,
            min_revision: None,
            wait: Duration::from_secs(1),
            routing: Routing::Forward,
        }
    }
}

/// What a node that is not the leader does with a request for the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Routing {
    /// Forwards the request over the peer protocol and returns the leader's response.
    #[default]
    Forward,
    /// Returns [`ServiceError::Redirect`](super::ServiceError::Redirect).
    Redirect,
}

/// A client's write request.
#[derive(Debug, Clone)]
pub struct WriteRequest {
    pub op: Op,
    /// The client-supplied id (`Idempotency-Key`). If absent, the node generates an id.
    pub request_id: Option<RequestId>,
    /// The name of the token that the request id belongs to. The gateway sets it.
    pub caller: Option<Arc<str>>,
    /// The client's label (`Conclave-Client`), at most 64 bytes.
    pub client: Option<Arc<str>>,
    /// The lock that must be held for the write to be applied (`Conclave-Lock`).
    pub guard: Option<Guard>,
    pub routing: Routing,
    pub apply_wait: ApplyWait,
    /// When this node read the request. `None` stands for the start of the write.
    pub read_at: Option<Instant>,
}

/// Whether a follower applies a committed write before it answers.
#[derive(Debug, Clone, Copy)]
pub enum ApplyWait {
    Never,
    /// The wait ends early if the follower lags, and before the client's deadline.
    WhileCurrent {
        deadline: Option<Instant>,
    },
}

impl WriteRequest {
    /// Returns an internal write, which has no client and no lock guard.
    #[must_use]
    pub const fn own(op: Op) -> Self {
        Self {
            op,
            request_id: None,
            caller: None,
            client: None,
            guard: None,
            routing: Routing::Forward,
            apply_wait: ApplyWait::Never,
            read_at: None,
        }
    }

    /// As [`Self::own`], for a client that expects every later read on this node to see the write.
    #[must_use]
    pub fn applied_here(op: Op, deadline: Option<Instant>) -> Self {
        Self {
            apply_wait: ApplyWait::WhileCurrent { deadline },
            ..Self::own(op)
        }
    }
}

/// A node's identity and position, without waiting for anything.
#[derive(Debug, Clone, Copy)]
pub struct NodeStamp {
    pub cluster: [u8; 16],
    pub id: NodeId,
    pub term: u64,
    pub revision: u64,
}

/// A value with metadata about the node and state that produced it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Answer<T> {
    pub value: T,
    pub meta: AnswerMeta,
}

/// Metadata of a response, sent to clients in HTTP headers.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct AnswerMeta {
    /// State revision that the answer reflects.
    pub revision: u64,
    /// The read level actually used, which may be different from the requested one; `consistent`
    /// for a write.
    pub level: ReadLevel,
    pub term: u64,
    pub applied_index: u64,
    /// Log time of the state that was read; remaining TTLs are computed from it.
    pub log_time_ms: u64,
    /// Name of the node whose state was read, or that proposed the write.
    pub served_by: SmolStr,
    /// Name of the current leader, according to the serving node.
    pub leader: Option<SmolStr>,
    /// Upper bound on the staleness of the state, including network delay; `None` if unknown.
    pub last_contact: Option<Duration>,
    /// The request was forwarded to another node.
    pub forwarded: bool,
    /// Id of the write; `None` for a read.
    pub request_id: Option<RequestId>,
    /// The write was a retry, and this is the original outcome.
    pub replayed: bool,
    /// Latency breakdown for the `Server-Timing` header.
    pub timing: Timing,
}

/// The duration of each phase of a request; `None` for a skipped phase.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub struct Timing {
    /// Waiting until the state satisfies the read level.
    pub read_index: Option<Duration>,
    /// From the proposal to its outcome.
    pub commit: Option<Duration>,
    /// Round trip of a forwarded request.
    pub forward: Option<Duration>,
}

/// A request to add a node to the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinRequest {
    pub name: String,
    /// Address of the joining node's client API, `host:port`.
    pub http: String,
    /// Address of the joining node's peer protocol, `host:port`; the leader dials it.
    pub raft: String,
    /// Replaces a member of the same name, even a live one or one at another address.
    pub replace: bool,
}

/// The result of a join: the node is a learner and will be promoted when it has caught up.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinOutcome {
    pub id: u64,
    pub cluster_id: String,
    pub leader: String,
}

/// Identifies the target member of a change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberRef {
    /// During a replacement two members share a name. Promotion selects the newer one; removal
    /// selects the older one until the newer one is a voter.
    Name(String),
    Id(NodeId),
}

/// A request to remove or promote one member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeRequest {
    pub action: MemberAction,
    pub target: MemberRef,
    /// Applies the change even if the cluster would lose its quorum.
    pub force: bool,
    /// Returns the plan without applying it.
    pub dry_run: bool,
}

/// The membership state of a node id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum IdStatus {
    Member,
    /// The id was removed or never added, and can never become a member.
    Removed,
    /// The queried node cannot determine the state.
    Unsure,
}

/// Why a node must serve no data.
#[derive(Debug, Clone)]
pub struct Suspension {
    /// The reason, and all steps that the operator can take.
    pub text: String,
    /// The step to try first; `None` if the operator can only wait.
    pub first_step: Option<String>,
}
