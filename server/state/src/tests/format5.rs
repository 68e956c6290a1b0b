//! A stored log of data format 5 replays with the bytes, results and hashes that it first had.

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::*;

/// What 0.8.0 gives for the commands below. A change of the commands needs a run on that release.
const DIGEST: u64 = 11_119_472_424_782_095_430;

/// Random numbers that no upgrade of a library changes.
struct FixedChoices(u64);

impl FixedChoices {
    fn below(&mut self, end: u64) -> u64 {
        self.0 = xxh3_64_with_seed(b"next", self.0);
        self.0 % end
    }

    fn put(&mut self) -> Put {
        let lifetimes = [
            Lifetime::Forever,
            Lifetime::Ttl(40),
            Lifetime::Lease(LeaseId(1)),
        ];
        Put {
            key: Key::try_from(self.below(6).to_string().as_str()).unwrap(),
            value: self.below(200).to_string().into(),
            content_type: "t".into(),
            lifetime: lifetimes[self.below(3) as usize],
        }
    }

    fn lock(&mut self) -> LockName {
        LockName::try_from(self.below(2).to_string().as_str()).unwrap()
    }

    /// Returns a recent index, which may be a session or a token.
    fn number(&mut self, index: u64) -> u64 {
        index.saturating_sub(self.below(12))
    }

    fn op(&mut self, index: u64) -> Op {
        let (lock, session, token) = (
            self.lock(),
            SessionId(self.number(index)),
            self.number(index),
        );
        let (put, return_previous) = (self.put(), true);
        match self.below(16) {
            kind @ 0..=4 => Op::AcquireLock {
                lock,
                owner: "o".into(),
                ttl_ms: 5 + self.below(30),
                session: (kind == 0).then_some(session),
                queue: kind != 1,
            },
            5 => Op::RenewLock { lock, session },
            6 => Op::KeepClaims {
                claims: vec![(lock, session)],
            },
            7..=9 => {
                let session = (self.below(4) > 0).then_some(session);
                let token = (self.below(3) == 0).then_some(token);
                let by = if self.below(5) == 0 {
                    Release::Break
                } else {
                    Release::Claim { session, token }
                };
                Op::ReleaseLock { lock, by }
            }
            10 => Op::Put {
                put,
                condition: KeyCondition::default(),
                return_previous,
            },
            11 => Op::Transaction(TxnCommand {
                conditions: vec![TxnCondition::Lock { lock, token }],
                then: vec![TxnOp::Put {
                    put,
                    return_previous,
                }],
                or_else: None,
            }),
            12 => {
                let steps = [put, self.put()].map(|put| {
                    let (keeps_value, keeps_lease) = (false, self.below(2) == 0);
                    Step::Put(PutStep {
                        put,
                        keeps_value,
                        keeps_lease,
                        return_previous,
                    })
                });
                Batch::new(steps.to_vec()).map_or(Op::Tick, Op::Batch)
            }
            13 => Op::GrantLease {
                id: Some(LeaseId(1)),
                ttl_ms: 60,
                owner: None,
            },
            14 => Op::SettleRequest {
                id: RequestId::of(0, token + 3),
            },
            _ => Op::Tick,
        }
    }
}

#[test]
fn a_log_of_format_5_keeps_its_bytes_and_hashes() {
    let (mut state, mut requests) = (State::default(), Requests::default());
    state.restore_format(5, 0);
    let (mut random, mut digest) = (FixedChoices(1), 0);
    for index in 1..=6_000 {
        if index % 500 == 0 {
            let changes = postcard::to_stdvec(&state.continue_at(index)).unwrap();
            digest = xxh3_64_with_seed(&changes, digest);
            continue;
        }
        let (lock, token) = (random.lock(), random.number(index));
        let command = Command {
            log_time_ms: index,
            wall_time_ms: 1_800_000_000_000 + index,
            request_id: RequestId::of(0, index),
            taken_at: index,
            origin: "n".into(),
            client: Some("ann".into()),
            guard: (random.below(10) == 0).then_some(Guard { lock, token }),
            op: random.op(index),
        };
        for _attempt in 0..=random.below(10) / 9 {
            let result = apply(&mut state, &mut requests, index, &command);
            let stored = (
                Vec::from_iter(state.from("")),
                Vec::from_iter(state.locks().from("")),
            );
            let numbers = (state.hash(), requests.hash(), state.revision());
            let all = (&command, result.outcome, result.changes, stored, numbers);
            digest = xxh3_64_with_seed(&postcard::to_stdvec(&all).unwrap(), digest);
        }
    }
    let outcomes = postcard::to_stdvec(&Vec::from_iter(requests.iter())).unwrap();
    assert_eq!(xxh3_64_with_seed(&outcomes, digest), DIGEST);
}
