//! Short example logs. Tests modify them to show that every check can fail.

use std::sync::Arc;

use conclave_core::events;
use conclave_core::raft::{Entry, LogId, Payload};
use conclave_state::{
    CLUSTER_FORMAT, ChangeSet, Command, Guard, KeyCondition, LockLimit, LockName, Op, Release,
    RequestId, SessionId,
};

use crate::ledger::{CommitHistory, Ledger};
use crate::tenants::{increment, set_quota};
use crate::workload::put;

/// The only lock in the log.
pub(crate) const LOCK: &str = "lock/a";
/// Indexes of two writes with the first holder's token: one applied, one refused.
pub(crate) const WRITTEN: u64 = 4;
pub(crate) const REFUSED: u64 = 9;
/// Index of the tick that ends the first holder's claim and grants the lock to the first waiter.
pub(crate) const EXPIRY: u64 = 8;
/// Index of the release that passes the lock to the second waiter.
pub(crate) const RELEASE: u64 = 10;
/// Index of the tick that ends the last claim.
pub(crate) const LAST: u64 = 11;

/// Indexes in [`shared_history`]: the claims of a second and a third holder.
pub(crate) const SECOND_CLAIM: u64 = 3;
pub(crate) const THIRD_CLAIM: u64 = 4;
pub(crate) const COUNTED: u64 = 5;
/// A put that fills a quota, and one that needs a byte more.
pub(crate) const FITS: u64 = 7;
pub(crate) const TOO_LARGE: u64 = 8;
pub(crate) const ERASURE: u64 = 9;

fn name() -> LockName {
    LockName::try_from(LOCK).expect("a lock's name")
}

fn acquire(owner: &str) -> Op {
    Op::AcquireLock {
        lock: name(),
        owner: owner.into(),
        ttl_ms: 1_000,
        session: None,
        queue: true,
    }
}

pub(crate) fn acquire_with(limit: u64) -> Op {
    let limit = LockLimit::new(limit).expect("a limit");
    Op::acquire(name(), "sharer".into(), 1_000, None, true, limit)
}

fn renew(session: u64) -> Op {
    Op::RenewLock {
        lock: name(),
        session: SessionId(session),
    }
}

fn release(session: u64) -> Op {
    let by = Release::Claim {
        session: Some(SessionId(session)),
        token: None,
    };
    Op::ReleaseLock { lock: name(), by }
}

fn write() -> Op {
    put("guarded/lock/a", "v", KeyCondition::default())
}

fn entry(index: u64, log_time_ms: u64, op: Op, token: Option<u64>) -> Entry {
    let command = Command {
        log_time_ms,
        wall_time_ms: 0,
        request_id: RequestId::new(&format!("r{index}")).expect("visible characters"),
        taken_at: 0,
        origin: "node1".into(),
        client: None,
        guard: token.map(|token| Guard {
            lock: name(),
            token,
        }),
        op,
    };
    Entry {
        log_id: LogId::new_term_index(1, index),
        payload: Payload::Normal(command.into()),
    }
}

/// Returns the example log and its changes. It has three claims: the first is renewed and then
/// expires, the second is released, and the third expires. Their sessions are 1, 3 and 4.
pub(crate) fn history() -> CommitHistory {
    history_of(&[
        entry(1, 100, acquire("a"), None),
        entry(2, 110, acquire("b"), None),
        entry(3, 120, acquire("c"), None),
        entry(WRITTEN, 130, write(), Some(2)),
        entry(5, 900, renew(1), None),
        entry(6, 1_000, renew(3), None),
        entry(7, 1_000, renew(4), None),
        entry(EXPIRY, 1_900, Op::Tick, None),
        entry(REFUSED, 1_910, write(), Some(2)),
        entry(RELEASE, 1_950, release(3), None),
        entry(LAST, 3_000, Op::Tick, None),
    ])
}

/// Returns a log in which two claims hold the lock. A third has to wait, because
/// of the first one's limit.
pub(crate) fn shared_history() -> CommitHistory {
    let fill = |value| put("quota/a", value, KeyCondition::default());
    history_of(&[
        entry(1, 100, Op::Tick, None),
        entry(2, 100, acquire_with(2), None),
        entry(SECOND_CLAIM, 100, acquire_with(3), None),
        entry(THIRD_CLAIM, 100, acquire_with(3), None),
        entry(COUNTED, 100, increment(), None),
        entry(6, 100, set_quota("quota/", Some(7 + 1 + 320)), None),
        entry(FITS, 100, fill("1"), None),
        entry(TOO_LARGE, 100, fill("12"), None),
        entry(ERASURE, 100, Op::EraseHistory, None),
        entry(10, 2_000, Op::Tick, None),
        entry(11, 4_000, Op::Tick, None),
    ])
}

fn history_of(story: &[Entry]) -> CommitHistory {
    let format = CLUSTER_FORMAT;
    let switch = entry(0, 0, Op::RaiseFormat { format }, None);
    let ledger = Ledger::default();
    for entry in [&switch].into_iter().chain(story) {
        ledger.enter(entry, entry.log_id.index());
    }
    crate::virtual_time::run(0, ledger.history())
}

impl CommitHistory {
    /// Modifies the changes recorded for an entry.
    pub(crate) fn alter(&mut self, index: u64, alter: impl FnOnce(&mut ChangeSet)) {
        let mut set = self.changes[&index].set().clone();
        alter(&mut set);
        let entry = Arc::new(events::RingEntry::new(set));
        self.changes.insert(index, entry);
    }

    /// Stores `command` at `index` as an entry without changes, replacing any existing entry.
    pub(crate) fn write(&mut self, index: u64, command: Command) {
        let mut entry = self.entries[&1].clone();
        entry.log_id = LogId::new_term_index(1, index);
        entry.payload = Payload::Normal(command.into());
        self.entries.insert(index, entry);
        self.changes.remove(&index);
    }

    /// Returns the command of an entry, to be changed.
    pub(crate) fn command(&mut self, index: u64) -> &mut Command {
        match self.entries.get_mut(&index).map(|entry| &mut entry.payload) {
            Some(Payload::Normal(command)) => Arc::make_mut(command),
            other => panic!("no command at {index}: {other:?}"),
        }
    }
}
