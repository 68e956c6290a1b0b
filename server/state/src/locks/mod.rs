//! The lock table: holders, waiters and deadlines.
//!
//! A claim is a session that holds or waits for one lock. It expires unless it is renewed. The first
//! waiter is granted when the number of holders is below its own limit, and below the limit of every
//! holder. Nobody passes the first waiter.
//!
//! Each holder has its own fencing token. Tokens strictly increase per lock and never decrease across
//! locks (Kleppmann, "How to do distributed locking", 2016; Chubby §2.4 calls it a sequencer).

mod encoding;
mod lock;
mod ops;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use conclave_shared::limits;
use imbl::{OrdMap, OrdSet};

use super::change::{Change, ClaimChange, LockChangeKind};
use super::{Guard, LockName, Outcome, Rejection, Release, SessionId, numbers};

pub use lock::{Claim, Holder, HolderInfo, Lock, LockLimit};
pub use ops::{OwnerAction, OwnerRequest};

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
    /// Indexes a claim. `grant` is a holder's token and revision.
    fn enter(&mut self, name: &LockName, claim: &Claim, grant: Option<(u64, u64)>) {
        self.hash = self.hash.wrapping_add(encoding::hash(name, claim, grant));
        self.deadlines
            .insert((claim.deadline_ms, name.clone(), claim.session));
    }

    fn strike(&mut self, name: &LockName, claim: &Claim, grant: Option<(u64, u64)>) {
        self.hash = self.hash.wrapping_sub(encoding::hash(name, claim, grant));
        self.deadlines
            .remove(&(claim.deadline_ms, name.clone(), claim.session));
    }
}

/// The log index and the times of the command being applied, and the list that collects its changes.
pub(super) struct LockContext<'a> {
    pub(super) index: u64,
    pub(super) now_ms: u64,
    pub(super) wall_time_ms: u64,
    /// The last session or token; `None` before format 6.
    pub(super) last_number: Option<&'a mut u64>,
    pub(super) changes: &'a mut Vec<Change>,
}

/// A request for a new claim.
pub(super) struct ClaimOptions<'a> {
    pub(super) owner: &'a Arc<str>,
    pub(super) node: &'a Arc<str>,
    pub(super) ttl_ms: u64,
    pub(super) queue: bool,
    pub(super) limit: LockLimit,
}

impl Locks {
    pub(super) fn acquire(
        &mut self,
        moment: &mut LockContext<'_>,
        name: &LockName,
        options: &ClaimOptions<'_>,
    ) -> Outcome {
        let blocking = self.get(name).filter(|lock| !admits(lock, options.limit));
        if let Some(lock) = blocking {
            if !options.queue {
                return Outcome::Rejected(Rejection::LockHeld {
                    holder: Some(lock.held_by(moment.now_ms)),
                    position: lock.waiters.len() as u64 + 1,
                });
            }
            if lock.waiters.len() >= limits::LOCK_WAITERS {
                return Outcome::Rejected(Rejection::LockQueueFull);
            }
        }
        let must_wait = blocking.is_some();
        let session = SessionId(moment.next_number());
        let claim = Claim {
            session,
            owner: options.owner.clone(),
            node: options.node.clone(),
            ttl_ms: options.ttl_ms,
            deadline_ms: moment.now_ms + options.ttl_ms,
            since_ms: moment.now_ms,
            limit: options.limit,
        };
        let lock = self.locks.entry(name.clone()).or_insert_with(new_lock);
        if must_wait {
            let waiters = lock.waiters.len() + 1;
            moment.note(name, LockChangeKind::Queued, &claim, None, waiters);
            self.ledger.enter(name, &claim, None);
            lock.waiters.push(claim);
        } else {
            moment.grant(&mut self.ledger, (name, lock), claim);
        }
        claim_status(Some(lock), session, moment.now_ms)
    }

    /// Renews the claim of `session`, with a new TTL if there is one. A holder keeps its token, and
    /// a waiter its queue position.
    pub(super) fn renew(
        &mut self,
        now_ms: u64,
        name: &LockName,
        session: SessionId,
        ttl_ms: Option<u64>,
    ) -> Outcome {
        self.restart(name, session, now_ms, ttl_ms);
        claim_status(self.get(name), session, now_ms)
    }

    /// Renews claims, and returns those that no longer exist.
    pub(super) fn keep(&mut self, now_ms: u64, claims: &[(LockName, SessionId)]) -> Outcome {
        let mut lost = Vec::new();
        for (name, session) in claims {
            if self.restart(name, *session, now_ms, None).is_none() {
                lost.push((name.clone(), *session));
            }
        }
        Outcome::ClaimsKept { lost }
    }

    /// Resets a claim's TTL. Returns `None` if there is no such claim.
    fn restart(
        &mut self,
        name: &LockName,
        session: SessionId,
        now_ms: u64,
        ttl_ms: Option<u64>,
    ) -> Option<()> {
        // Check before `get_mut`, which may copy the lock.
        self.get(name)?.claim(session)?;
        let lock = self.locks.get_mut(name)?;
        let (claim, grant) = if let Some(index) = lock.holder_index(session) {
            let holder = &mut lock.holders[index];
            (&mut holder.claim, Some((holder.token, holder.revision)))
        } else {
            let index = lock.queue_index(session)?;
            (&mut lock.waiters[index], None)
        };
        self.ledger.strike(name, claim, grant);
        claim.ttl_ms = ttl_ms.unwrap_or(claim.ttl_ms);
        claim.deadline_ms = claim.deadline_ms.max(now_ms + claim.ttl_ms);
        self.ledger.enter(name, claim, grant);
        Some(())
    }

    pub(super) fn release(
        &mut self,
        moment: &mut LockContext<'_>,
        name: &LockName,
        by: &Release,
        guard: Option<&Guard>,
    ) -> Outcome {
        let Some(lock) = self.get(name) else {
            return Outcome::Rejected(lost(None));
        };
        let guarded_token = guard.filter(|it| it.lock == *name).map(|it| it.token);
        let (claim, kind) = match *by {
            Release::Claim { session, token } => {
                (selected(lock, session, token), LockChangeKind::Released)
            }
            Release::Break if guarded_token.is_some() => {
                (selected(lock, None, guarded_token), LockChangeKind::Broken)
            }
            Release::Break if lock.holders.len() > 1 => {
                let holders = lock.holders.len() as u64;
                return Outcome::Rejected(Rejection::SeveralHolders { holders });
            }
            Release::Break => (Some(&lock.oldest().claim), LockChangeKind::Broken),
        };
        let Some(session) = claim.map(|claim| claim.session) else {
            return Outcome::Rejected(lost(Some(lock)));
        };
        self.end_claim(moment, name, session, kind);
        Outcome::LockReleased {
            revision: moment.index,
        }
    }

    /// Removes expired claims until about `most` are counted, and returns that count.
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
            let before = moment.changes.len();
            self.end_claim(moment, &name, session, LockChangeKind::Expired);
            ended += 1;

            // One end can grant a whole queue, and the changes of a tick must fit one record. So
            // from format 6 on, each change counts that goes beyond a plain handover.
            if moment.last_number.is_some() {
                ended += (moment.changes.len() - before).saturating_sub(2);
            }
        }
        ended
    }

    /// Ends a claim, and grants the lock to those who can hold it now. `kind` is for a holder.
    fn end_claim(
        &mut self,
        moment: &mut LockContext<'_>,
        name: &LockName,
        session: SessionId,
        kind: LockChangeKind,
    ) {
        let Some(lock) = self.locks.get_mut(name) else {
            return;
        };
        if let Some(index) = lock.holder_index(session) {
            let holder = lock.holders.remove(index);
            let (claim, token) = (&holder.claim, holder.token);
            self.ledger
                .strike(name, claim, Some((token, holder.revision)));
            moment.note(name, kind, claim, Some(token), lock.waiters.len());
        } else if let Some(index) = lock.queue_index(session) {
            moment.drop_waiter(&mut self.ledger, (name, lock), index);
        }
        moment.grant_waiters(&mut self.ledger, (name, lock));
        if lock.holders.is_empty() {
            self.locks.remove(name);
        }
    }

    /// Drops all waiters, and gives every holder a new session and token. Deadlines stay.
    pub(super) fn supersede_all(&mut self, moment: &mut LockContext<'_>) {
        for (name, old) in &std::mem::take(self).locks {
            for (left, waiter) in (0..old.waiters.len()).rev().zip(&old.waiters) {
                moment.note(name, LockChangeKind::Left, waiter, None, left);
            }
            for Holder { claim, token, .. } in &old.holders {
                moment.note(name, LockChangeKind::Broken, claim, Some(*token), 0);
            }
            let mut lock = new_lock();
            for holder in &old.holders {
                let claim = Claim {
                    session: SessionId(moment.next_number()),
                    ..holder.claim.clone()
                };
                moment.grant(&mut self.ledger, (name, &mut lock), claim);
            }
            self.locks.insert(name.clone(), lock);
        }
    }

    /// Returns a rejection unless the guard's lock is held under its token.
    pub(super) fn refuse(&self, guard: &Guard) -> Option<Rejection> {
        let holders = self.get(&guard.lock).map_or(&[][..], |it| &it.holders);
        let older = holders.partition_point(|holder| holder.token < guard.token);
        match holders.get(older) {
            Some(holder) if holder.token == guard.token => None,
            Some(newer) => Some(Rejection::TokenSuperseded { token: newer.token }),
            None => Some(Rejection::LockNotHeld),
        }
    }

    /// Returns a rejection unless the request's session exists, and has the request's owner.
    pub(super) fn refuse_owner(&self, request: &OwnerRequest) -> Option<Rejection> {
        let lock = self.get(&request.lock);
        match lock.and_then(|lock| lock.claim(request.session)) {
            Some(claim) if claim.owner == request.owner => None,
            Some(_) | None => Some(lost(lock)),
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
        for holder in &lock.holders {
            let grant = (holder.token, holder.revision);
            self.ledger.enter(name, &holder.claim, Some(grant));
        }
        for waiter in &lock.waiters {
            self.ledger.enter(name, waiter, None);
        }
        self.locks.insert(name.clone(), lock);
    }
}

impl LockContext<'_> {
    /// Grants the lock to its first waiters, as far as the limits allow.
    fn grant_waiters(&mut self, ledger: &mut ClaimIndex, (name, lock): (&LockName, &mut Lock)) {
        // Every holder's limit binds those who come later.
        let mut limit = lock.limit();
        while limit.has_room(&lock.holders)
            && let Some(first) = lock.waiters.first()
        {
            // A waiter that has expired gets no grant, and blocks nobody.
            if first.deadline_ms <= self.now_ms {
                self.drop_waiter(ledger, (name, lock), 0);
                continue;
            }

            // Nobody passes the first waiter, so a writer cannot starve behind readers.
            if !first.limit.has_room(&lock.holders) {
                return;
            }
            let mut next = lock.waiters.remove(0);
            ledger.strike(name, &next, None);
            next.deadline_ms = self.now_ms + next.ttl_ms;
            next.since_ms = self.now_ms;
            limit = limit.min(next.limit);
            self.grant(ledger, (name, lock), next);
        }
    }

    fn grant(
        &mut self,
        ledger: &mut ClaimIndex,
        (name, lock): (&LockName, &mut Lock),
        claim: Claim,
    ) {
        let (token, revision) = (self.next_number(), self.index);
        let waiters = lock.waiters.len();
        ledger.enter(name, &claim, Some((token, revision)));
        self.note(name, LockChangeKind::Granted, &claim, Some(token), waiters);
        lock.holders.push(Holder {
            claim,
            token,
            revision,
        });
    }

    fn drop_waiter(
        &mut self,
        ledger: &mut ClaimIndex,
        (name, lock): (&LockName, &mut Lock),
        index: usize,
    ) {
        let claim = lock.waiters.remove(index);
        ledger.strike(name, &claim, None);
        self.note(name, LockChangeKind::Left, &claim, None, lock.waiters.len());
    }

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

    /// Returns a new session or fencing token (invariant 18). A counter per lock would begin again,
    /// because a free lock is deleted.
    fn next_number(&mut self) -> u64 {
        let Some(last) = self.last_number.as_deref_mut() else {
            return self.index;
        };
        *last = numbers::next(*last, self.index, self.wall_time_ms);
        *last
    }
}

/// Returns a lock that is about to get its first holder. Most locks never have a second.
fn new_lock() -> Lock {
    Lock {
        holders: Vec::with_capacity(1),
        waiters: Vec::new(),
    }
}

/// Returns true if a new claim with this limit is granted at once.
fn admits(lock: &Lock, limit: LockLimit) -> bool {
    // Nobody passes the first waiter.
    if !lock.waiters.is_empty() {
        return false;
    }
    limit.min(lock.limit()).has_room(&lock.holders)
}

/// Returns the claim that matches every given field. A waiter has no token.
fn selected(lock: &Lock, session: Option<SessionId>, token: Option<u64>) -> Option<&Claim> {
    let Some(token) = token else {
        return lock.claim(session?);
    };
    let claim = &lock.holder_of_token(token)?.claim;
    session
        .is_none_or(|it| it == claim.session)
        .then_some(claim)
}

fn claim_status(lock: Option<&Lock>, session: SessionId, now_ms: u64) -> Outcome {
    if let Some(holder) = lock.and_then(|lock| lock.holder(session)) {
        let ttl_ms = holder.claim.deadline_ms.saturating_sub(now_ms);
        return granted(session, holder.token, ttl_ms);
    }
    match lock.and_then(|lock| lock.position(session)) {
        Some(position) => Outcome::LockQueued {
            session,
            position,
            holder: lock.map(|lock| lock.held_by(now_ms)),
        },
        None => Outcome::Rejected(lost(lock)),
    }
}

fn granted(session: SessionId, token: u64, ttl_ms: u64) -> Outcome {
    Outcome::LockGranted {
        session,
        token,
        ttl_ms,
    }
}

fn lost(lock: Option<&Lock>) -> Rejection {
    Rejection::LockLost {
        token: lock.map(|lock| lock.oldest().token),
    }
}
