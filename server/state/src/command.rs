//! Commands: the form in which writes are stored in the Raft log.
//!
//! The encoding identifies fields and variants by position. New variants must be added at the end;
//! any other change requires a new format version in `conclave_core::storage::codec`, whose golden tests detect
//! such changes.

#![warn(clippy::wildcard_enum_match_arm)]

use std::borrow::Borrow;
use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use bytes::Bytes;
use conclave_shared::limits;
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

use super::{
    Batch, Key, LeaseAccess, LeaseId, LockLimit, OwnerRequest, RequestId, TxnCommand, texts,
};

/// The name of a lock: UTF-8, 1 to 256 bytes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LockName(SmolStr);

/// Why a lock name is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidLockName {
    #[error("lock name is empty; use 1 to {} bytes", limits::LOCK_NAME_BYTES)]
    Empty,
    #[error("lock name of {0} bytes is above the limit of {limit} bytes", limit = limits::LOCK_NAME_BYTES)]
    TooLong(usize),
}

impl TryFrom<&str> for LockName {
    type Error = InvalidLockName;

    fn try_from(text: &str) -> Result<Self, InvalidLockName> {
        match text.len() {
            0 => Err(InvalidLockName::Empty),
            n if n > limits::LOCK_NAME_BYTES => Err(InvalidLockName::TooLong(n)),
            _ => Ok(Self(text.into())),
        }
    }
}

impl Deref for LockName {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl AsRef<[u8]> for LockName {
    fn as_ref(&self) -> &[u8] {
        self.0.as_bytes()
    }
}

impl Borrow<str> for LockName {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for LockName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&*self.0, f)
    }
}

impl fmt::Display for LockName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The id of a claim, which is one client's hold on a lock or position in its queue. It is never
/// reused, and from format 6 on it is no revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SessionId(pub u64);

impl fmt::Display for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

/// A write is applied only while `lock` is held under `token` (`Conclave-Lock`).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Guard {
    pub lock: LockName,
    pub token: u64,
}

/// The content type a value was written with, at most 255 bytes, as the client sent it.
pub type ContentType = Arc<str>;

/// What must hold for a write of one key to be applied; an empty condition always holds.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct KeyCondition {
    /// The key exists (true) or does not (false).
    pub exists: Option<bool>,
    /// The key's last write has this revision.
    pub mod_revision: Option<u64>,
    /// The key has exactly this value.
    pub value: Option<Bytes>,
}

impl KeyCondition {
    /// Returns true when no condition is set.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub(super) fn bytes(&self) -> usize {
        self.value.as_ref().map_or(0, Bytes::len)
    }
}

/// One value to be written.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Put {
    pub key: Key,
    pub value: Bytes,
    #[serde(deserialize_with = "texts::decode")]
    pub content_type: ContentType,
    pub lifetime: Lifetime,
}

/// How long a key lasts unless it is written again. The first two variants have the encoding of an
/// `Option`, which this field was in format 3.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Lifetime {
    Forever,
    /// Milliseconds of log time.
    Ttl(u64),
    Lease(LeaseId),
}

impl From<Option<u64>> for Lifetime {
    fn from(ttl_ms: Option<u64>) -> Self {
        ttl_ms.map_or(Self::Forever, Self::Ttl)
    }
}

impl Lifetime {
    pub(super) const fn lease(self) -> Option<LeaseId> {
        match self {
            Self::Lease(id) => Some(id),
            Self::Forever | Self::Ttl(_) => None,
        }
    }
}

impl Put {
    pub(super) const fn lease(&self) -> Option<LeaseId> {
        self.lifetime.lease()
    }

    pub(super) fn bytes(&self) -> usize {
        self.key.len() + self.value.len()
    }
}

/// What a command does.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Op {
    /// Writes one key if `condition` holds; otherwise the rejection includes the current record.
    Put {
        put: Put,
        condition: KeyCondition,
        return_previous: bool,
    },
    /// Writes several keys at one revision. If a key appears twice, the last value wins.
    PutMany {
        puts: Vec<Put>,
    },
    /// Removes one key if `condition` holds.
    Delete {
        key: Key,
        condition: KeyCondition,
        return_previous: bool,
    },
    /// Removes every key that starts with `prefix`, or none if their number exceeds the limit.
    DeletePrefix {
        prefix: String,
    },
    /// Allocates a Raft id for a new data directory. The id is this entry's index, so it is never
    /// reused.
    AllocateNode {
        name: Arc<str>,
    },
    /// Settles a request id: returns its outcome, or withdraws it so that it can never be applied.
    SettleRequest {
        id: RequestId,
    },
    /// Runs one of two lists of operations atomically, depending on the conditions.
    Transaction(TxnCommand),
    /// Claims a lock, or renews the existing claim of `session`.
    AcquireLock {
        lock: LockName,
        owner: Arc<str>,
        ttl_ms: u64,
        session: Option<SessionId>,
        /// Joins the queue if the lock is held.
        queue: bool,
    },
    /// Resets a claim's TTL.
    RenewLock {
        lock: LockName,
        session: SessionId,
    },
    /// As [`Self::RenewLock`] for claims that a node keeps alive for open connections.
    KeepClaims {
        claims: Vec<(LockName, SessionId)>,
    },
    /// Releases a lock, leaves its queue, or releases it by force.
    ReleaseLock {
        lock: LockName,
        by: Release,
    },
    /// Advances log time and expires keys, leases and claims. Only the leader proposes it.
    Tick,
    /// Raises the cluster's data format. Only the leader proposes it.
    RaiseFormat {
        format: u8,
    },
    /// Creates a lease, under a generated id if `id` is `None`.
    GrantLease {
        id: Option<LeaseId>,
        ttl_ms: u64,
        owner: Option<Arc<str>>,
    },
    /// Starts the TTLs of leases again.
    RenewLeases {
        leases: Vec<LeaseAccess>,
    },
    /// Ends a lease and deletes its keys.
    RevokeLease(LeaseAccess),
    Batch(Batch),
    /// Raises the revision below which the etcd API refuses reads and watches. History is kept.
    Compact {
        revision: u64,
    },
    /// Makes a new claim with a limit above 1. See [`Self::acquire`].
    AcquireShared {
        lock: LockName,
        owner: Arc<str>,
        ttl_ms: u64,
        queue: bool,
        limit: LockLimit,
    },
    /// See [`Self::naming_owner`].
    AsOwner(OwnerRequest),
    /// Adds to a key's decimal number. An absent key counts as 0, and only that one gets the content
    /// type and the lifetime.
    Increment {
        key: Key,
        by: i64,
        #[serde(deserialize_with = "texts::decode")]
        content_type: ContentType,
        lifetime: Lifetime,
    },
    /// Sets the quota of a prefix, or removes it if there is no limit.
    SetQuota {
        prefix: String,
        limit_bytes: Option<u64>,
    },
    /// Raises the floor below which every node hides and deletes its history.
    EraseHistory,
}

/// Selects the claim to release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Release {
    /// The claim that matches every given field. A waiter has no token, so only `session` can
    /// select it.
    Claim {
        session: Option<SessionId>,
        token: Option<u64>,
    },
    /// A holder's claim, regardless of session. If the command has a guard on the same lock, that
    /// guard's token selects the holder. Otherwise the lock must have only one.
    Break,
}

impl Op {
    /// Returns the size of the operation's keys and values, and of the entries of a long transaction.
    #[must_use]
    pub fn bytes(&self) -> usize {
        match self {
            Self::Put { put, condition, .. } => put.bytes() + condition.bytes(),
            Self::PutMany { puts } => puts.iter().map(Put::bytes).sum(),
            Self::Delete { key, condition, .. } => key.len() + condition.bytes(),
            Self::DeletePrefix { prefix } | Self::SetQuota { prefix, .. } => prefix.len(),
            Self::Increment { key, .. } => key.len(),
            Self::AllocateNode { name } => name.len(),
            Self::SettleRequest { id } => id.as_str().len(),
            Self::Transaction(transaction) => transaction.bytes(),
            Self::AcquireLock { lock, owner, .. }
            | Self::AcquireShared { lock, owner, .. }
            | Self::AsOwner(OwnerRequest { lock, owner, .. }) => lock.len() + owner.len(),
            Self::RenewLock { lock, .. } | Self::ReleaseLock { lock, .. } => lock.len(),
            Self::KeepClaims { claims } => claims.iter().map(|(lock, _)| lock.len() + 1).sum(),
            Self::RenewLeases { leases } => leases.len(),
            Self::Batch(batch) => batch.bytes(),
            Self::Tick
            | Self::RaiseFormat { .. }
            | Self::GrantLease { .. }
            | Self::RevokeLease(_)
            | Self::Compact { .. }
            | Self::EraseHistory => 0,
        }
    }
}

/// Payload of one log entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Command {
    /// Log time of the proposal, in milliseconds. Log time is the cluster's clock for all
    /// deadlines: each leader continues from the last applied log time, using its monotonic clock.
    pub log_time_ms: u64,
    /// The leader's wall clock, milliseconds since 1970. For display, for retention, and for
    /// the first session of format 6.
    pub wall_time_ms: u64,
    pub request_id: RequestId,
    /// An index that was committed when the origin node received the write. Used to refuse a possible
    /// retry whose first outcome may have been evicted from the request table.
    pub taken_at: u64,
    /// Name of the node that received the write from the client.
    #[serde(deserialize_with = "texts::decode")]
    pub origin: Arc<str>,
    /// The label that the client sent in `Conclave-Client`, at most 64 bytes.
    #[serde(default, deserialize_with = "texts::decode_optional")]
    pub client: Option<Arc<str>>,
    /// The lock that must be held for the command to be applied.
    pub guard: Option<Guard>,
    pub op: Op,
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.op {
            Op::Put { put, .. } => write!(f, "put `{}`", put.key),
            Op::PutMany { puts } => write!(f, "put {} keys", puts.len()),
            Op::Delete { key, .. } => write!(f, "delete `{key}`"),
            Op::DeletePrefix { prefix } => write!(f, "delete prefix `{prefix}`"),
            Op::AllocateNode { name } => write!(f, "allocate an id for `{name}`"),
            Op::SettleRequest { id } => write!(f, "settle request `{id}`"),
            Op::Transaction(_) => f.write_str("transaction"),
            Op::AcquireLock { lock, .. } | Op::AcquireShared { lock, .. } => {
                write!(f, "acquire lock `{lock}`")
            }
            Op::RenewLock { lock, .. } => write!(f, "renew lock `{lock}`"),
            Op::KeepClaims { claims } => write!(f, "keep {} claims", claims.len()),
            Op::ReleaseLock { lock, .. } => write!(f, "release lock `{lock}`"),
            Op::Tick => f.write_str("tick"),
            Op::RaiseFormat { format } => write!(f, "raise the format to {format}"),
            Op::GrantLease { .. } => f.write_str("grant a lease"),
            Op::RenewLeases { leases } => write!(f, "renew {} leases", leases.len()),
            Op::RevokeLease(access) => write!(f, "revoke lease {}", access.id),
            Op::Batch(_) => f.write_str("batch"),
            Op::Compact { revision } => write!(f, "compact to revision {revision}"),
            Op::AsOwner(request) => write!(f, "renew or release lock `{}`", request.lock),
            Op::Increment { key, by, .. } => write!(f, "add {by} to `{key}`"),
            Op::SetQuota { prefix, .. } => write!(f, "change the quota of `{prefix}`"),
            Op::EraseHistory => f.write_str("erase the history"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::InvalidKey;

    #[test]
    fn keys_have_1_to_1024_bytes() {
        assert_eq!(Key::try_from(""), Err(InvalidKey::Empty));
        assert!(Key::try_from("k".repeat(1024).as_str()).is_ok());
        assert_eq!(
            Key::try_from("k".repeat(1025).as_str()),
            Err(InvalidKey::TooLong {
                bytes: 1025,
                limit: 1024
            })
        );
        assert_ne!(Key::try_from("/a").unwrap(), Key::try_from("a").unwrap());
        assert!(Key::try_from("a/b/../c").is_ok(), "a key is never a path");
    }

    #[test]
    fn the_value_of_a_condition_counts_in_the_size_of_a_write() {
        let key = Key::try_from("key").unwrap();
        let condition = KeyCondition {
            value: Some(vec![0; 5_000].into()),
            ..KeyCondition::default()
        };
        let put = Op::Put {
            put: Put {
                key: key.clone(),
                value: Bytes::from_static(b"v"),
                content_type: "text/plain".into(),
                lifetime: Lifetime::Forever,
            },
            condition: condition.clone(),
            return_previous: false,
        };
        let delete = Op::Delete {
            key,
            condition,
            return_previous: false,
        };
        assert_eq!((put.bytes(), delete.bytes()), (5_004, 5_003));
    }
}
