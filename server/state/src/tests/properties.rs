//! Random commands, checked against plain models of each rule.

use std::collections::{BTreeMap, BTreeSet};

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::*;

const SEEDS: u64 = 12;
const STEPS: usize = 300;

/// Names the seed of a test that fails.
struct SeededChoices(StdRng, u64);

impl Drop for SeededChoices {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("random seed {}", self.1);
        }
    }
}

impl SeededChoices {
    fn each() -> impl Iterator<Item = Self> {
        (0..SEEDS).map(|seed| Self(StdRng::seed_from_u64(seed), seed))
    }

    fn below(&mut self, end: u64) -> u64 {
        self.0.random_range(0..end)
    }

    fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.0.random_range(0..all.len())]
    }

    /// Returns up to three letters out of two, so that names often start with each other.
    fn name(&mut self, shortest: u64) -> String {
        let length = shortest + self.below(4 - shortest);
        (0..length).map(|_| self.pick(&['a', 'b'])).collect()
    }

    fn item(&mut self) -> Put {
        let (name, value) = (self.name(1), self.pick(&["", "9", "-10", "no number"]));
        let lifetime = self.pick(&[Lifetime::Forever, Lifetime::Ttl(300)]);
        Put {
            lifetime,
            ..item(&name, value)
        }
    }

    fn key_op(&mut self) -> Op {
        match self.below(10) {
            0 | 1 => write(self.item()),
            2 => Op::PutMany {
                puts: vec![self.item(), self.item()],
            },
            3 => add(&self.name(1), 1, Lifetime::Forever),
            4 => Op::DeletePrefix {
                prefix: self.name(1),
            },
            5 => {
                let (put, return_previous) = (self.item(), true);
                let delete = TxnOp::DeletePrefix {
                    prefix: self.name(2),
                };
                Op::Transaction(TxnCommand {
                    conditions: Vec::new(),
                    then: vec![
                        delete,
                        TxnOp::Put {
                            put,
                            return_previous,
                        },
                    ],
                    or_else: None,
                })
            }
            6 => quota(&self.name(0), Some(self.below(6) * (QUOTA_KEY_BYTES + 4))),
            7 | 8 => quota(&self.name(0), None),
            _ => Op::Tick,
        }
    }

    fn lock_op(&mut self, state: &State) -> Op {
        let mut sessions = vec![SessionId(1)];
        if let Some(lock) = state.locks().get("l") {
            sessions.extend(lock.holders.iter().map(|it| it.claim.session));
            sessions.extend(lock.waiters.iter().map(|it| it.session));
        }
        let (session, owner) = (self.pick(&sessions), self.pick(&["a", "b"]));
        match self.below(10) {
            0..=3 => claim(
                owner,
                self.pick(&[1, 2, 3, 3, 1_000, 1_000]),
                self.below(5) > 0,
            ),
            4 | 5 => leave(session),
            6 => leave(session).naming_owner(owner.into()),
            7 => renew(session),
            8 => release(Release::Break),
            _ => Op::Tick,
        }
    }
}

/// One lock, as its changes describe it: sessions with their limits.
#[derive(Default)]
struct LockModel {
    holders: Vec<(SessionId, LockLimit)>,
    waiters: Vec<(SessionId, LockLimit)>,
    last_number: u64,
}

impl LockModel {
    fn has_room(&self, own: LockLimit) -> bool {
        let mut limits = self.holders.iter().map(|it| it.1).chain([own]);
        limits.all(|limit| self.holders.len() < limit.get().into())
    }

    fn take_number(&mut self, number: u64, index: u64) {
        assert_eq!(number, index.max(self.last_number + 1));
        self.last_number = number;
    }

    fn follow(&mut self, change: &ClaimChange, index: u64) {
        let claim = (change.session, change.limit);
        match change.kind {
            LockChangeKind::Queued => {
                self.take_number(change.session.0, index);
                self.waiters.push(claim);
            }
            LockChangeKind::Granted => {
                assert!(self.has_room(change.limit), "a holder beyond a limit");
                if self.waiters.is_empty() {
                    self.take_number(change.session.0, index);
                } else {
                    assert_eq!(self.waiters.remove(0), claim, "a waiter was passed");
                }
                self.take_number(change.token.unwrap(), index);
                self.holders.push(claim);
            }
            LockChangeKind::Left => self.waiters.retain(|it| *it != claim),
            _ => self.holders.retain(|it| *it != claim),
        }
        assert_eq!(change.waiters, self.waiters.len() as u64);
    }
}

#[test]
fn grants_keep_limits_and_order_and_come_as_soon_as_they_can() {
    let mut most_holders = 0;
    for mut random in SeededChoices::each() {
        let (mut machine, mut model) = (TestMachine::new(), LockModel::default());
        for _ in 0..STEPS {
            machine.now_ms += random.below(100);
            let op = random.lock_op(&machine.state);
            for change in machine.apply(&machine.command(op)).changes {
                let Change::Lock(change) = change else {
                    panic!("{change:?}");
                };
                model.follow(&change, machine.index);
            }
            assert!(model.waiters.first().is_none_or(|it| !model.has_room(it.1)));
            let holders = machine
                .state
                .locks()
                .get("l")
                .into_iter()
                .flat_map(|it| &it.holders);
            let holders = holders.map(|it| (it.claim.session, it.claim.limit));
            assert_eq!(Vec::from_iter(holders), model.holders);
            most_holders = most_holders.max(model.holders.len());
        }
    }
    assert!(most_holders > 3);
}

fn used_bytes(state: &State, prefix: &str) -> u64 {
    let each = state.with_prefix(prefix);
    each.map(|(key, record)| (key.len() + record.value.len()) as u64 + QUOTA_KEY_BYTES)
        .sum()
}

#[test]
fn a_command_is_refused_exactly_if_it_would_grow_a_prefix_beyond_its_quota() {
    let mut refusals = 0;
    for mut random in SeededChoices::each() {
        let mut machine = TestMachine::new();
        for _ in 0..STEPS {
            machine.now_ms += random.below(20);
            let (op, before) = (random.key_op(), machine.state.clone());
            let mut unlimited = machine.clone();
            for known in before.quotas().iter() {
                unlimited.run(quota(&known.prefix, None));
            }
            unlimited.run(op.clone());
            let exceeds = before.quotas().iter().any(|it| {
                used_bytes(&unlimited.state, &it.prefix) > it.limit_bytes.max(it.used_bytes)
            });
            let outcome = machine.run(op);
            let is_refused = matches!(outcome, Outcome::Rejected(Rejection::QuotaExceeded { .. }));
            assert_eq!(is_refused, exceeds);
            if is_refused {
                refusals += 1;
                assert!(machine.state.from("").eq(before.from("")));
                assert_eq!(machine.state.next_deadline_ms(), before.next_deadline_ms());
            }
            for known in machine.state.quotas().iter() {
                assert_eq!(known.used_bytes, used_bytes(&machine.state, &known.prefix));
            }
        }
    }
    assert!(refusals > 100);
}

#[test]
fn each_request_of_each_name_adds_to_a_counter_once() {
    for mut random in SeededChoices::each() {
        let (mut machine, mut sum) = (TestMachine::new(), 0);
        let mut firsts = BTreeMap::<_, Outcome>::new();
        for _ in 0..STEPS {
            let (by, name) = (
                random.below(40).cast_signed() - 20,
                random.pick(&["a", "b", "c"]),
            );
            let outcome = machine.run_as(
                id(&by.to_string(), Some(name)),
                add("n", by, Lifetime::Forever),
            );
            if let Some(first) = firsts.get(&(by, name)) {
                assert_eq!(outcome, replayed(first.clone()));
                continue;
            }
            sum += by;
            assert!(matches!(outcome, Outcome::Incremented { value, .. } if value == sum));
            firsts.insert((by, name), outcome);
        }
        assert_eq!(
            machine.state.get("n").unwrap().shared_value(),
            sum.to_string()
        );
    }
}

/// Reloading also computes every hash and size anew, so it checks the incremental ones.
#[test]
fn a_member_that_loads_snapshots_has_the_results_and_the_hash_of_one_that_does_not() {
    let mut formats = BTreeSet::new();
    for mut random in SeededChoices::each() {
        let mut steady = TestMachine::of_format(BINARY_FORMAT);
        let mut reloading = steady.clone();
        for _ in 0..STEPS {
            steady.now_ms += random.below(50);
            steady.wall_time_ms = NUMBER_EPOCH_MS + steady.now_ms;
            let op = match random.below(40) {
                0 => Op::RaiseFormat {
                    format: SHARING_FORMAT,
                },
                1 => Op::EraseHistory,
                2..20 => random.key_op(),
                _ => random.lock_op(&steady.state),
            };
            let mut command = steady.command(op);
            if steady.state.format() == SHARING_FORMAT {
                let name = random.pick(&[None, Some("a"), Some("b")]);
                command.request_id = id(&random.below(500).to_string(), name);
            }
            let result = steady.apply(&command);
            assert_eq!(reloading.apply(&command), result);
            reread(&(result.outcome, result.changes));
            if random.below(10) == 0 {
                reloading = reloading.reloaded();
                formats.insert(reloading.state.format());
            }
            let facts = |it: &TestMachine| {
                (
                    it.view().hash(),
                    it.state.label_bytes(),
                    it.state.footprint(),
                )
            };
            assert_eq!(facts(&reloading), facts(&steady));
        }
    }
    assert_eq!(formats.len(), 2);
}
