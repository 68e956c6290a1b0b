//! The replicated state and what each command does to it.

mod batch;
mod leases;
mod restore;
#[cfg(test)]
mod tests;
mod transaction;

use std::sync::Arc;

use conclave_shared::{MemberAddress, limits};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::change::Change;
use super::keyspace::{KeySpace, WriteStamp, holds};
use super::locks::{ClaimOptions, LockContext, Locks};
use super::{
    Command, FIRST_FORMAT, Guard, Key, KeyCondition, Leases, Op, Outcome, Put, Record, Rejection,
    Span,
};

/// Estimated memory of a lock's holder or waiter with the longest names, bytes.
pub const CLAIM_BYTES: u64 = 1 << 10;
/// Estimated memory of a lease without its keys, bytes.
pub const LEASE_BYTES: u64 = 256;

/// Keys, leases and locks at one revision.
#[derive(Debug, Clone, Default)]
pub struct State {
    revision: u64,
    log_time_ms: u64,
    wall_time_ms: u64,
    keys: KeySpace,
    locks: Locks,
    leases: Leases,
    /// The data format, once it was raised.
    raised_format: Option<u8>,
    /// The revision of the last compaction; 0 if there was none.
    compacted: u64,
}

/// The command being applied, and the list that collects its changes.
struct ApplyContext<'a> {
    index: u64,
    command: &'a Command,
    changes: &'a mut Vec<Change>,
}

impl State {
    /// Updates the state's log time and wall time from a command.
    pub(super) fn advance(&mut self, command: &Command) {
        self.log_time_ms = self.log_time_ms.max(command.log_time_ms);
        self.wall_time_ms = command.wall_time_ms;
    }

    /// Executes a command that is not a duplicate, and records its changes.
    pub(super) fn execute(
        &mut self,
        index: u64,
        command: &Command,
        changes: &mut Vec<Change>,
    ) -> Outcome {
        if let Some(refused) = command.guard.as_ref().and_then(|guard| self.refuse(guard)) {
            return Outcome::Rejected(refused);
        }
        let before = changes.len();
        let step = &mut ApplyContext {
            index,
            command,
            changes,
        };
        let outcome = self.carry_out(step);
        if step.changes.len() > before {
            debug_assert!(index >= self.revision, "invariant 7: the revision fell");
            debug_assert!(
                !matches!(outcome, Outcome::Rejected(_)),
                "invariant 2: a refused command has made a change"
            );
            self.revision = index;
        }
        outcome
    }

    fn carry_out(&mut self, step: &mut ApplyContext<'_>) -> Outcome {
        let command = step.command;
        match &command.op {
            Op::Put {
                put,
                condition,
                return_previous,
            } => self.put_if(step, put, condition, *return_previous),
            Op::PutMany { puts } => self.put_many(step, puts),
            Op::Delete {
                key,
                condition,
                return_previous,
            } => self.delete_if(step, key, condition, *return_previous),
            Op::DeletePrefix { prefix } => match self.too_many([prefix.as_str()].into_iter()) {
                Some(rejection) => Outcome::Rejected(rejection),
                None => self.delete_prefix_outcome(step, prefix),
            },
            Op::AllocateNode { .. } => Outcome::NodeAllocated { id: step.index },
            // Handled by the request table.
            Op::SettleRequest { .. } => Outcome::Nothing,
            Op::Transaction(transaction) => self.transact(step, transaction),
            Op::AcquireLock {
                lock,
                owner,
                ttl_ms,
                session,
                queue,
            } => {
                let wanted = ClaimOptions {
                    owner,
                    node: &command.origin,
                    ttl_ms: *ttl_ms,
                    session: *session,
                    queue: *queue,
                };
                self.locks
                    .acquire(&mut moment(self.log_time_ms, step), lock, &wanted)
            }
            Op::RenewLock { lock, session } => {
                self.locks
                    .renew(&moment(self.log_time_ms, step), lock, *session)
            }
            Op::KeepClaims { claims } => self.locks.keep(&moment(self.log_time_ms, step), claims),
            Op::ReleaseLock { lock, by } => {
                self.locks
                    .release(&mut moment(self.log_time_ms, step), lock, by)
            }
            Op::Tick => self.tick(step),
            Op::RaiseFormat { format } => {
                self.raise_format(*format);
                Outcome::Nothing
            }
            Op::GrantLease { id, ttl_ms, owner } => {
                self.grant_lease(step, *id, *ttl_ms, owner.clone())
            }
            Op::RenewLeases { leases } => self.renew_leases(leases),
            Op::RevokeLease(access) => self.revoke_lease(step, access),
            Op::Batch(batch) => self.apply_batch(step, batch),
            Op::Compact { revision } => self.compact(*revision),
        }
    }

    fn raise_format(&mut self, format: u8) {
        if format > self.format() {
            self.raised_format = Some(format);
        }
    }

    fn compact(&mut self, revision: u64) -> Outcome {
        if revision > self.revision.max(1) {
            return Outcome::Rejected(Rejection::FutureRevision);
        }
        if self.compacted >= revision.max(1) {
            return Outcome::Rejected(Rejection::Compacted);
        }
        self.compacted = revision;
        Outcome::Nothing
    }

    /// Records a membership change, which does not affect the key space.
    pub fn apply_membership(
        &mut self,
        index: u64,
        before: Vec<MemberAddress>,
        after: Vec<MemberAddress>,
    ) -> Option<Change> {
        if before == after {
            return None;
        }
        self.revision = index;
        Some(Change::Members { before, after })
    }

    fn put_if(
        &mut self,
        step: &mut ApplyContext<'_>,
        put: &Put,
        condition: &KeyCondition,
        return_previous: bool,
    ) -> Outcome {
        if !condition.is_empty() {
            let current = self.get(&put.key);
            if !holds(condition, current.map(AsRef::as_ref)) {
                return rejected(current);
            }
        }
        if let Err(rejection) = self.check_leases([put].into_iter()) {
            return Outcome::Rejected(rejection);
        }
        let (record, previous) = self.put(step, put);
        Outcome::Put {
            stamps: record.stamps(),
            previous: previous.filter(|_| return_previous),
        }
    }

    fn put_many(&mut self, step: &mut ApplyContext<'_>, puts: &[Put]) -> Outcome {
        if let Err(rejection) = self.check_leases(puts.iter()) {
            return Outcome::Rejected(rejection);
        }
        for (at, put) in puts.iter().enumerate() {
            let is_overwritten = puts.iter().skip(at + 1).any(|later| later.key == put.key);
            if !is_overwritten {
                self.put(step, put);
            }
        }
        Outcome::PutMany {
            revision: step.index,
            keys: puts.len() as u64,
        }
    }

    fn put(
        &mut self,
        step: &mut ApplyContext<'_>,
        put: &Put,
    ) -> (Arc<Record>, Option<Arc<Record>>) {
        let context = WriteStamp {
            index: step.index,
            now_ms: self.log_time_ms,
            origin: &step.command.origin,
        };
        let (record, previous) = self.keys.put(&context, put);
        step.changes.push(Change::Put {
            key: put.key.clone(),
            record: record.clone(),
            previous: previous.clone(),
        });
        (record, previous)
    }

    fn delete_if(
        &mut self,
        step: &mut ApplyContext<'_>,
        key: &Key,
        condition: &KeyCondition,
        return_previous: bool,
    ) -> Outcome {
        let current = self.get(key);
        if !holds(condition, current.map(AsRef::as_ref)) {
            return rejected(current);
        }
        match self.delete(step, key) {
            None => Outcome::Rejected(Rejection::KeyNotFound),
            Some(old) => Outcome::Deleted {
                revision: step.index,
                previous: return_previous.then_some(old),
            },
        }
    }

    fn delete(&mut self, step: &mut ApplyContext<'_>, key: &Key) -> Option<Arc<Record>> {
        let old = self.keys.remove(key)?;
        step.changes.push(Change::Delete {
            key: key.clone(),
            previous: old.clone(),
        });
        Some(old)
    }

    /// Returns a rejection if the prefixes match more keys than one command may delete.
    fn too_many<'a>(&self, prefixes: impl Iterator<Item = &'a str>) -> Option<Rejection> {
        // Count past the limit, because the rejection reports the total.
        let keys = prefixes
            .map(|prefix| self.with_prefix(prefix).count())
            .sum::<usize>();
        (keys > limits::RECURSIVE_DELETE_KEYS)
            .then_some(Rejection::TooManyKeys { keys: keys as u64 })
    }

    fn delete_prefix_outcome(&mut self, step: &mut ApplyContext<'_>, prefix: &str) -> Outcome {
        let keys = self.delete_prefix(step, prefix);
        Outcome::DeletedPrefix {
            revision: if keys > 0 { step.index } else { self.revision },
            keys,
        }
    }

    fn delete_prefix(&mut self, step: &mut ApplyContext<'_>, prefix: &str) -> u64 {
        let keys: Vec<Key> = self
            .with_prefix(prefix)
            .map(|(key, _)| key.clone())
            .collect();
        for key in &keys {
            self.delete(step, key);
        }
        keys.len() as u64
    }

    /// Expires due claims first, then leases, then keys, up to the limit per tick.
    fn tick(&mut self, step: &mut ApplyContext<'_>) -> Outcome {
        let most = limits::EXPIRIES_PER_TICK;
        let now_ms = self.log_time_ms;
        let mut ended = self.locks.expire(&mut moment(now_ms, step), most);
        ended += self.expire_leases(step, most.saturating_sub(ended));
        while ended < most {
            let Some(key) = self.keys.due(now_ms) else {
                break;
            };
            if let Some(previous) = self.keys.remove(&key) {
                step.changes.push(Change::Expire { key, previous });
            }
            ended += 1;
        }
        Outcome::Ticked {
            more: self.next_deadline_ms().is_some_and(|at| at <= now_ms),
        }
    }

    fn refuse(&self, guard: &Guard) -> Option<Rejection> {
        self.locks.refuse(guard)
    }
}

fn moment<'a>(now_ms: u64, step: &'a mut ApplyContext<'_>) -> LockContext<'a> {
    LockContext {
        index: step.index,
        now_ms,
        changes: step.changes,
    }
}

impl State {
    /// Returns the log index of the last change.
    #[must_use]
    pub const fn revision(&self) -> u64 {
        self.revision
    }

    /// Returns the newest log time applied, milliseconds.
    #[must_use]
    pub const fn log_time_ms(&self) -> u64 {
        self.log_time_ms
    }

    /// Returns the wall time of the last command, milliseconds since 1970.
    #[must_use]
    pub const fn wall_time_ms(&self) -> u64 {
        self.wall_time_ms
    }

    /// Returns the number of keys.
    #[must_use]
    pub fn len(&self) -> usize {
        self.keys.len()
    }

    /// Returns true when there is no key.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the total size of all keys and values, in bytes.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.keys.bytes()
    }

    /// Returns the total size of the keys' content types and origins, in bytes.
    #[must_use]
    pub const fn label_bytes(&self) -> u64 {
        self.keys.label_bytes
    }

    /// Estimates the memory that keys, leases and locks take, in bytes.
    #[must_use]
    pub fn footprint(&self) -> u64 {
        self.keys.footprint() + self.lease_footprint() + self.lock_footprint()
    }

    /// Returns the leases' part of [`Self::footprint`], without their keys.
    #[must_use]
    pub fn lease_footprint(&self) -> u64 {
        self.leases.len() as u64 * LEASE_BYTES
    }

    /// Returns the locks' part of [`Self::footprint`].
    #[must_use]
    pub fn lock_footprint(&self) -> u64 {
        self.locks.claims() as u64 * CLAIM_BYTES
    }

    /// Returns a digest of all keys, records, leases, locks and claims, kept incrementally: the wrapping
    /// sum of one XXH3 hash for each, so that it does not depend on the order of the writes.
    #[must_use]
    pub fn hash(&self) -> u64 {
        // 0 in the first format, whose digest must stay as it is.
        let numbers = self
            .raised_format
            .map_or(0, |format| xxh3_64_with_seed(&[format], self.compacted));
        let parts = [self.keys.hash(), self.locks.hash(), self.leases.hash()];
        parts.into_iter().fold(numbers, u64::wrapping_add)
    }

    /// Returns the cluster's data format.
    #[must_use]
    pub fn format(&self) -> u8 {
        self.raised_format.unwrap_or(FIRST_FORMAT)
    }

    /// Returns the revision of the last compaction; 0 if there was none.
    #[must_use]
    pub const fn compacted(&self) -> u64 {
        self.compacted
    }

    /// Returns the keys of a span, in byte order.
    pub fn span<'a>(
        &'a self,
        span: &Span,
    ) -> impl Iterator<Item = (&'a Key, &'a Arc<Record>)> + use<'a> {
        self.keys.span(span)
    }

    /// Returns a key's record.
    #[must_use]
    pub fn get(&self, key: &(impl AsRef<[u8]> + ?Sized)) -> Option<&Arc<Record>> {
        self.keys.get(key.as_ref())
    }

    /// Returns the keys from `start` on, in byte order.
    pub fn from<'a>(
        &'a self,
        start: &'a (impl AsRef<[u8]> + ?Sized),
    ) -> impl Iterator<Item = (&'a Key, &'a Arc<Record>)> {
        self.keys.from(start.as_ref())
    }

    /// Returns the keys that start with `prefix`, in byte order.
    pub fn with_prefix<'a>(
        &'a self,
        prefix: &'a str,
    ) -> impl Iterator<Item = (&'a Key, &'a Arc<Record>)> {
        self.from(prefix)
            .take_while(move |(key, _)| key.starts_with(prefix))
    }

    /// Returns the locks.
    #[must_use]
    pub const fn locks(&self) -> &Locks {
        &self.locks
    }

    /// Returns the earliest deadline of any key, lease or claim, in log time; `None` if nothing has a TTL.
    #[must_use]
    pub fn next_deadline_ms(&self) -> Option<u64> {
        let all = [
            self.keys.next_deadline_ms(),
            self.leases.next_deadline_ms(),
            self.locks.next_deadline_ms(),
        ];
        all.into_iter().flatten().min()
    }
}

/// Dry runs.
impl State {
    /// Returns the outcome that a command would have now, without changing the state.
    #[must_use]
    pub fn try_out(&self, index: u64, command: &Command) -> Outcome {
        let mut copy = self.clone();
        copy.advance(command);
        copy.execute(index, command, &mut Vec::new())
    }

    /// Returns true if a command would increase the [footprint](Self::footprint) now.
    #[must_use]
    pub fn grows_by(&self, command: &Command) -> bool {
        let mut copy = self.clone();
        copy.execute(self.revision + 1, command, &mut Vec::new());
        copy.footprint() > self.footprint()
    }
}

fn rejected(current: Option<&Arc<Record>>) -> Outcome {
    Outcome::Rejected(Rejection::PreconditionFailed {
        current: current.cloned(),
    })
}
