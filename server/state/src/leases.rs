//! Leases: deadlines that many keys can share. The key space has the index from lease to keys.

use std::fmt;
use std::sync::Arc;

use conclave_shared::limits;
use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::RequestId;

/// Generated ids have this many bits, so that a JavaScript number holds them exactly.
const ID_BITS: u32 = 53;

/// The id of a lease; never 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LeaseId(pub u64);

impl fmt::Display for LeaseId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

/// What the end of a lease does to its keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeaseKind {
    /// The keys are deleted.
    Plain,
}

/// One lease.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    pub kind: LeaseKind,
    pub ttl_ms: u64,
    /// Log time at which the lease ends unless it is renewed.
    pub deadline_ms: u64,
    /// Log index of the grant.
    pub created: u64,
    /// Name of the token that the lease was granted to; `None` on an open cluster.
    pub owner: Option<Arc<str>>,
}

impl Lease {
    /// Returns true if `user` may renew and revoke the lease, and see its keys. `None` stands for
    /// `admin`, and for every client of an open cluster.
    #[must_use]
    pub fn is_open_to(&self, user: Option<&str>) -> bool {
        user.is_none() || user == self.owner.as_deref()
    }

    /// Returns the time until the lease ends, at log time `now_ms`.
    #[must_use]
    pub const fn remaining_ms(&self, now_ms: u64) -> u64 {
        self.deadline_ms.saturating_sub(now_ms)
    }
}

/// A lease and the user who renews or revokes it. The owner is checked when the command is applied,
/// because a chosen id can pass to another owner.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseAccess {
    pub id: LeaseId,
    /// See [`Lease::is_open_to`].
    pub user: Option<Arc<str>>,
}

/// Why a command that names a lease changed nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum LeaseRefusal {
    #[error("the lease {0} has ended or never existed")]
    Gone(LeaseId),
    #[error("the lease {0} exists")]
    Exists(LeaseId),
    #[error("the lease {0} belongs to another token")]
    NotOwner(LeaseId),
    #[error("the cluster has reached its limit of {} leases", limits::LEASES)]
    TooManyLeases,
    #[error("the lease {0} would have more than the limit of {most} keys", most = limits::LEASE_KEYS)]
    TooManyKeys(LeaseId),
}

/// All leases at one log index.
#[derive(Debug, Clone, Default)]
pub struct Leases {
    leases: OrdMap<LeaseId, Lease>,
    deadlines: OrdSet<(u64, LeaseId)>,
    hash: u64,
}

impl Leases {
    /// Returns an id that no lease has, derived from the command that asks for it.
    pub(super) fn free_id(&self, index: u64, request: &RequestId) -> LeaseId {
        let mut seed = index;
        loop {
            seed = xxh3_64_with_seed(request.as_str().as_bytes(), seed);
            let id = LeaseId(seed >> (u64::BITS - ID_BITS));
            if id.0 != 0 && !self.leases.contains_key(&id) {
                return id;
            }
        }
    }

    pub(super) fn grant(&mut self, id: LeaseId, lease: Lease) -> Result<(), LeaseRefusal> {
        if self.leases.contains_key(&id) {
            return Err(LeaseRefusal::Exists(id));
        }
        if self.len() >= limits::LEASES {
            return Err(LeaseRefusal::TooManyLeases);
        }
        self.insert(id, lease);
        Ok(())
    }

    /// Starts a lease's TTL again, and returns that TTL.
    pub(super) fn renew(&mut self, access: &LeaseAccess, now_ms: u64) -> Result<u64, LeaseRefusal> {
        let mut lease = self.take(access)?;
        let ttl_ms = lease.ttl_ms;
        lease.deadline_ms = now_ms.saturating_add(ttl_ms);
        self.insert(access.id, lease);
        Ok(ttl_ms)
    }

    /// Removes a lease if the user may.
    pub(super) fn take(&mut self, access: &LeaseAccess) -> Result<Lease, LeaseRefusal> {
        let id = access.id;
        match self.get(id) {
            Some(lease) if !lease.is_open_to(access.user.as_deref()) => {
                Err(LeaseRefusal::NotOwner(id))
            }
            _ => self.remove(id).ok_or(LeaseRefusal::Gone(id)),
        }
    }

    /// Removes the lease with the earliest deadline, if that has passed at log time `now_ms`.
    pub(super) fn take_due(&mut self, now_ms: u64) -> Option<LeaseId> {
        let &(_, id) = self.deadlines.get_min().filter(|(at, _)| *at <= now_ms)?;
        self.remove(id).map(|_| id)
    }

    pub(super) fn insert(&mut self, id: LeaseId, lease: Lease) {
        self.remove(id);
        self.hash = self.hash.wrapping_add(hash(id, &lease));
        self.deadlines.insert((lease.deadline_ms, id));
        self.leases.insert(id, lease);
    }

    fn remove(&mut self, id: LeaseId) -> Option<Lease> {
        let lease = self.leases.remove(&id)?;
        self.hash = self.hash.wrapping_sub(hash(id, &lease));
        self.deadlines.remove(&(lease.deadline_ms, id));
        Some(lease)
    }

    pub(super) fn next_deadline_ms(&self) -> Option<u64> {
        self.deadlines.get_min().map(|(at, _)| *at)
    }

    pub(super) const fn hash(&self) -> u64 {
        self.hash
    }

    #[must_use]
    pub fn get(&self, id: LeaseId) -> Option<&Lease> {
        self.leases.get(&id)
    }

    /// Returns the leases from `start` on, in the order of their ids.
    pub fn from(&self, start: LeaseId) -> impl Iterator<Item = (LeaseId, &Lease)> {
        self.leases.range(start..).map(|(id, lease)| (*id, lease))
    }

    #[must_use]
    pub fn len(&self) -> usize {
        self.leases.len()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.leases.is_empty()
    }
}

fn hash(id: LeaseId, lease: &Lease) -> u64 {
    let numbers = [id.0, lease.ttl_ms, lease.deadline_ms, lease.created];
    let seed = xxh3_64_with_seed(numbers.map(u64::to_le_bytes).as_flattened(), 0);
    xxh3_64_with_seed(lease.owner.as_deref().unwrap_or("").as_bytes(), seed)
}
