//! The form in which the request table keeps an outcome.

use serde::{Deserialize, Serialize};

use super::{BatchOutcome, LeaseId, LeaseRefusal, Outcome, Rejection, SessionId, Stamps};

/// The outcome of a request's first attempt, as stored for retries. It never includes a key's
/// value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum StoredOutcome {
    Put(Stamps),
    PutMany {
        revision: u64,
        keys: u64,
    },
    Deleted {
        revision: u64,
    },
    DeletedPrefix {
        revision: u64,
        keys: u64,
    },
    NodeAllocated {
        id: u64,
    },
    KeyNotFound,
    PreconditionFailed,
    TooManyKeys {
        keys: u64,
    },
    /// The id was withdrawn before any request under it was applied: none ever will be.
    Withdrawn,
    Transaction {
        succeeded: bool,
        revision: u64,
    },
    ConditionFailed {
        at: u64,
    },
    LockGranted {
        session: SessionId,
        token: u64,
        ttl_ms: u64,
    },
    LockQueued {
        session: SessionId,
        position: u64,
    },
    LockHeld {
        position: u64,
    },
    LockQueueFull,
    LockReleased {
        revision: u64,
    },
    LockLost {
        token: Option<u64>,
    },
    TokenSuperseded {
        token: u64,
    },
    LockNotHeld,
    ResultsTooLong {
        bytes: u64,
    },
    LeaseGranted {
        id: LeaseId,
        ttl_ms: u64,
    },
    LeaseRevoked {
        revision: u64,
        keys: u64,
    },
    LeaseRefused(LeaseRefusal),
    Batch {
        revision: u64,
    },
}

impl StoredOutcome {
    /// Returns the stored form of an outcome; `None` for outcomes that are not stored by request
    /// id.
    pub(super) fn of(outcome: &Outcome) -> Option<Self> {
        Some(match *outcome {
            Outcome::Put { stamps, .. } => Self::Put(stamps),
            Outcome::PutMany { revision, keys } => Self::PutMany { revision, keys },
            Outcome::Deleted { revision, .. } => Self::Deleted { revision },
            Outcome::DeletedPrefix { revision, keys } => Self::DeletedPrefix { revision, keys },
            Outcome::NodeAllocated { id } => Self::NodeAllocated { id },
            Outcome::Transaction {
                succeeded,
                revision,
                ..
            } => Self::Transaction {
                succeeded,
                revision,
            },
            Outcome::LockGranted {
                session,
                token,
                ttl_ms,
            } => Self::LockGranted {
                session,
                token,
                ttl_ms,
            },
            Outcome::LockQueued {
                session, position, ..
            } => Self::LockQueued { session, position },
            Outcome::LockReleased { revision } => Self::LockReleased { revision },
            Outcome::LeaseGranted { id, ttl_ms } => Self::LeaseGranted { id, ttl_ms },
            Outcome::LeaseRevoked { revision, keys } => Self::LeaseRevoked { revision, keys },
            Outcome::Batch(BatchOutcome { revision, .. }) => Self::Batch { revision },
            Outcome::Rejected(ref rejection) => return Self::of_rejection(rejection),
            Outcome::ClaimsKept { .. }
            | Outcome::LeasesRenewed { .. }
            | Outcome::Ticked { .. }
            | Outcome::Nothing
            | Outcome::Settlement(_)
            | Outcome::Replayed(_) => return None,
        })
    }

    const fn of_rejection(rejection: &Rejection) -> Option<Self> {
        Some(match *rejection {
            Rejection::KeyNotFound => Self::KeyNotFound,
            Rejection::PreconditionFailed { .. } => Self::PreconditionFailed,
            Rejection::TooManyKeys { keys } => Self::TooManyKeys { keys },
            Rejection::ResultsTooLong { bytes } => Self::ResultsTooLong { bytes },
            Rejection::ConditionFailed { at } => Self::ConditionFailed { at },
            Rejection::LockHeld { position, .. } => Self::LockHeld { position },
            Rejection::LockQueueFull => Self::LockQueueFull,
            Rejection::LockLost { token } => Self::LockLost { token },
            Rejection::TokenSuperseded { token } => Self::TokenSuperseded { token },
            Rejection::LockNotHeld => Self::LockNotHeld,
            Rejection::Lease(refusal) => Self::LeaseRefused(refusal),
            Rejection::KeyReused
            | Rejection::Withdrawn
            | Rejection::Forgotten { .. }
            | Rejection::BatchTooLarge(_)
            | Rejection::Compacted
            | Rejection::FutureRevision => return None,
        })
    }

    /// Returns the outcome that a repeated request gets.
    pub(super) fn replay(self) -> Outcome {
        let outcome = match self {
            Self::Put(stamps) => Outcome::Put {
                stamps,
                previous: None,
            },
            Self::PutMany { revision, keys } => Outcome::PutMany { revision, keys },
            Self::Deleted { revision } => Outcome::Deleted {
                revision,
                previous: None,
            },
            Self::DeletedPrefix { revision, keys } => Outcome::DeletedPrefix { revision, keys },
            Self::NodeAllocated { id } => Outcome::NodeAllocated { id },
            Self::KeyNotFound => Outcome::Rejected(Rejection::KeyNotFound),
            Self::PreconditionFailed => {
                Outcome::Rejected(Rejection::PreconditionFailed { current: None })
            }
            Self::TooManyKeys { keys } => Outcome::Rejected(Rejection::TooManyKeys { keys }),
            Self::ResultsTooLong { bytes } => {
                Outcome::Rejected(Rejection::ResultsTooLong { bytes })
            }
            Self::Withdrawn => return Outcome::Rejected(Rejection::Withdrawn),
            Self::Transaction {
                succeeded,
                revision,
            } => Outcome::Transaction {
                succeeded,
                revision,
                results: Vec::new(),
            },
            Self::ConditionFailed { at } => Outcome::Rejected(Rejection::ConditionFailed { at }),
            Self::LockGranted {
                session,
                token,
                ttl_ms,
            } => Outcome::LockGranted {
                session,
                token,
                ttl_ms,
            },
            Self::LockQueued { session, position } => Outcome::LockQueued {
                session,
                position,
                holder: None,
            },
            Self::LockHeld { position } => Outcome::Rejected(Rejection::LockHeld {
                holder: None,
                position,
            }),
            Self::LockQueueFull => Outcome::Rejected(Rejection::LockQueueFull),
            Self::LockReleased { revision } => Outcome::LockReleased { revision },
            Self::LockLost { token } => Outcome::Rejected(Rejection::LockLost { token }),
            Self::TokenSuperseded { token } => {
                Outcome::Rejected(Rejection::TokenSuperseded { token })
            }
            Self::LockNotHeld => Outcome::Rejected(Rejection::LockNotHeld),
            Self::LeaseGranted { id, ttl_ms } => Outcome::LeaseGranted { id, ttl_ms },
            Self::LeaseRevoked { revision, keys } => Outcome::LeaseRevoked { revision, keys },
            Self::LeaseRefused(refusal) => Outcome::Rejected(Rejection::Lease(refusal)),
            Self::Batch { revision } => Outcome::Batch(BatchOutcome {
                previous_revision: revision,
                revision,
                results: Vec::new(),
            }),
        };
        Outcome::Replayed(Box::new(outcome))
    }
}
