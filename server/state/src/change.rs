//! What applying a command changed: the source of events and of the history.
//!
//! These types are stored on disk, so the format rules in [`super::command`] apply.

use std::sync::Arc;

use conclave_shared::MemberAddress;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::locks::Claim;
use super::{Key, LockLimit, LockName, Record, SessionId};

/// A change to a key, a lock or the membership.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    Put {
        key: Key,
        record: Arc<Record>,
        previous: Option<Arc<Record>>,
    },
    Delete {
        key: Key,
        previous: Arc<Record>,
    },
    /// The key's TTL expired.
    Expire {
        key: Key,
        previous: Arc<Record>,
    },
    Lock(ClaimChange),
    /// Members were added or removed, or changed their name, address or voter status.
    Members {
        before: Vec<MemberAddress>,
        after: Vec<MemberAddress>,
    },
}

/// A change to a key, whatever caused it.
#[derive(Debug, Clone, Copy)]
pub struct KeyChange<'a> {
    pub key: &'a Key,
    /// `None` if the key was deleted or has expired.
    pub record: Option<&'a Arc<Record>>,
    /// `None` if the key was created.
    pub previous: Option<&'a Arc<Record>>,
}

impl Change {
    /// Returns the name of the key or lock. It is empty for a change of the membership.
    #[must_use]
    pub fn name(&self) -> &[u8] {
        match self {
            Self::Put { key, .. } | Self::Delete { key, .. } | Self::Expire { key, .. } => key,
            Self::Lock(change) => change.lock.as_bytes(),
            Self::Members { .. } => &[],
        }
    }

    /// Returns `None` for a change to a lock or the membership.
    #[must_use]
    pub const fn of_key(&self) -> Option<KeyChange<'_>> {
        let (key, record, previous) = match self {
            Self::Put {
                key,
                record,
                previous,
            } => (key, Some(record), previous.as_ref()),
            Self::Delete { key, previous } | Self::Expire { key, previous } => {
                (key, None, Some(previous))
            }
            Self::Lock(_) | Self::Members { .. } => return None,
        };
        Some(KeyChange {
            key,
            record,
            previous,
        })
    }
}

/// A change to one claim on a lock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClaimChange {
    pub lock: LockName,
    pub kind: LockChangeKind,
    pub session: SessionId,
    pub owner: Arc<str>,
    /// Name of the node that received the claim from the client.
    pub node: Arc<str>,
    /// The fencing token of the holder that gained or lost the lock; `None` for a waiter.
    pub token: Option<u64>,
    /// Number of waiters after the change.
    pub waiters: u64,
    pub limit: LockLimit,
}

/// A [`ClaimChange`] as it is stored and sent.
#[derive(Serialize, Deserialize)]
struct ClaimChangeForm {
    lock: LockName,
    kind: LockChangeKind,
    session: SessionId,
    owner: Arc<str>,
    node: Arc<str>,
    grant: GrantForm,
    waiters: u64,
}

/// The first two variants have the limit 1, and the encoding of the token before format 6.
#[derive(Serialize, Deserialize)]
enum GrantForm {
    Waiter,
    Holder(u64),
    Format6(Option<u64>, LockLimit),
}

impl Serialize for ClaimChange {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let form = ClaimChangeForm {
            lock: self.lock.clone(),
            kind: self.kind,
            session: self.session,
            owner: self.owner.clone(),
            node: self.node.clone(),
            grant: match (self.token, self.limit) {
                (None, LockLimit::ONE) => GrantForm::Waiter,
                (Some(token), LockLimit::ONE) => GrantForm::Holder(token),
                (token, limit) => GrantForm::Format6(token, limit),
            },
            waiters: self.waiters,
        };
        form.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for ClaimChange {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let form = ClaimChangeForm::deserialize(deserializer)?;
        let (token, limit) = match form.grant {
            GrantForm::Waiter => (None, LockLimit::ONE),
            GrantForm::Holder(token) => (Some(token), LockLimit::ONE),
            GrantForm::Format6(token, limit) => (token, limit),
        };
        Ok(Self {
            lock: form.lock,
            kind: form.kind,
            session: form.session,
            owner: form.owner,
            node: form.node,
            token,
            waiters: form.waiters,
            limit,
        })
    }
}

/// How a claim on a lock changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum LockChangeKind {
    /// The session now holds the lock.
    Granted,
    /// The session joined the queue.
    Queued,
    /// The holder released the lock.
    Released,
    /// The holder did not renew its claim in time.
    Expired,
    /// The lock was released by force.
    Broken,
    /// A waiter left the queue, voluntarily or because its claim expired.
    Left,
}

impl ClaimChange {
    pub(super) fn new(
        lock: &LockName,
        kind: LockChangeKind,
        claim: &Claim,
        token: Option<u64>,
        waiters: usize,
    ) -> Self {
        Self {
            lock: lock.clone(),
            kind,
            session: claim.session,
            owner: claim.owner.clone(),
            node: claim.node.clone(),
            token,
            waiters: waiters as u64,
            limit: claim.limit,
        }
    }
}

/// Everything that one log entry changed; never empty.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeSet {
    /// The entry's log index.
    pub revision: u64,
    pub log_time_ms: u64,
    /// The leader's wall clock when it proposed the entry, milliseconds since 1970; 0 for a change
    /// of the membership, which carries no time.
    pub wall_time_ms: u64,
    /// Name of the node that received the write from the client.
    pub origin: Arc<str>,
    /// The label that the client sent in `Conclave-Client`.
    pub client: Option<Arc<str>>,
    pub changes: Vec<Change>,
}

/// Start of the client label of a restore's change set. The old log's last index follows.
const RESTORED_AFTER: &str = "restored after ";

impl ChangeSet {
    /// Returns the label of the client that has broken a lock with this change.
    #[must_use]
    pub fn breaker_of(&self, change: &ClaimChange) -> Option<&str> {
        let is_broken = change.kind == LockChangeKind::Broken && !self.origin.is_empty();
        self.client.as_deref().filter(|_| is_broken)
    }

    /// Returns the change set of a restore that skips the revisions between `last` and `revision`.
    /// No client can write a set without an origin, so its label can carry `last`: the stored
    /// format, which earlier versions read too, has no field for it.
    #[must_use]
    pub fn of_restore(
        (last, revision): (u64, u64),
        (log_time_ms, wall_time_ms): (u64, u64),
        changes: Vec<Change>,
    ) -> Self {
        Self {
            revision,
            log_time_ms,
            wall_time_ms,
            origin: Arc::default(),
            client: Some(format!("{RESTORED_AFTER}{last}").into()),
            changes,
        }
    }

    /// Returns true if this set is a restore that skipped `revision`. Only the lost cluster can
    /// have used such a revision. The one directly before the restore does not count: that cluster
    /// has not come so far, and a watch from the restore's own revision resumes after it.
    #[must_use]
    pub fn skips(&self, revision: u64) -> bool {
        let end = self.revision.saturating_sub(1);
        self.restored_after()
            .is_some_and(|last| last < revision && revision < end)
    }

    /// Returns true for a set of [`Self::of_restore`].
    #[must_use]
    pub fn is_restore(&self) -> bool {
        self.restored_after().is_some()
    }

    fn restored_after(&self) -> Option<u64> {
        let label = self.client.as_deref().filter(|_| self.origin.is_empty())?;
        label.strip_prefix(RESTORED_AFTER)?.parse().ok()
    }

    /// Estimates the size in memory and on disk, in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        // Never below the encoded size, which a snapshot limits. Numbers and lengths take 48 bytes at most.
        let overhead = |node: &str| 64.max(48 + node.len());
        let record = |record: &Record| {
            let labels = record.content_type().len() + record.author_bytes();
            overhead(record.origin()) + record.value.len() + labels
        };
        let change = |change: &Change| match change {
            Change::Put {
                key,
                record: new,
                previous,
            } => key.len() + record(new) + previous.as_deref().map_or(0, record),
            Change::Delete { key, previous } | Change::Expire { key, previous } => {
                key.len() + record(previous)
            }
            Change::Lock(change) => overhead(&change.node) + change.lock.len() + change.owner.len(),
            Change::Members { before, after } => 256 * (before.len() + after.len()),
        };
        128 + self.changes.iter().map(change).sum::<usize>()
    }
}
