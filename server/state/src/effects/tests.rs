//! The exact effects of each operation, and that `apply` stays within them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::*;
use crate::{
    Change, Command, Comparison, Expiry, KeyCondition, LeaseAccess, Lifetime, LockLimit, Operand,
    PutStep, RangeDetail, RangeQuery, Record, Relation, RequestId, Requests, SessionId, SortField,
    State, apply,
};

const LEASE: LeaseId = LeaseId(7);

fn key(text: &str) -> Key {
    Key::try_from(text).unwrap()
}

fn lock(text: &str) -> LockName {
    LockName::try_from(text).unwrap()
}

fn item(key: &Key, lifetime: Lifetime) -> Put {
    Put {
        key: key.clone(),
        value: Bytes::from_static(b"v"),
        content_type: "text/plain".into(),
        lifetime,
    }
}

fn exists(exists: Option<bool>) -> KeyCondition {
    KeyCondition {
        exists,
        ..KeyCondition::default()
    }
}

fn put(put: Put) -> Op {
    Op::Put {
        put,
        condition: exists(None),
        return_previous: true,
    }
}

fn delete(key: Key) -> Op {
    Op::Delete {
        key,
        condition: exists(Some(true)),
        return_previous: true,
    }
}

fn acquire(lock: LockName) -> Op {
    Op::AcquireLock {
        lock,
        owner: "me".into(),
        ttl_ms: 40,
        session: None,
        queue: true,
    }
}

fn shared_claim(lock: LockName) -> Op {
    Op::acquire(
        lock,
        "me".into(),
        40,
        None,
        true,
        LockLimit::new(2).unwrap(),
    )
}

fn increment(put: Put) -> Op {
    Op::Increment {
        key: put.key,
        by: 1,
        content_type: put.content_type,
        lifetime: put.lifetime,
    }
}

fn release(lock: LockName, session: Option<SessionId>) -> Op {
    let token = None;
    let by = session.map_or(Release::Break, |_| Release::Claim { session, token });
    Op::ReleaseLock { lock, by }
}

fn grant(id: LeaseId) -> Op {
    Op::GrantLease {
        id: Some(id),
        ttl_ms: 40,
        owner: None,
    }
}

fn access(id: LeaseId) -> LeaseAccess {
    LeaseAccess { id, user: None }
}

fn txn_put(put: Put) -> TxnOp {
    TxnOp::Put {
        put,
        return_previous: false,
    }
}

fn txn_delete(key: Key) -> TxnOp {
    TxnOp::Delete {
        key,
        return_previous: false,
    }
}

/// Returns a step that runs the next step if all spans are empty, and else the one after it.
fn if_step(spans: &[&Span]) -> Step {
    let is_absent = |span: &&Span| Comparison {
        span: Span::clone(span),
        relation: Relation::Equal,
        operand: Operand::Version(0),
    };
    Step::If {
        comparisons: spans.iter().map(is_absent).collect(),
        then: 1,
        or_else: 1,
    }
}

fn put_step(put: Put) -> Step {
    Step::Put(PutStep {
        put,
        keeps_value: false,
        keeps_lease: false,
        return_previous: false,
    })
}

fn delete_step(span: Span) -> Step {
    Step::Delete {
        span,
        return_previous: false,
    }
}

fn effects(op: &Op) -> Vec<Effect<'_>> {
    op.effects().collect()
}

fn writes(key: &Key, lease: Option<LeaseId>) -> Effect<'_> {
    Effect::Put { key, lease }
}

#[test]
fn a_write_names_its_keys_and_their_leases() {
    let (a, b) = (key("a"), key("b"));
    let puts = vec![item(&a, Lifetime::Ttl(5)), item(&b, Lifetime::Lease(LEASE))];
    assert_eq!(effects(&put(puts[0].clone())), [writes(&a, None)]);
    assert_eq!(effects(&put(puts[1].clone())), [writes(&b, Some(LEASE))]);
    let many = Op::PutMany { puts };
    assert_eq!(effects(&many), [writes(&a, None), writes(&b, Some(LEASE))]);
    assert!(many.may_put_below("b") && !many.may_put_below("c"));

    let one = delete(a.clone());
    assert_eq!(effects(&one), [Effect::Delete(Deletion::Key(&a))]);
    let prefix = Op::DeletePrefix { prefix: "p".into() };
    assert_eq!(effects(&prefix), [Effect::Delete(Deletion::Prefix("p"))]);
    assert!(!one.may_put_below("") && !prefix.may_put_below(""));
}

#[test]
fn each_other_operation_has_one_effect() {
    let (name, session) = (lock("l"), SessionId(3));
    let renew = Op::RenewLock {
        lock: name.clone(),
        session,
    };
    let claims = vec![(name.clone(), session)];
    let leases = vec![access(LEASE)];
    let id = RequestId::of(1, 2);
    let end_of_lease = Effect::Delete(Deletion::Lease(LEASE));
    let own_release = release(name.clone(), Some(session));
    let renewals = [
        (renew, Effect::RenewClaim(&name)),
        (Op::KeepClaims { claims }, Effect::RenewForClients),
        (Op::RenewLeases { leases }, Effect::RenewForClients),
    ];
    for (op, effect) in renewals {
        assert_eq!((effects(&op), op.is_renewal()), (vec![effect], true));
    }
    let others = [
        (acquire(name.clone()), Effect::Claim(&name)),
        (own_release, Effect::ReleaseClaim(&name)),
        (release(name.clone(), None), Effect::BreakLock(&name)),
        (grant(LEASE), Effect::GrantLease),
        (Op::RevokeLease(access(LEASE)), end_of_lease),
        (Op::Tick, Effect::Delete(Deletion::Expired)),
        (Op::SettleRequest { id }, Effect::SettleRequest),
        (Op::Compact { revision: 1 }, Effect::Compact),
        (Op::AllocateNode { name: "n".into() }, Effect::ChangeCluster),
        (Op::RaiseFormat { format: 5 }, Effect::ChangeCluster),
    ];
    for (op, effect) in others {
        assert_eq!((effects(&op), op.is_renewal()), (vec![effect], false));
    }
}

#[test]
fn an_operation_of_format_6_names_that_format_after_its_effect() {
    let (name, counter, session) = (lock("l"), key("n"), SessionId(3));
    let renew = Op::RenewLock {
        lock: name.clone(),
        session,
    };
    let own_release = release(name.clone(), Some(session));
    let all = [
        (shared_claim(name.clone()), Effect::Claim(&name)),
        (renew.naming_owner("me".into()), Effect::RenewClaim(&name)),
        (
            own_release.naming_owner("me".into()),
            Effect::ReleaseClaim(&name),
        ),
        (
            increment(item(&counter, Lifetime::Lease(LEASE))),
            writes(&counter, Some(LEASE)),
        ),
        (
            Op::SetQuota {
                prefix: "p".into(),
                limit_bytes: None,
            },
            Effect::SetQuota,
        ),
        (Op::EraseHistory, Effect::EraseHistory),
    ];
    for (op, effect) in all {
        assert_eq!(effects(&op), [effect, Effect::NeedFormat(SHARING_FORMAT)]);
        assert_eq!(op.is_renewal(), effect == Effect::RenewClaim(&name));
    }
}

#[test]
fn an_operation_without_effects_is_no_renewal() {
    let op = Op::PutMany { puts: Vec::new() };
    assert!(effects(&op).is_empty() && !op.is_renewal());
}

#[test]
fn a_transaction_has_the_effects_of_its_conditions_and_of_both_branches() {
    let [mark, tested, got, written, deleted] = ["m", "t", "g", "w", "d"].map(key);
    let name = lock("l");
    let on_key = |key: &Key, wanted| TxnCondition::Key {
        key: key.clone(),
        condition: exists(wanted),
    };
    let on_lock = TxnCondition::Lock {
        lock: name.clone(),
        token: 1,
    };
    let op = Op::Transaction(TxnCommand {
        conditions: vec![on_key(&mark, None), on_key(&tested, Some(false)), on_lock],
        then: vec![TxnOp::Get { key: got.clone() }, txn_delete(deleted.clone())],
        or_else: Some(vec![
            TxnOp::DeletePrefix { prefix: "p".into() },
            txn_put(item(&written, Lifetime::Lease(LEASE))),
        ]),
    });
    let expected = [
        Effect::ReadKey(&tested),
        Effect::ReadLock(&name),
        Effect::ReadKey(&got),
        Effect::Delete(Deletion::Key(&deleted)),
        Effect::Delete(Deletion::Prefix("p")),
        writes(&written, Some(LEASE)),
    ];
    assert_eq!(effects(&op), expected);
}

#[test]
fn a_batch_has_the_effects_of_its_comparisons_and_of_all_branches() {
    let [first, second, listed, deleted] = ["f", "s", "l", "d"].map(Span::of_prefix);
    let written = key("w");
    let range = Step::Range(RangeQuery {
        span: listed.clone(),
        limit: None,
        order: SortField::Key,
        is_descending: false,
        create_revisions: 0..=u64::MAX,
        mod_revisions: 0..=u64::MAX,
        detail: RangeDetail::Count,
        revision: None,
    });
    let steps = vec![
        if_step(&[&first, &second]),
        put_step(item(&written, Lifetime::Lease(LEASE))),
        delete_step(deleted.clone()),
        range,
    ];
    let expected = [
        Effect::ReadSpan(&first),
        Effect::ReadSpan(&second),
        writes(&written, Some(LEASE)),
        Effect::Delete(Deletion::Span(&deleted)),
        Effect::ReadSpan(&listed),
    ];
    assert_eq!(effects(&Op::Batch(Batch::new(steps).unwrap())), expected);
}

/// Makes operations on few names, so that they meet each other's keys, leases and locks.
struct RandomOps(StdRng);

impl RandomOps {
    fn below(&mut self, end: u64) -> u64 {
        self.0.random_range(0..end)
    }

    fn prefix(&mut self) -> String {
        format!("{}/", self.below(3))
    }

    fn key(&mut self) -> Key {
        key(&format!("{}/{}", self.below(3), self.below(3)))
    }

    fn lease(&mut self) -> LeaseId {
        LeaseId(1 + self.below(2))
    }

    fn put(&mut self) -> Put {
        let lifetime = match self.below(3) {
            0 => Lifetime::Forever,
            1 => Lifetime::Ttl(self.below(20)),
            _ => Lifetime::Lease(self.lease()),
        };
        item(&self.key(), lifetime)
    }

    fn span(&mut self) -> Span {
        let [start, end] = [self.key(), self.key()].map(|key| Bytes::copy_from_slice(&key));
        match self.below(3) {
            0 => Span::Key(start),
            kind => Span::Range {
                start,
                end: (kind == 1).then_some(end),
            },
        }
    }

    fn txn_op(&mut self) -> TxnOp {
        let prefix = self.prefix();
        match self.below(5) {
            0 => TxnOp::Get { key: self.key() },
            1 => txn_delete(self.key()),
            2 => TxnOp::DeletePrefix { prefix },
            _ => txn_put(self.put()),
        }
    }

    fn transaction(&mut self) -> Op {
        let (key, condition) = (self.key(), exists(Some(true)));
        Op::Transaction(TxnCommand {
            conditions: vec![TxnCondition::Key { key, condition }],
            then: vec![self.txn_op(), self.txn_op()],
            or_else: Some(vec![self.txn_op()]),
        })
    }

    fn step(&mut self) -> Step {
        match self.below(4) {
            0 => if_step(&[&self.span()]),
            1 => delete_step(self.span()),
            _ => put_step(self.put()),
        }
    }

    fn op(&mut self, state: &State) -> Op {
        let lock = lock(&self.prefix());
        let holder = state.locks().get(&lock).map(|it| it.oldest().claim.session);
        let session = holder.unwrap_or(SessionId(0));
        match self.below(26) {
            0..=2 => put(self.put()),
            3 => Op::PutMany {
                puts: vec![self.put(), self.put()],
            },
            4 => delete(self.key()),
            5 => Op::DeletePrefix {
                prefix: self.prefix(),
            },
            6 => self.transaction(),
            7 => {
                Batch::new(vec![self.step(), self.step(), self.step()]).map_or(Op::Tick, Op::Batch)
            }
            8 => acquire(lock),
            9 => Op::RenewLock { lock, session },
            10 => Op::KeepClaims {
                claims: vec![(lock, session)],
            },
            11 => release(lock, Some(session)),
            12 => release(lock, None),
            13 => grant(self.lease()),
            14 => Op::RenewLeases {
                leases: vec![access(self.lease())],
            },
            15 => Op::RevokeLease(access(self.lease())),
            16 => Op::SettleRequest {
                id: RequestId::of(self.below(100), 0),
            },
            17 => Op::Compact {
                revision: state.revision(),
            },
            18 => Op::AllocateNode { name: "n".into() },
            19 => Op::RaiseFormat {
                format: 5 + self.below(2) as u8,
            },
            20 => shared_claim(lock),
            21 => release(lock, Some(session)).naming_owner("me".into()),
            22 => increment(self.put()),
            23 => Op::SetQuota {
                prefix: self.prefix(),
                limit_bytes: Some(self.below(2_000)),
            },
            24 => Op::EraseHistory,
            _ => Op::Tick,
        }
    }
}

/// Returns true if `deletion` includes a key of `state` at log time `now_ms`.
fn includes(deletion: Deletion<'_>, state: &State, key: &Key, now_ms: u64) -> bool {
    let record = state.get(key).unwrap();
    match deletion {
        Deletion::Key(named) => named == key,
        Deletion::Prefix(prefix) => key.starts_with(prefix),
        Deletion::Span(span) => span.contains(key),
        Deletion::Lease(id) => record.lease() == Some(id),
        Deletion::Expired => match record.expiry() {
            Expiry::Never => false,
            Expiry::At(deadline_ms) => deadline_ms <= now_ms,
            Expiry::Lease(id) => state.leases().get(id).unwrap().deadline_ms <= now_ms,
        },
    }
}

fn records(state: &State) -> BTreeMap<&Key, &Arc<Record>> {
    state.with_prefix("").collect()
}

/// Checks the differences between two states, and returns the number of keys that differ.
fn check_covered(op: &Op, before: &State, after: &State, changes: &[Change]) -> usize {
    let (old, new, all) = (records(before), records(after), effects(op));
    let mut changed = 0;
    for (&key, &record) in &new {
        if before.get(key) != Some(record) {
            changed += 1;
            // An increment keeps the lease that its key has, and attaches it to none.
            let keeps_lease = matches!(op, Op::Increment { key: own, .. } if own == key)
                && before
                    .get(key)
                    .is_some_and(|it| it.lease() == record.lease());
            assert!(
                keeps_lease || all.contains(&writes(key, record.lease())),
                "{key}: {op:?}"
            );
        }
    }
    for &key in old.keys().filter(|key| !new.contains_key(*key)) {
        changed += 1;
        let now_ms = after.log_time_ms();
        let is_covered = all
            .iter()
            .any(|it| matches!(*it, Effect::Delete(it) if includes(it, before, key, now_ms)));
        assert!(is_covered, "{key}: {op:?}");
    }
    for change in changes {
        if let Change::Lock(change) = change {
            let causes = [
                Effect::Claim(&change.lock),
                Effect::ReleaseClaim(&change.lock),
                Effect::BreakLock(&change.lock),
                Effect::Delete(Deletion::Expired),
            ];
            assert!(causes.iter().any(|it| all.contains(it)), "{op:?}");
        }
    }
    let key_footprint = |it: &State| it.footprint() - it.lock_footprint() - it.lease_footprint();
    let adds = |addition| all.iter().any(|it| it.addition() == Some(addition));
    assert!(adds(Addition::Key) || key_footprint(after) <= key_footprint(before));
    assert!(adds(Addition::Claim) || after.lock_footprint() <= before.lock_footprint());
    assert!(adds(Addition::Lease) || after.lease_footprint() <= before.lease_footprint());
    changed
}

#[test]
fn the_effects_cover_all_that_apply_changes() {
    // The variants of `Op` that ran, and those that changed a key, by their tags in the log.
    let (mut ran, mut changing) = (BTreeSet::new(), BTreeSet::new());
    for seed in 0..20 {
        let mut random = RandomOps(StdRng::seed_from_u64(seed));
        let (mut state, mut requests) = (State::default(), Requests::default());
        for index in 1..500 {
            let command = Command {
                log_time_ms: index,
                wall_time_ms: index,
                request_id: RequestId::of(index, 0),
                taken_at: index - 1,
                origin: "node0".into(),
                client: None,
                guard: None,
                op: random.op(&state),
            };
            let before = state.clone();
            let changes = apply(&mut state, &mut requests, index, &command).changes;
            let tag = postcard::to_stdvec(&command.op).unwrap()[0];
            ran.insert(tag);
            if check_covered(&command.op, &before, &state, &changes) > 0 {
                changing.insert(tag);
            }
        }
    }
    for tag in 0..128_u8 {
        let decoded = postcard::from_bytes::<Op>(&[tag]);
        let is_variant = decoded != Err(postcard::Error::SerdeDeCustom);
        assert_eq!(ran.contains(&tag), is_variant, "`RandomOps` and tag {tag}");
    }
    // Both puts, both deletes, both kinds of transactions, the increment, a lease's end, and the tick.
    assert_eq!(changing.len(), 9);
}
