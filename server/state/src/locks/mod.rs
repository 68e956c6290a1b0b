//! The lock table: holders, waiters and deadlines.
//!
//! Locks are granted in request order. A claim is a session that holds or waits for one lock. Every
//! claim expires unless it is renewed. The fencing token is the log index of the grant, so tokens
//! strictly increase per lock and never decrease across locks (Kleppmann, "How to do distributed
//! locking", 2016; Chubby §2.4 calls it a sequencer).

mod lock;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use conclave_shared::limits;
use imbl::{OrdMap, OrdSet};
use xxhash_rust::xxh3::xxh3_64;

use super::change::{Change, ClaimChange, LockChangeKind};
use super::{Guard, LockName, Outcome, Rejection, Release, SessionId};

pub use lock::{Claim, HolderInfo, Lock};

/// All locks that are held.
#[derive(Debug, Clone, Default)]
pub struct Locks {
    locks: OrdMap<LockName, Lock>,
    ledger: ClaimIndex,
}

/// The deadline index and digest of all claims. Updated per claim, because queues may be long and
/// renewals are frequent.
#[derive(Debug, Clone, Default)]
struct ClaimIndex {
    deadlines: OrdSet<(u64, LockName, SessionId)>,
    hash: u64,
}

impl ClaimIndex {
    /// Indexes a claim. Only a holder's claim has a token.
    fn enter(&mut self, name: &LockName, claim: &Claim, token: Option<u64>) {
        self.hash = self.hash.wrapping_add(hash(name, claim, token));
        self.deadlines
            .insert((claim.deadline_ms, name.clone(), claim.session));
    }

    fn strike(&mut self, name: &LockName, claim: &Claim, token: Option<u64>) {
        self.hash = self.hash.wrapping_sub(hash(name, claim, token));
        self.deadlines
            .remove(&(claim.deadline_ms, name.clone(), claim.session));
    }
}

/// The log index and log time of the command being applied, and the list that collects its changes.
pub(super) struct LockContext<'a> {
    pub(super) index: u64,
    pub(super) now_ms: u64,
    pub(super) changes: &'a mut Vec<Change>,
}

/// A request to acquire a lock.
pub(super) struct ClaimOptions<'a> {
    pub(super) owner: &'a Arc<str>,
    pub(super) node: &'a Arc<str>,
    pub(super) ttl_ms: u64,
    pub(super) session: Option<SessionId>,
    pub(super) queue: bool,
}

impl Locks {
    pub(super) fn acquire(
        &mut self,
        moment: &mut LockContext<'_>,
        name: &LockName,
        options: &ClaimOptions<'_>,
    ) -> Outcome {
        if let Some(session) = options.session {
            return self.reacquire(moment, name, session, options.ttl_ms);
        }
        let session = SessionId(moment.index);
        let claim = Claim {
            session,
            owner: options.owner.clone(),
            node: options.node.clone(),
            ttl_ms: options.ttl_ms,
            deadline_ms: moment.now_ms + options.ttl_ms,
            since_ms: moment.now_ms,
        };
        let Some(lock) = self.locks.get_mut(name) else {
            let token = moment.fencing_token();
            moment.note(name, LockChangeKind::Granted, &claim, Some(token), 0);
            self.restore(
                name,
                Lock {
                    holder: claim,
                    token,
                    waiters: Vec::new(),
                },
            );
            return granted(session, token, options.ttl_ms);
        };
        let (holder, position) = (lock.held_by(moment.now_ms), lock.waiters.len() as u64 + 1);
        if !options.queue {
            return Outcome::Rejected(Rejection::LockHeld {
                holder: Some(holder),
                position,
            });
        }
        if lock.waiters.len() >= limits::LOCK_WAITERS {
            return Outcome::Rejected(Rejection::LockQueueFull);
        }
        let waiters = lock.waiters.len() + 1;
        moment.note(name, LockChangeKind::Queued, &claim, None, waiters);
        self.ledger.enter(name, &claim, None);
        lock.waiters.push(claim);
        Outcome::LockQueued {
            session,
            position,
            holder: Some(holder),
        }
    }

    /// Renews the claim of `session`: a holder keeps its token, a waiter its queue position.
    fn reacquire(
        &mut self,
        moment: &LockContext<'_>,
        name: &LockName,
        session: SessionId,
        ttl_ms: u64,
    ) -> Outcome {
        self.restart(name, session, moment.now_ms, Some(ttl_ms));
        self.claim_status(name, session, moment.now_ms)
    }

    pub(super) fn renew(
        &mut self,
        moment: &LockContext<'_>,
        name: &LockName,
        session: SessionId,
    ) -> Outcome {
        self.restart(name, session, moment.now_ms, None);
        self.claim_status(name, session, moment.now_ms)
    }

    /// Renews claims, and returns those that no longer exist.
    pub(super) fn keep(
        &mut self,
        moment: &LockContext<'_>,
        claims: &[(LockName, SessionId)],
    ) -> Outcome {
        let mut lost = Vec::new();
        for (name, session) in claims {
            if !self.restart(name, *session, moment.now_ms, None) {
                lost.push((name.clone(), *session));
            }
        }
        Outcome::ClaimsKept { lost }
    }

    fn claim_status(&self, name: &LockName, session: SessionId, now_ms: u64) -> Outcome {
        let lock = self.locks.get(name);
        match lock {
            Some(lock) if lock.holder.session == session => granted(
                session,
                lock.token,
                lock.holder.deadline_ms.saturating_sub(now_ms),
            ),
            Some(lock) => match lock.position(session) {
                Some(position) => Outcome::LockQueued {
                    session,
                    position,
                    holder: Some(lock.held_by(now_ms)),
                },
                None => lost(Some(lock)),
            },
            None => lost(None),
        }
    }

    /// Resets a claim's TTL. Returns false if there is no such claim.
    fn restart(
        &mut self,
        name: &LockName,
        session: SessionId,
        now_ms: u64,
        ttl_ms: Option<u64>,
    ) -> bool {
        // Check before `get_mut`, which may copy the lock.
        let exists =
            |lock: &Lock| lock.holder.session == session || lock.queue_index(session).is_some();
        if !self.locks.get(name).is_some_and(exists) {
            return false;
        }
        let Some(lock) = self.locks.get_mut(name) else {
            return false;
        };
        let token = (lock.holder.session == session).then_some(lock.token);
        let Some(claim) = lock.claim_mut(session) else {
            return false;
        };
        self.ledger.strike(name, claim, token);
        claim.ttl_ms = ttl_ms.unwrap_or(claim.ttl_ms);
        claim.deadline_ms = claim.deadline_ms.max(now_ms + claim.ttl_ms);
        self.ledger.enter(name, claim, token);
        true
    }

    pub(super) fn release(
        &mut self,
        moment: &mut LockContext<'_>,
        name: &LockName,
        by: &Release,
    ) -> Outcome {
        let Some(lock) = self.locks.get(name) else {
            return lost(None);
        };
        match by {
            Release::Break => {
                self.end_holder(moment, name, LockChangeKind::Broken);
            }
            Release::Claim { session, token } => {
                let is_holder = session.is_none_or(|session| session == lock.holder.session)
                    && token.is_none_or(|token| token == lock.token)
                    && (session.is_some() || token.is_some());
                if is_holder {
                    self.end_holder(moment, name, LockChangeKind::Released);
                } else {
                    let waits = session.filter(|s| token.is_none() && lock.position(*s).is_some());
                    let Some(session) = waits else {
                        return lost(Some(lock));
                    };
                    self.end_waiter(moment, name, session);
                }
            }
        }
        Outcome::LockReleased {
            revision: moment.index,
        }
    }

    /// Removes up to `most` expired claims, and returns their number.
    pub(super) fn expire(&mut self, moment: &mut LockContext<'_>, most: usize) -> usize {
        let mut ended = 0;
        while ended < most {
            let due = self
                .ledger
                .deadlines
                .get_min()
                .filter(|(at, ..)| *at <= moment.now_ms);
            let Some((_, name, session)) = due.cloned() else {
                break;
            };
            let holds = self
                .locks
                .get(&name)
                .is_some_and(|lock| lock.holder.session == session);
            if holds {
                self.end_holder(moment, &name, LockChangeKind::Expired);
            } else {
                self.end_waiter(moment, &name, session);
            }
            ended += 1;
        }
        ended
    }

    /// Ends the holder's claim and grants the lock to the first unexpired waiter.
    fn end_holder(&mut self, moment: &mut LockContext<'_>, name: &LockName, kind: LockChangeKind) {
        let Some(lock) = self.locks.get_mut(name) else {
            return;
        };
        self.ledger.strike(name, &lock.holder, Some(lock.token));
        moment.note(
            name,
            kind,
            &lock.holder,
            Some(lock.token),
            lock.waiters.len(),
        );
        let over = lock
            .waiters
            .iter()
            .take_while(|waiter| waiter.deadline_ms <= moment.now_ms)
            .count();
        let mut left = lock.waiters.len();
        for waiter in lock.waiters.drain(..over) {
            left -= 1;
            self.ledger.strike(name, &waiter, None);
            moment.note(name, LockChangeKind::Left, &waiter, None, left);
        }
        if lock.waiters.is_empty() {
            self.locks.remove(name);
            return;
        }
        let mut next = lock.waiters.remove(0);
        self.ledger.strike(name, &next, None);
        next.deadline_ms = moment.now_ms + next.ttl_ms;
        next.since_ms = moment.now_ms;
        let token = moment.fencing_token();
        let left = lock.waiters.len();
        self.ledger.enter(name, &next, Some(token));
        moment.note(name, LockChangeKind::Granted, &next, Some(token), left);
        lock.holder = next;
        lock.token = token;
    }

    fn end_waiter(&mut self, moment: &mut LockContext<'_>, name: &LockName, session: SessionId) {
        let Some(lock) = self.locks.get_mut(name) else {
            return;
        };
        if let Some(index) = lock.queue_index(session) {
            let claim = lock.waiters.remove(index);
            self.ledger.strike(name, &claim, None);
            moment.note(name, LockChangeKind::Left, &claim, None, lock.waiters.len());
        }
    }

    /// Drops all waiters, and gives every holder a new session and token. Deadlines stay.
    pub(super) fn supersede_all(&mut self, moment: &mut LockContext<'_>) {
        for (name, lock) in &std::mem::take(self).locks {
            for (left, waiter) in (0..lock.waiters.len()).rev().zip(&lock.waiters) {
                moment.note(name, LockChangeKind::Left, waiter, None, left);
            }
            let (token, kind) = (moment.index, LockChangeKind::Broken);
            moment.note(name, kind, &lock.holder, Some(lock.token), 0);
            let holder = Claim {
                session: SessionId(moment.index),
                ..lock.holder.clone()
            };
            moment.note(name, LockChangeKind::Granted, &holder, Some(token), 0);
            let waiters = Vec::new();
            self.restore(
                name,
                Lock {
                    holder,
                    token,
                    waiters,
                },
            );
        }
    }

    /// Returns a rejection unless the guard's lock is held under its token.
    pub(super) fn refuse(&self, guard: &Guard) -> Option<Rejection> {
        match self.locks.get(&guard.lock) {
            Some(lock) if lock.token == guard.token => None,
            Some(lock) if lock.token > guard.token => {
                Some(Rejection::TokenSuperseded { token: lock.token })
            }
            Some(_) | None => Some(Rejection::LockNotHeld),
        }
    }
}

impl Locks {
    /// Returns the named lock, or `None` if it is free.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Lock> {
        self.locks.get(name)
    }

    /// Returns the locks from `start` on, in byte order.
    pub fn from<'a>(&'a self, start: &'a str) -> impl Iterator<Item = (&'a LockName, &'a Lock)> {
        use std::ops::Bound;
        self.locks
            .range::<_, str>((Bound::Included(start), Bound::Unbounded))
    }

    /// Returns the number of locks that are held.
    #[must_use]
    pub fn len(&self) -> usize {
        self.locks.len()
    }

    /// Returns the number of holders and waiters.
    pub(super) fn claims(&self) -> usize {
        self.ledger.deadlines.len()
    }

    /// Returns true when no lock is held.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.locks.is_empty()
    }

    /// Returns a digest of all locks and claims, maintained incrementally like the key digest.
    #[must_use]
    pub const fn hash(&self) -> u64 {
        self.ledger.hash
    }

    /// Returns the earliest deadline of any claim, in log time.
    #[must_use]
    pub fn next_deadline_ms(&self) -> Option<u64> {
        self.ledger.deadlines.get_min().map(|(at, ..)| *at)
    }

    /// Restores one lock from a snapshot.
    pub fn restore(&mut self, name: &LockName, lock: Lock) {
        self.ledger.enter(name, &lock.holder, Some(lock.token));
        for waiter in &lock.waiters {
            self.ledger.enter(name, waiter, None);
        }
        self.locks.insert(name.clone(), lock);
    }
}

impl LockContext<'_> {
    fn note(
        &mut self,
        lock: &LockName,
        kind: LockChangeKind,
        claim: &Claim,
        token: Option<u64>,
        waiters: usize,
    ) {
        let change = ClaimChange::new(lock, kind, claim, token, waiters);
        self.changes.push(Change::Lock(change));
    }

    /// Returns the fencing token of a grant: its log index (invariant 18). A counter per lock would
    /// begin again, because a free lock is deleted.
    const fn fencing_token(&self) -> u64 {
        self.index
    }
}

fn granted(session: SessionId, token: u64, ttl_ms: u64) -> Outcome {
    Outcome::LockGranted {
        session,
        token,
        ttl_ms,
    }
}

fn lost(lock: Option<&Lock>) -> Outcome {
    Outcome::Rejected(Rejection::LockLost {
        token: lock.map(|lock| lock.token),
    })
}

fn hash(name: &LockName, claim: &Claim, token: Option<u64>) -> u64 {
    // Serialising a claim cannot fail.
    xxh3_64(&postcard::to_allocvec(&(name, claim, token)).unwrap_or_default())
}
