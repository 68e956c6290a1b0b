//! Deterministic results of applying commands, including rejections (invariant 2).

use std::cell::Cell;
use std::sync::Arc;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};

use super::{
    BatchLimit, BatchOutcome, HolderInfo, LeaseId, LeaseRefusal, LockName, Quota, Record,
    SessionId, SettledRequest, Stamps, TxnResult,
};

/// The result of a command, identical on every replica.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The entry carried no command, or one without a result.
    Nothing,
    /// One key was written, at revision `stamps.mod_revision`.
    Put {
        stamps: Stamps,
        previous: Option<Arc<Record>>,
    },
    /// Several keys were written at one revision.
    PutMany {
        revision: u64,
        keys: u64,
    },
    /// One key was removed.
    Deleted {
        revision: u64,
        previous: Option<Arc<Record>>,
    },
    /// A prefix was removed; `keys` may be 0, and then nothing changed.
    DeletedPrefix {
        revision: u64,
        keys: u64,
    },
    /// A new Raft id that has never been used.
    NodeAllocated {
        id: u64,
    },
    /// Nothing was changed.
    Rejected(Rejection),
    /// The final outcome of a request id.
    Settlement(SettledRequest),
    /// The request is a retry: this is the outcome of its first attempt, without any records.
    Replayed(#[serde(deserialize_with = "first_outcome")] Box<Self>),
    /// A transaction ran; `results` are those of the chosen branch, in order.
    Transaction {
        /// All conditions held, so the `then` branch ran.
        succeeded: bool,
        /// Revision of the change, or the current revision if nothing changed.
        revision: u64,
        results: Vec<TxnResult>,
    },
    /// The session holds the lock.
    LockGranted {
        session: SessionId,
        /// The fencing token.
        token: u64,
        /// Time until the claim ends unless it is renewed.
        ttl_ms: u64,
    },
    /// The session waits for the lock.
    LockQueued {
        session: SessionId,
        /// Queue position, from 1.
        position: u64,
        /// The lock's oldest holder; `None` in a replayed outcome.
        holder: Option<HolderInfo>,
    },
    /// The lock was released, or a waiter left the queue.
    LockReleased {
        revision: u64,
    },
    /// Claims were renewed, except the `lost` ones.
    ClaimsKept {
        lost: Vec<(LockName, SessionId)>,
    },
    /// Log time advanced. `more` is set if expired keys or claims remain for the next tick.
    Ticked {
        more: bool,
    },
    LeaseGranted {
        id: LeaseId,
        ttl_ms: u64,
    },
    /// For each lease of the command: its TTL, or why it was not renewed.
    LeasesRenewed {
        ttls_ms: Vec<Result<u64, LeaseRefusal>>,
    },
    /// A lease was ended; `keys` may be 0, and then there is no new revision.
    LeaseRevoked {
        revision: u64,
        keys: u64,
    },
    Batch(BatchOutcome),
    /// A counter has this value, at revision `stamps.mod_revision`.
    Incremented {
        value: i64,
        stamps: Stamps,
    },
    /// A quota was set or removed.
    QuotaChanged,
    /// All changes before the log index `floor` are hidden.
    HistoryErased {
        floor: u64,
    },
}

/// Decodes a replayed outcome. Nesting is refused, because it could overflow the stack.
fn first_outcome<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Box<Outcome>, D::Error> {
    thread_local! {
        static IN_REPLAY: Cell<bool> = const { Cell::new(false) };
    }
    if IN_REPLAY.replace(true) {
        return Err(D::Error::custom("nested replayed outcome"));
    }
    let outcome = Outcome::deserialize(deserializer);
    IN_REPLAY.set(false);
    outcome.map(Box::new)
}

/// Why a command changed nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Rejection {
    /// The key to delete is absent.
    KeyNotFound,
    /// The condition does not hold; `current` is the record it was checked against.
    PreconditionFailed {
        current: Option<Arc<Record>>,
    },
    /// A recursive delete would remove more keys than one command may.
    TooManyKeys {
        keys: u64,
    },
    /// The request id was used for a different request.
    KeyReused,
    /// The request id was withdrawn.
    Withdrawn,
    /// The request may be a retry that can no longer be detected. Outcomes up to log index
    /// `requested` were evicted, and the origin node received the request before it had applied
    /// that index.
    Forgotten {
        requested: u64,
    },
    /// The condition at zero-based index `at` failed, and the transaction has no `else` branch.
    ConditionFailed {
        at: u64,
    },
    /// The lock is held by another session, and the caller does not wait. `holder` is `None` in a
    /// replayed outcome.
    LockHeld {
        holder: Option<HolderInfo>,
        /// The queue position that the caller would have.
        position: u64,
    },
    /// The lock has the maximum number of waiters.
    LockQueueFull,
    /// The claim no longer exists. `token` is the oldest holder's fencing token, if the lock is
    /// held.
    LockLost {
        token: Option<u64>,
    },
    /// The lock that guards the write is now held under a newer fencing token, `token`.
    TokenSuperseded {
        token: u64,
    },
    /// The lock that guards the write is not held under the fencing token that the client sent.
    LockNotHeld,
    /// The values that the transaction would return exceed the size limit.
    ResultsTooLong {
        bytes: u64,
    },
    Lease(LeaseRefusal),
    BatchTooLarge(BatchLimit),
    /// The revision is below the last compaction, or its history is not kept.
    Compacted,
    /// The revision is above the cluster's.
    FutureRevision,
    /// A break has no guard that selects a holder, and the lock has several holders.
    SeveralHolders {
        holders: u64,
    },
    /// The counter's value is no decimal 64-bit number.
    NotANumber,
    /// The counter's new value would not be a signed 64-bit number.
    Overflow,
    /// The command would grow a prefix beyond its quota. `quota` is `None` in a replayed outcome.
    QuotaExceeded {
        quota: Option<Quota>,
    },
    /// The quota to remove does not exist.
    QuotaNotFound,
    /// The cluster has the maximum number of quotas.
    TooManyQuotas,
    /// The command needs a later data format than the state has.
    FormatTooOld,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repetition_repeats_no_repetition() {
        let first = Outcome::NodeAllocated { id: 7 };
        let repeated = Outcome::Replayed(Box::new(first));
        let nested = Outcome::Replayed(Box::new(Outcome::Replayed(Box::new(
            Outcome::NodeAllocated { id: 7 },
        ))));
        let read = |outcome: &Outcome| {
            let bytes = postcard::to_stdvec(outcome).unwrap();
            postcard::from_bytes::<Outcome>(&bytes)
        };
        assert!(read(&nested).is_err());
        let after = read(&repeated).unwrap();
        assert!(
            matches!(after, Outcome::Replayed(first) if matches!(*first, Outcome::NodeAllocated { id: 7 }))
        );
    }
}
