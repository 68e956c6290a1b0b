//! Builds the operations on locks that have one encoding before format 6, and another from then on.
//!
//! A retry is recognised by its encoding, and may cross the switch. So a request keeps the older
//! encoding where that can express it, and a named owner is no part of its fingerprint.

#![warn(clippy::wildcard_enum_match_arm)]

use std::borrow::Cow;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{LockLimit, LockName, Op, Release, SessionId};

/// A renewal or release that is refused unless its session has this owner.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnerRequest {
    pub lock: LockName,
    pub session: SessionId,
    pub owner: Arc<str>,
    pub action: OwnerAction,
}

/// What an [`OwnerRequest`] does with its session.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum OwnerAction {
    /// As [`Op::RenewLock`].
    Renew,
    /// As [`Op::AcquireLock`] with a session.
    Reacquire { ttl_ms: u64, queue: bool },
    /// As [`Release::Claim`].
    Release { token: Option<u64> },
}

impl OwnerRequest {
    /// Returns the operation that does the same, but compares no owner.
    pub(crate) fn plain_op(&self) -> Op {
        let (lock, session) = (self.lock.clone(), self.session);
        match self.action {
            OwnerAction::Renew => Op::RenewLock { lock, session },
            OwnerAction::Reacquire { ttl_ms, queue } => Op::AcquireLock {
                lock,
                owner: self.owner.clone(),
                ttl_ms,
                session: Some(session),
                queue,
            },
            OwnerAction::Release { token } => {
                let session = Some(session);
                let by = Release::Claim { session, token };
                Op::ReleaseLock { lock, by }
            }
        }
    }
}

impl Op {
    /// Returns the operation that claims a lock, or renews the claim of `session`. That claim keeps
    /// the limit that it began with.
    #[must_use]
    pub fn acquire(
        lock: LockName,
        owner: Arc<str>,
        ttl_ms: u64,
        session: Option<SessionId>,
        queue: bool,
        limit: LockLimit,
    ) -> Self {
        if limit == LockLimit::ONE || session.is_some() {
            return Self::AcquireLock {
                lock,
                owner,
                ttl_ms,
                session,
                queue,
            };
        }
        Self::AcquireShared {
            lock,
            owner,
            ttl_ms,
            queue,
            limit,
        }
    }

    /// Makes a renewal or release of a session compare its owner, which needs format 6. Any other
    /// operation stays as it is.
    #[must_use]
    pub fn naming_owner(self, owner: Arc<str>) -> Self {
        let Some((lock, session, action)) = self.session_action() else {
            return self;
        };
        Self::AsOwner(OwnerRequest {
            lock: lock.clone(),
            session,
            owner,
            action,
        })
    }

    fn session_action(&self) -> Option<(&LockName, SessionId, OwnerAction)> {
        if let Self::RenewLock { lock, session } = self {
            return Some((lock, *session, OwnerAction::Renew));
        }
        if let Self::AcquireLock {
            ref lock,
            ttl_ms,
            session,
            queue,
            ..
        } = *self
        {
            return Some((lock, session?, OwnerAction::Reacquire { ttl_ms, queue }));
        }
        if let Self::ReleaseLock { lock, by } = self
            && let Release::Claim { session, token } = *by
        {
            return Some((lock, session?, OwnerAction::Release { token }));
        }
        None
    }

    /// Undoes [`Self::naming_owner`].
    #[must_use]
    pub fn without_owner(&self) -> Cow<'_, Self> {
        if let Self::AsOwner(request) = self {
            return Cow::Owned(request.plain_op());
        }
        Cow::Borrowed(self)
    }
}
