//! The rules of format 6, through the crate's public interface.

#[cfg(debug_assertions)]
mod assertions;
mod authors;
mod counters;
mod format5;
mod lock_scripts;
mod numbers;
mod properties;
mod quotas;
mod request_ids;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::*;

/// A state that applies each command at the next index.
#[derive(Clone)]
struct TestMachine {
    state: State,
    requests: Requests,
    index: u64,
    now_ms: u64,
    wall_time_ms: u64,
}

impl TestMachine {
    /// Returns a machine at index 1, whose clock is before 2026.
    fn of_format(format: u8) -> Self {
        let mut machine = Self {
            state: State::default(),
            requests: Requests::default(),
            index: 0,
            now_ms: 0,
            wall_time_ms: 7,
        };
        machine.run(Op::RaiseFormat { format });
        machine
    }

    fn new() -> Self {
        Self::of_format(SHARING_FORMAT)
    }

    fn switch(&mut self) {
        let format = SHARING_FORMAT;
        self.run(Op::RaiseFormat { format });
    }

    fn command(&self, op: Op) -> Command {
        Command {
            log_time_ms: self.now_ms,
            wall_time_ms: self.wall_time_ms,
            request_id: RequestId::of(0, self.index),
            taken_at: self.index,
            origin: "n".into(),
            client: Some("ann".into()),
            guard: None,
            op,
        }
    }

    /// Applies a command as the log returns it.
    fn apply(&mut self, command: &Command) -> ApplyResult {
        self.index += 1;
        let command = reread(command);
        apply(&mut self.state, &mut self.requests, self.index, &command)
    }

    fn run(&mut self, op: Op) -> Outcome {
        self.apply(&self.command(op)).outcome
    }

    fn run_as(&mut self, request_id: RequestId, op: Op) -> Outcome {
        let command = self.command(op);
        self.apply(&Command {
            request_id,
            ..command
        })
        .outcome
    }

    fn view(&self) -> StateView {
        StateView {
            state: self.state.clone(),
            applied_index: self.index,
            requests_hash: self.requests.hash(),
            ..StateView::default()
        }
    }

    /// Returns the machine that a snapshot gives: every record is encoded, decoded and restored.
    fn reloaded(&self) -> Self {
        let old = &self.state;
        let mut state = State::restore(old.revision(), old.log_time_ms(), old.wall_time_ms());
        state.restore_format(old.format(), old.compacted());
        state.restore_last_number(old.last_number());
        state.restore_erasure(old.erased_index(), old.erased_revision());
        for (key, record) in old.from("") {
            state.restore_key(key, reread(record));
        }
        for (name, lock) in old.locks().from("") {
            state.restore_lock(name, reread(lock));
        }
        for (id, lease) in old.leases().from(LeaseId(0)) {
            state.restore_lease(id, reread(lease));
        }
        for quota in old.quotas().iter() {
            state.restore_quota(&quota.prefix, quota.limit_bytes);
        }
        let mut requests = Requests::restore(self.requests.forgotten(), 0);
        for entry in self.requests.iter() {
            requests.restore_entry(reread(entry));
        }
        Self {
            state,
            requests,
            ..*self
        }
    }
}

/// Encodes and decodes a value, which must stay the same.
#[track_caller]
fn reread<T: Serialize + DeserializeOwned + PartialEq + std::fmt::Debug>(value: &T) -> T {
    let bytes = postcard::to_stdvec(value).unwrap();
    let (read, rest) = postcard::take_from_bytes::<T>(&bytes).unwrap();
    assert_eq!((&read, rest), (value, &[][..]));
    read
}

fn key(text: &str) -> Key {
    Key::try_from(text).unwrap()
}

fn id(text: &str, caller: Option<&str>) -> RequestId {
    RequestId::new(text).unwrap().of_caller(caller)
}

fn item(name: &str, value: &str) -> Put {
    Put {
        key: key(name),
        value: value.to_owned().into(),
        content_type: "t".into(),
        lifetime: Lifetime::Forever,
    }
}

fn write(put: Put) -> Op {
    Op::Put {
        put,
        condition: KeyCondition::default(),
        return_previous: false,
    }
}

fn put(name: &str, value: &str) -> Op {
    write(item(name, value))
}

fn add(name: &str, by: i64, lifetime: Lifetime) -> Op {
    Op::Increment {
        key: key(name),
        by,
        content_type: "counter".into(),
        lifetime,
    }
}

fn quota(prefix: &str, limit_bytes: Option<u64>) -> Op {
    let prefix = prefix.to_owned();
    Op::SetQuota {
        prefix,
        limit_bytes,
    }
}

fn lock() -> LockName {
    LockName::try_from("l").unwrap()
}

/// Claims [`lock`] for 1,000 ms.
fn claim(owner: &str, limit: u64, queue: bool) -> Op {
    let limit = LockLimit::new(limit).unwrap();
    Op::acquire(lock(), owner.into(), 1_000, None, queue, limit)
}

fn release(by: Release) -> Op {
    Op::ReleaseLock { lock: lock(), by }
}

fn leave(session: SessionId) -> Op {
    let (session, token) = (Some(session), None);
    release(Release::Claim { session, token })
}

fn renew(session: SessionId) -> Op {
    let lock = lock();
    Op::RenewLock { lock, session }
}

fn replayed(first: Outcome) -> Outcome {
    Outcome::Replayed(Box::new(first))
}

#[test]
fn each_new_operation_needs_format_6_and_changes_no_older_state() {
    let new = [
        claim("a", 2, true),
        renew(SessionId(1)).naming_owner("a".into()),
        leave(SessionId(1)).naming_owner("a".into()),
        add("k", 1, Lifetime::Forever),
        quota("", Some(1)),
        Op::EraseHistory,
    ];
    let mut machine = TestMachine::of_format(BINARY_FORMAT);
    let hash = machine.view().hash();
    for op in new {
        assert_eq!(op.required_format(), SHARING_FORMAT, "{op:?}");
        assert_eq!(machine.run(op), Outcome::Rejected(Rejection::FormatTooOld));
    }
    assert_eq!(machine.view().hash(), hash);
    for op in [
        claim("a", 1, true),
        leave(SessionId(1)),
        release(Release::Break),
    ] {
        assert_eq!(op.required_format(), FIRST_FORMAT, "{op:?}");
    }
}

#[test]
fn erasing_raises_the_floor_and_keeps_values_and_outcomes() {
    let mut machine = TestMachine::new();
    let written = machine.run_as(id("w", None), put("k", "v"));
    let hash = machine.state.hash();
    let erased = machine.run_as(id("e", None), Op::EraseHistory);
    assert_eq!(erased, Outcome::HistoryErased { floor: 3 });
    assert_ne!(machine.state.hash(), hash);
    assert_eq!(machine.state.get("k").unwrap().shared_value(), "v");
    assert_eq!(
        machine.run_as(id("w", None), put("k", "v")),
        replayed(written)
    );

    // A retry hides nothing that was written since.
    machine.run(put("k", "later"));
    assert_eq!(
        machine.run_as(id("e", None), Op::EraseHistory),
        replayed(erased)
    );
    let state = machine.reloaded().state;
    assert_eq!((state.erased_index(), state.erased_revision()), (3, 2));
}
