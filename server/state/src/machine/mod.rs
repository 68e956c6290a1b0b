//! The replicated state and what each command does to it.

pub(crate) mod assertions;
mod batch;
mod counter;
mod leases;
mod locks;
mod quotas;
mod reads;
mod restore;
#[cfg(test)]
mod tests;
mod transaction;

use std::sync::Arc;

use conclave_shared::{MemberAddress, limits};

use super::change::Change;
use super::keyspace::{KeySpace, WriteStamp, holds};
use super::{
    Command, Key, KeyCondition, Leases, LockLimit, Locks, Op, Outcome, Put, Record, Rejection,
    SHARING_FORMAT,
};

pub use reads::{CLAIM_BYTES, LEASE_BYTES};

/// Keys, leases, locks and quotas at one revision.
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
    last_number: u64,
    erased_index: u64,
    erased_revision: u64,
}

/// The command being applied, and the list that collects its changes.
struct ApplyContext<'a> {
    index: u64,
    command: &'a Command,
    changes: &'a mut Vec<Change>,
}

impl ApplyContext<'_> {
    const fn entry(&mut self) -> (u64, &mut Vec<Change>) {
        (self.index, self.changes)
    }
}

impl State {
    /// Updates the state's log time and wall time from a command.
    pub(super) fn advance(&mut self, command: &Command) {
        self.log_time_ms = self.log_time_ms.max(command.log_time_ms);
        self.wall_time_ms = command.wall_time_ms;
    }

    /// Executes a command that is not a duplicate, and records its changes in an empty list.
    pub(super) fn execute(
        &mut self,
        index: u64,
        command: &Command,
        changes: &mut Vec<Change>,
    ) -> Outcome {
        debug_assert!(changes.is_empty(), "a refusal takes back the whole list");
        if let Some(refused) = self.refuse(command) {
            return Outcome::Rejected(refused);
        }
        let step = &mut ApplyContext {
            index,
            command,
            changes,
        };
        let outcome = self.carry_out(step, &command.op);
        if let Err(rejection) = self.enforce_quotas(step) {
            return Outcome::Rejected(rejection);
        }
        if !step.changes.is_empty() {
            debug_assert!(index >= self.revision, "invariant 7: the revision fell");
            debug_assert!(
                !matches!(outcome, Outcome::Rejected(_)),
                "invariant 2: a refused command has made a change"
            );
            self.revision = index;
        }
        outcome
    }

    #[expect(clippy::too_many_lines, reason = "one arm for each operation")]
    fn carry_out(&mut self, step: &mut ApplyContext<'_>, op: &Op) -> Outcome {
        let now_ms = self.log_time_ms;
        match op {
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
            Op::Increment {
                key,
                by,
                content_type,
                lifetime,
            } => self
                .increment(step, (key, *by), content_type, *lifetime)
                .unwrap_or_else(Outcome::Rejected),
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
            } => match *session {
                Some(session) => self.locks.renew(now_ms, lock, session, Some(*ttl_ms)),
                None => self.claim(step, (lock, LockLimit::ONE), (owner, *ttl_ms), *queue),
            },
            Op::AcquireShared {
                lock,
                owner,
                ttl_ms,
                queue,
                limit,
            } => self.claim(step, (lock, *limit), (owner, *ttl_ms), *queue),
            Op::RenewLock { lock, session } => self.locks.renew(now_ms, lock, *session, None),
            Op::KeepClaims { claims } => self.locks.keep(now_ms, claims),
            Op::ReleaseLock { lock, by } => {
                let guard = step.command.guard.as_ref();
                self.with_locks(step.entry(), |locks, at| locks.release(at, lock, by, guard))
            }
            Op::AsOwner(request) => self.act_as_owner(step, request),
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
            Op::SetQuota {
                prefix,
                limit_bytes,
            } => self.change_quota(prefix, *limit_bytes),
            Op::EraseHistory => {
                (self.erased_index, self.erased_revision) = (step.index, self.revision);
                Outcome::HistoryErased { floor: step.index }
            }
        }
    }

    /// Takes back all changes of a command that has changed nothing but keys.
    fn undo(&mut self, step: &mut ApplyContext<'_>) {
        for change in step.changes.iter().rev().filter_map(Change::of_key) {
            self.keys.remove(change.key);
            if let Some(previous) = change.previous {
                self.keys.insert(change.key, previous.clone());
            }
        }
        step.changes.clear();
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
        let (author, wall_time_ms) = if self.format() >= SHARING_FORMAT {
            (step.command.client.as_deref(), step.command.wall_time_ms)
        } else {
            (None, 0)
        };
        let context = WriteStamp {
            index: step.index,
            now_ms: self.log_time_ms,
            origin: &step.command.origin,
            author,
            wall_time_ms,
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
        let mut ended = self.with_locks(step.entry(), |locks, at| locks.expire(at, most));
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

    fn refuse(&self, command: &Command) -> Option<Rejection> {
        // An older format could not store what the command does.
        if self.format() < SHARING_FORMAT && self.format() < command.op.required_format() {
            return Some(Rejection::FormatTooOld);
        }
        self.locks.refuse(command.guard.as_ref()?)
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
