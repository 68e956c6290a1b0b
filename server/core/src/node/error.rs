//! The service's one error type and the stable code of each variant.

use conclave_shared::api::cause::Cause;
use conclave_shared::{ErrorCode, MemberAddress};
use conclave_state::{LeaseRefusal, RequestId};
use serde::{Deserialize, Serialize};

use crate::node::Reason;

/// Why a request failed. Rejections by the state machine are outcomes, not errors (invariant 2).
/// This type crosses the peer protocol, so new variants must be added at the end.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum ServiceError {
    #[error("{0}")]
    InvalidArgument(String),
    /// The request was not applied and never will be.
    #[error("no leader is known or reachable: {reason}")]
    NoLeader { reason: String, retry_after_ms: u64 },
    /// The caller requested a redirect instead of forwarding.
    #[error("the leader is `{}`", leader.node)]
    Redirect { leader: MemberAddress },
    /// May or may not be applied (invariant 9).
    #[error("the outcome of request `{request_id}` is unknown: {reason}")]
    OutcomeUnknown {
        request_id: RequestId,
        reason: String,
    },
    /// The node did not apply log index `requested` before the request timed out.
    #[error(
        "this node has not caught up: its applied index is {applied}, the request needs {requested}"
    )]
    NotCaughtUp { requested: u64, applied: u64 },
    #[error("this node is stopping")]
    Draining,
    #[error("this node is starting: {0}")]
    Starting(Reason),
    #[error("too many requests are in progress")]
    Overloaded,
    #[error("the membership was not changed: {0}")]
    MembershipConflict(String),
    #[error("{0}")]
    NameInUse(Reason),
    #[error("the node at `{raft}` is not waiting to join a cluster: {reason}")]
    NotWaiting { raft: String, reason: String },
    #[error("no member is named `{0}`")]
    MemberNotFound(String),
    /// The pinned revision of a paged listing is gone.
    #[error("the listing at revision {revision} can no longer be continued; start again")]
    CursorExpired { revision: u64 },
    /// The request was not applied and never will be.
    #[error("the disks of the leader or of a majority are full; reads still work")]
    DiskFull,
    /// The text is for the log, not for the client.
    #[error("internal: {0}")]
    Internal(String),
    #[error("revision {requested} has been compacted; the oldest available revision is {oldest}")]
    RevisionGone {
        requested: u64,
        oldest: u64,
        current: u64,
    },
    #[error("this node has reached its limit of {most} open streams")]
    TooManyStreams { most: u64 },
    #[error(
        "this node was removed from its cluster and serves only `stale` reads; to rejoin, stop \
         it, run `conclave reset` on its data directory (it keeps the folder `multi`), and start it \
         with -join. If another machine now has its name, reset it with a new --id"
    )]
    Removed,
    /// The change may have been applied, or may be applied later.
    #[error("the membership change was started, but its outcome is unknown: {0}")]
    ChangeUnfinished(String),
    #[error("{0}")]
    LastVoter(String),
    #[error("{0}")]
    WouldLoseQuorum(String),
    #[error("{0}")]
    AlreadyVoter(String),
    #[error("{0}")]
    TooManyVoters(String),
    /// The lookup needs more history pages than one request may read.
    #[error(
        "the request would read more than the limit of {pages} history pages; ask for a newer \
         revision, or follow `history=true` back with `before`"
    )]
    TooFarBack { pages: u32 },
    #[error("this node was started with -read-only and refuses client writes; use another node")]
    ReadOnly,
    /// A stream's resume point is ahead of the cluster's latest revision.
    #[error(
        "revision {requested} is ahead of the cluster's latest revision, {current}; was the cluster \
         restored from a backup? Read the state again, or use `on_compacted=snapshot`"
    )]
    RevisionAhead {
        requested: u64,
        oldest: u64,
        current: u64,
    },
    #[error(
        "revision {requested} was lost when the cluster was restored; the revisions continue at \
         {oldest}. Read the state again, or use `on_compacted=snapshot` on a stream"
    )]
    RevisionSkipped {
        requested: u64,
        oldest: u64,
        current: u64,
    },
    /// The request was not applied and never will be.
    #[error(
        "the keys take {used} bytes of memory, and the memory limit of `{node}`, {limit} bytes, has \
         room for {capacity}: delete keys, or raise the limit; reads and deletes still work"
    )]
    MemoryFull {
        node: String,
        limit: u64,
        capacity: u64,
        used: u64,
    },
    /// Keeps the positions of the later variants.
    #[error("the leader sent an unknown error")]
    Unused,
    #[error(transparent)]
    Lease(#[from] LeaseRefusal),
    /// Keeps the positions of the later variants.
    #[error("the leader sent an unknown error")]
    SwitchRefused,
    /// Names the other member. Never sent to another node.
    #[error(
        "the node's data differs from that of `{0}`: run `conclave status`, and replace the \
         diverged node; the level `stale` saves this node's data anyway"
    )]
    Diverged(String),
    /// Names this node. Never sent to another node.
    #[error(
        "this node's data differs from the majority's, so it serves no keys or locks, and a backup \
         only at the level `stale`. Use another node. To replace this one, begin with \
         `conclave members remove {0}`"
    )]
    OwnStateDiverged(String),
    /// A leader of 0.9.0 refuses to switch the data format. `members` has each member with its cause.
    #[error(
        "this release needs data format {format}, and the leader's switch to it is held back by \
         {members}: start, upgrade or remove each of these members, and run it without -keep-format"
    )]
    FormatHeldBack { format: u8, members: String },
}

impl ServiceError {
    /// Returns which case of its code this error is.
    #[must_use]
    pub const fn known_cause(&self) -> Option<Cause> {
        match self {
            Self::Starting(reason) | Self::NameInUse(reason) => reason.cause,
            _ => None,
        }
    }

    /// Returns the whole message, and the cause.
    #[must_use]
    pub fn reason(&self) -> Reason {
        Reason {
            text: self.to_string(),
            cause: self.known_cause(),
        }
    }

    /// Returns the stable code; `Redirect` has none of its own because it is not a failure.
    #[must_use]
    pub const fn code(&self) -> ErrorCode {
        match self {
            Self::InvalidArgument(_) => ErrorCode::InvalidArgument,
            Self::NoLeader { .. }
            | Self::Redirect { .. }
            | Self::Unused
            | Self::SwitchRefused
            | Self::FormatHeldBack { .. } => ErrorCode::NoLeader,
            Self::OutcomeUnknown { .. } => ErrorCode::OutcomeUnknown,
            Self::NotCaughtUp { .. } => ErrorCode::NotCaughtUp,
            Self::Draining => ErrorCode::Draining,
            Self::Starting(_) => ErrorCode::Starting,
            Self::Overloaded => ErrorCode::Overloaded,
            Self::MembershipConflict(_) => ErrorCode::MembershipConflict,
            Self::NameInUse(_) => ErrorCode::NameInUse,
            Self::NotWaiting { .. } => ErrorCode::NotWaiting,
            Self::MemberNotFound(_) => ErrorCode::MemberNotFound,
            Self::CursorExpired { .. } => ErrorCode::CursorExpired,
            Self::Diverged(_) | Self::OwnStateDiverged(_) => ErrorCode::Diverged,
            Self::DiskFull => ErrorCode::DiskFull,
            Self::Internal(_) => ErrorCode::Internal,
            Self::RevisionGone { .. }
            | Self::RevisionAhead { .. }
            | Self::RevisionSkipped { .. } => ErrorCode::RevisionGone,
            Self::MemoryFull { .. } => ErrorCode::MemoryFull,
            Self::TooManyStreams { .. } => ErrorCode::TooManyStreams,
            Self::Removed => ErrorCode::NodeRemoved,
            Self::ChangeUnfinished(_) => ErrorCode::ChangeUnfinished,
            Self::LastVoter(_) => ErrorCode::LastVoter,
            Self::WouldLoseQuorum(_) => ErrorCode::WouldLoseQuorum,
            Self::AlreadyVoter(_) => ErrorCode::AlreadyVoter,
            Self::TooManyVoters(_) => ErrorCode::TooManyVoters,
            Self::TooFarBack { .. }
            | Self::Lease(LeaseRefusal::TooManyLeases | LeaseRefusal::TooManyKeys(_)) => {
                ErrorCode::TooLarge
            }
            Self::ReadOnly => ErrorCode::ReadOnly,
            Self::Lease(LeaseRefusal::Gone(_)) => ErrorCode::LeaseGone,
            Self::Lease(LeaseRefusal::Exists(_)) => ErrorCode::LeaseExists,
            Self::Lease(LeaseRefusal::NotOwner(_)) => ErrorCode::Forbidden,
        }
    }
}
