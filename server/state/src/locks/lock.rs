//! A single lock: its holders and its queue of waiters.
//!
//! Claims are granted in the order of their arrival. So the sessions of the holders and then of the
//! waiters ascend, and so do the holders' tokens.

use std::sync::Arc;

use conclave_shared::limits;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};

use crate::SessionId;

/// The number of holders, itself included, that a claim accepts: 1 to [`limits::LOCK_HOLDERS`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub struct LockLimit(u16);

impl LockLimit {
    /// The limit of a mutex.
    pub const ONE: Self = Self(1);

    /// Returns `None` if `holders` is out of range.
    #[must_use]
    pub fn new(holders: u64) -> Option<Self> {
        let holders = u16::try_from(holders).ok()?;
        let range = 1..=limits::LOCK_HOLDERS;
        range.contains(&holders).then_some(Self(holders))
    }

    #[must_use]
    pub const fn get(self) -> u16 {
        self.0
    }

    /// Returns true if the limit allows one more holder than these.
    pub(super) fn has_room(self, holders: &[Holder]) -> bool {
        holders.len() < usize::from(self.0)
    }
}

impl Default for LockLimit {
    fn default() -> Self {
        Self::ONE
    }
}

impl<'de> Deserialize<'de> for LockLimit {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let holders = u16::deserialize(from)?;
        Self::new(holders.into()).ok_or_else(|| D::Error::custom("invalid limit of a lock"))
    }
}

/// A session that holds or waits for a lock. All times are in log time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Claim {
    pub session: SessionId,
    /// The owner name given by the client.
    pub owner: Arc<str>,
    /// Name of the node that received the claim from the client.
    pub node: Arc<str>,
    pub ttl_ms: u64,
    /// When the claim expires unless renewed.
    pub deadline_ms: u64,
    /// When the session acquired the lock or started waiting.
    pub since_ms: u64,
    pub limit: LockLimit,
}

/// A claim that was granted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Holder {
    pub claim: Claim,
    /// The fencing token.
    pub token: u64,
    /// Revision of the grant.
    pub revision: u64,
}

/// A held lock. Free locks are not stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Lock {
    /// Oldest first, and never empty.
    pub holders: Vec<Holder>,
    /// The queue, next holder first. Its length is at most [`limits::LOCK_WAITERS`].
    pub waiters: Vec<Claim>,
}

/// The oldest holder of a lock, as reported to other clients.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HolderInfo {
    pub owner: Arc<str>,
    pub session: SessionId,
    pub node: Arc<str>,
    pub token: u64,
    /// Time until the holder's claim ends unless it is renewed.
    pub ttl_ms: u64,
}

impl Lock {
    /// Returns a lock with one holder whose token is the revision of its grant, as before format 6.
    #[must_use]
    pub fn held(claim: Claim, token: u64) -> Self {
        let holder = Holder {
            claim,
            token,
            revision: token,
        };
        Self {
            holders: vec![holder],
            waiters: Vec::new(),
        }
    }

    /// Returns the holder that was granted first.
    #[must_use]
    pub fn oldest(&self) -> &Holder {
        &self.holders[0]
    }

    /// Describes the oldest holder for other clients.
    #[must_use]
    pub fn held_by(&self, now_ms: u64) -> HolderInfo {
        let Holder { claim, token, .. } = self.oldest();
        HolderInfo {
            owner: claim.owner.clone(),
            session: claim.session,
            node: claim.node.clone(),
            token: *token,
            ttl_ms: claim.deadline_ms.saturating_sub(now_ms),
        }
    }

    /// Returns `None` unless the session holds the lock.
    #[must_use]
    pub fn holder(&self, session: SessionId) -> Option<&Holder> {
        self.holders.get(self.holder_index(session)?)
    }

    /// Returns `None` unless the lock is held under this token.
    #[must_use]
    pub fn holder_of_token(&self, token: u64) -> Option<&Holder> {
        let found = self.holders.binary_search_by_key(&token, |it| it.token);
        self.holders.get(found.ok()?)
    }

    /// Returns the claim of a holder or waiter.
    #[must_use]
    pub fn claim(&self, session: SessionId) -> Option<&Claim> {
        match self.holder(session) {
            Some(holder) => Some(&holder.claim),
            None => self.waiters.get(self.queue_index(session)?),
        }
    }

    /// Returns a waiter's queue position, from 1.
    #[must_use]
    pub fn position(&self, session: SessionId) -> Option<u64> {
        Some(self.queue_index(session)? as u64 + 1)
    }

    /// Returns the lowest limit of any holder.
    pub(crate) fn limit(&self) -> LockLimit {
        let each = self.holders.iter().map(|holder| holder.claim.limit);
        each.min().unwrap_or(LockLimit(limits::LOCK_HOLDERS))
    }

    pub(super) fn holder_index(&self, session: SessionId) -> Option<usize> {
        self.holders
            .binary_search_by_key(&session, |holder| holder.claim.session)
            .ok()
    }

    pub(super) fn queue_index(&self, session: SessionId) -> Option<usize> {
        self.waiters
            .binary_search_by_key(&session, |waiter| waiter.session)
            .ok()
    }
}
