//! A single lock: its holder and its queue of waiters.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::SessionId;

/// A session that holds or waits for a lock. All times are in log time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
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
}

/// A held lock. Free locks are not stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lock {
    pub holder: Claim,
    /// The fencing token: log index of the holder's grant.
    pub token: u64,
    /// The queue, next holder first. Its length is at most
    /// [`conclave_shared::limits::LOCK_WAITERS`].
    pub waiters: Vec<Claim>,
}

/// The holder of a lock, as reported to other clients.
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
    /// Describes the holder for other clients.
    #[must_use]
    pub fn held_by(&self, now_ms: u64) -> HolderInfo {
        HolderInfo {
            owner: self.holder.owner.clone(),
            session: self.holder.session,
            node: self.holder.node.clone(),
            token: self.token,
            ttl_ms: self.holder.deadline_ms.saturating_sub(now_ms),
        }
    }

    /// Returns a waiter's queue position, from 1.
    #[must_use]
    pub fn position(&self, session: SessionId) -> Option<u64> {
        Some(self.queue_index(session)? as u64 + 1)
    }

    /// Returns a waiter's index in the queue, which is sorted by session.
    pub(super) fn queue_index(&self, session: SessionId) -> Option<usize> {
        self.waiters
            .binary_search_by_key(&session, |waiter| waiter.session)
            .ok()
    }

    pub(super) fn claim_mut(&mut self, session: SessionId) -> Option<&mut Claim> {
        if self.holder.session == session {
            return Some(&mut self.holder);
        }
        let index = self.queue_index(session)?;
        self.waiters.get_mut(index)
    }
}
