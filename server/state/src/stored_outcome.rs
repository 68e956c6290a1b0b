//! The form in which the request table keeps an outcome.

use serde::{Deserialize, Serialize};

use super::{BatchOutcome, LeaseId, LeaseRefusal, Outcome, Rejection, SessionId, Stamps};

/// The outcome of a request's first attempt, as stored for retries. It never includes a key's
/// value, except the number that an increment has returned.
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
    /// The revision is the log index of the request.
    Incremented {
        value: i64,
        create_revision: u64,
        version: u64,
    },
    QuotaChanged,
    HistoryErased {
        floor: u64,
    },
    SeveralHolders {
        holders: u64,
    },
    QuotaExceeded,
    NotANumber,
    Overflow,
    QuotaNotFound,
    TooManyQuotas,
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
            Outcome::Incremented { value, stamps } => Self::Incremented {
                value,
                create_revision: stamps.create_revision,
                version: stamps.version,
            },
            Outcome::QuotaChanged => Self::QuotaChanged,
            Outcome::HistoryErased { floor } => Self::HistoryErased { floor },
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
            Rejection::SeveralHolders { holders } => Self::SeveralHolders { holders },
            Rejection::QuotaExceeded { .. } => Self::QuotaExceeded,
            Rejection::NotANumber => Self::NotANumber,
            Rejection::Overflow => Self::Overflow,
            Rejection::QuotaNotFound => Self::QuotaNotFound,
            Rejection::TooManyQuotas => Self::TooManyQuotas,
            Rejection::KeyReused
            | Rejection::Withdrawn
            | Rejection::Forgotten { .. }
            | Rejection::BatchTooLarge(_)
            | Rejection::Compacted
            | Rejection::FutureRevision
            | Rejection::FormatTooOld => return None,
        })
    }

    /// Returns the outcome that a repeated request gets. `index` is that of its first attempt.
    pub(super) fn replay(self, index: u64) -> Outcome {
        if self == Self::Withdrawn {
            return Outcome::Rejected(Rejection::Withdrawn);
        }
        let first = self.first_outcome(index).unwrap_or_else(Outcome::Rejected);
        Outcome::Replayed(Box::new(first))
    }

    #[expect(clippy::too_many_lines, reason = "one arm for each variant")]
    fn first_outcome(self, index: u64) -> Result<Outcome, Rejection> {
        match self {
            Self::Put(stamps) => Ok(Outcome::Put {
                stamps,
                previous: None,
            }),
            Self::PutMany { revision, keys } => Ok(Outcome::PutMany { revision, keys }),
            Self::Deleted { revision } => Ok(Outcome::Deleted {
                revision,
                previous: None,
            }),
            Self::DeletedPrefix { revision, keys } => Ok(Outcome::DeletedPrefix { revision, keys }),
            Self::NodeAllocated { id } => Ok(Outcome::NodeAllocated { id }),
            Self::Transaction {
                succeeded,
                revision,
            } => Ok(Outcome::Transaction {
                succeeded,
                revision,
                results: Vec::new(),
            }),
            Self::LockGranted {
                session,
                token,
                ttl_ms,
            } => Ok(Outcome::LockGranted {
                session,
                token,
                ttl_ms,
            }),
            Self::LockQueued { session, position } => Ok(Outcome::LockQueued {
                session,
                position,
                holder: None,
            }),
            Self::LockReleased { revision } => Ok(Outcome::LockReleased { revision }),
            Self::LeaseGranted { id, ttl_ms } => Ok(Outcome::LeaseGranted { id, ttl_ms }),
            Self::LeaseRevoked { revision, keys } => Ok(Outcome::LeaseRevoked { revision, keys }),
            Self::Batch { revision } => Ok(Outcome::Batch(BatchOutcome {
                previous_revision: revision,
                revision,
                results: Vec::new(),
            })),
            Self::Incremented {
                value,
                create_revision,
                version,
            } => Ok(Outcome::Incremented {
                value,
                stamps: Stamps {
                    create_revision,
                    mod_revision: index,
                    version,
                },
            }),
            Self::QuotaChanged => Ok(Outcome::QuotaChanged),
            Self::HistoryErased { floor } => Ok(Outcome::HistoryErased { floor }),
            Self::KeyNotFound => Err(Rejection::KeyNotFound),
            Self::PreconditionFailed => Err(Rejection::PreconditionFailed { current: None }),
            Self::TooManyKeys { keys } => Err(Rejection::TooManyKeys { keys }),
            Self::ResultsTooLong { bytes } => Err(Rejection::ResultsTooLong { bytes }),
            Self::Withdrawn => Err(Rejection::Withdrawn),
            Self::ConditionFailed { at } => Err(Rejection::ConditionFailed { at }),
            Self::LockHeld { position } => Err(Rejection::LockHeld {
                holder: None,
                position,
            }),
            Self::LockQueueFull => Err(Rejection::LockQueueFull),
            Self::LockLost { token } => Err(Rejection::LockLost { token }),
            Self::TokenSuperseded { token } => Err(Rejection::TokenSuperseded { token }),
            Self::LockNotHeld => Err(Rejection::LockNotHeld),
            Self::LeaseRefused(refusal) => Err(Rejection::Lease(refusal)),
            Self::SeveralHolders { holders } => Err(Rejection::SeveralHolders { holders }),
            Self::QuotaExceeded => Err(Rejection::QuotaExceeded { quota: None }),
            Self::NotANumber => Err(Rejection::NotANumber),
            Self::Overflow => Err(Rejection::Overflow),
            Self::QuotaNotFound => Err(Rejection::QuotaNotFound),
            Self::TooManyQuotas => Err(Rejection::TooManyQuotas),
        }
    }
}
