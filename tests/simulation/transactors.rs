//! Clients of transactions and of etcd's batches. They increment a pair of keys at one revision, on
//! the condition that the pair is unchanged. So both keys are always equal, and their value is
//! their version.

use std::future::ready;
use std::sync::Arc;
use std::time::{Duration, Instant};

use conclave_base::runtime::{self, clock};
use conclave_state::{
    Batch, Comparison, Key, KeyCondition, Op, Operand, Outcome, PutStep, RangeQuery, Record,
    Rejection, Relation, Span, Step, StepResult, TxnCommand, TxnCondition, TxnOp,
};

use crate::random;
use crate::workload::{LEVELS, RequestEnd, SimClient, text};

pub(crate) const PAIR_FOLDER: &str = "pair/";
const PAIR: [&str; 2] = ["pair/a", "pair/b"];

/// The observations of these clients.
#[derive(Debug, Default)]
pub(crate) struct TransactionNotes {
    pub(crate) batches: usize,
    pub(crate) transactions: usize,
    pub(crate) earlier_reads: usize,
    pub(crate) wrong: Vec<String>,
}

/// The pair at a revision of the state.
#[derive(Debug)]
struct PairRead {
    revision: u64,
    records: Vec<(Key, Arc<Record>)>,
}

/// Returns the keys below a folder, whose name ends with a slash.
pub(crate) fn folder(name: &'static str) -> Span {
    Span::Range {
        start: name.into(),
        end: Some(name.replace('/', "0").into()),
    }
}

/// Runs a client until `end`.
pub(crate) async fn run(mut client: SimClient, end: Instant) {
    while clock::now() < end {
        runtime::sleep(Duration::from_millis(random::below(100))).await;
        let Some(pair) = read(&client, None).await else {
            continue;
        };
        if !client.must_be_quiet() {
            let op = match random::below(20) {
                0 => Op::Compact {
                    revision: pair.revision,
                },
                1..8 => pair.increment_by_transaction(),
                _ => pair.increment_by_batch(),
            };
            let end = client.send(op, None).await;
            let notes = &mut client.notes.lock().transactions;
            match end {
                RequestEnd::Outcome(Outcome::Batch(_)) => notes.batches += 1,
                RequestEnd::Outcome(Outcome::Transaction { .. }) => notes.transactions += 1,
                _ => {}
            }
        }
        if let Some(again) = read(&client, Some(pair.revision.max(1))).await {
            let notes = &mut client.notes.lock().transactions;
            notes.earlier_reads += 1;
            if again.records != pair.records {
                notes
                    .wrong
                    .push(format!("a revision has changed: {pair:?}, then {again:?}"));
            }
        }
    }
}

/// Reads and checks the pair, now or at an earlier revision.
async fn read(client: &SimClient, revision: Option<u64>) -> Option<PairRead> {
    let query = RangeQuery {
        revision,
        ..RangeQuery::of(folder(PAIR_FOLDER))
    };
    let batch = Batch::new(vec![Step::Range(query)]).expect("one step");
    let (level, began) = (random::pick(&LEVELS), clock::now());
    let asked = client.ask(|node| async move {
        node.read_batch(level, batch, usize::MAX, ready(Ok(())))
            .await
    });
    let answer = asked.await?.1.ok()?;
    let mut notes = client.notes.lock();
    notes.visibility.read(level, began, &answer.meta);
    let records = match answer.value.map(|mut outcome| outcome.results.pop()) {
        Ok(Some(StepResult::Range(range))) if is_whole(&range.records) => range.records,
        Err(Rejection::Compacted) if revision.is_some() => return None,
        other => {
            notes
                .transactions
                .wrong
                .push(format!("a read of the pair gave {other:?}"));
            return None;
        }
    };
    let revision = answer.meta.revision;
    Some(PairRead { revision, records })
}

fn is_whole(records: &[(Key, Arc<Record>)]) -> bool {
    let [(_, first), (_, second)] = records else {
        return records.is_empty();
    };
    let is_counted = |record: &Record| *record.value == *record.version.to_string().as_bytes();
    first.mod_revision == second.mod_revision && is_counted(first) && is_counted(second)
}

impl PairRead {
    /// Returns the revision of the pair's last change, and its next value.
    fn next(&self) -> (Option<u64>, String) {
        let first = self.records.first().map(|(_, record)| record);
        let value = first.map_or(0, |record| record.version) + 1;
        (first.map(|record| record.mod_revision), value.to_string())
    }

    fn increment_by_batch(&self) -> Op {
        let (changed, value) = self.next();
        let mut steps = vec![Step::If {
            comparisons: vec![Comparison {
                span: folder(PAIR_FOLDER),
                relation: Relation::Equal,
                operand: Operand::ModRevision(changed.unwrap_or(0).cast_signed()),
            }],
            then: PAIR.len(),
            or_else: 0,
        }];
        steps.extend(PAIR.map(|key| {
            Step::Put(PutStep {
                put: text(key, &value),
                keeps_value: false,
                keeps_lease: false,
                return_previous: false,
            })
        }));
        Op::Batch(Batch::new(steps).expect("distinct keys"))
    }

    fn increment_by_transaction(&self) -> Op {
        let (changed, value) = self.next();
        let unchanged = TxnCondition::Key {
            key: Key::try_from(PAIR[0]).expect("a key"),
            condition: KeyCondition {
                exists: Some(changed.is_some()),
                mod_revision: changed,
                value: None,
            },
        };
        let puts = PAIR.map(|key| TxnOp::Put {
            put: text(key, &value),
            return_previous: false,
        });
        Op::Transaction(TxnCommand {
            conditions: vec![unchanged],
            then: puts.into(),
            or_else: None,
        })
    }
}
