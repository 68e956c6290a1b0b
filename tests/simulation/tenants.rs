//! Clients that share a cluster, each under its own token. They increment one counter under the same
//! request ids, fill folders that have quotas, change those quotas, and erase the history.

use std::time::{Duration, Instant};

use conclave_base::runtime::{self, clock};
use conclave_state::{
    Key, KeyCondition, Lifetime, Op, Outcome, Rejection, RequestId, TxnCommand, TxnOp,
};

use crate::random;
use crate::workload::{RequestEnd, SimClient, put, text};

pub(crate) const COUNTER: &str = "counter/shared";
/// The folders with quotas. The first contains the second.
pub(crate) const QUOTA_FOLDERS: [&str; 2] = ["quota/", "quota/inner/"];
const KEYS_PER_FOLDER: u64 = 3;
const MAX_VALUE_BYTES: u64 = 200;
/// Some quotas have no room for one key, and some have room for most.
const MAX_QUOTA_BYTES: u64 = 2_000;

/// The observations of these clients.
#[derive(Debug, Default)]
pub(crate) struct TenantNotes {
    /// The number and the revision that each acknowledged increment got.
    pub(crate) numbers: Vec<(i64, u64)>,
    pub(crate) quota_refusals: usize,
    pub(crate) erasures: usize,
}

/// Runs a client until `end`.
pub(crate) async fn run(mut client: SimClient, end: Instant) {
    client.caller = Some(format!("tenant{}", client.number).into());
    let mut ids = (1..).map(|number: u64| format!("increment-{number}"));
    while clock::now() < end {
        runtime::sleep(Duration::from_millis(random::below(100))).await;
        if client.must_be_quiet() {
            continue;
        }
        let outcome = if random::once_in(2) {
            let id = RequestId::new(&ids.next().expect("endless")).expect("visible characters");
            client.send_under(id, increment(), None).await
        } else {
            client.send(other_op(), None).await
        };
        let notes = &mut client.notes.lock().tenants;
        match outcome {
            RequestEnd::Outcome(Outcome::Incremented { value, stamps }) => {
                notes.numbers.push((value, stamps.mod_revision));
            }
            RequestEnd::Outcome(Outcome::Rejected(Rejection::QuotaExceeded { .. })) => {
                notes.quota_refusals += 1;
            }
            RequestEnd::Outcome(Outcome::HistoryErased { .. }) => notes.erasures += 1,
            _ => {}
        }
    }
}

pub(crate) fn increment() -> Op {
    Op::Increment {
        key: key(COUNTER),
        by: 1,
        content_type: "text/plain".into(),
        lifetime: Lifetime::Forever,
    }
}

pub(crate) fn set_quota(prefix: &str, limit_bytes: Option<u64>) -> Op {
    let prefix = prefix.to_owned();
    Op::SetQuota {
        prefix,
        limit_bytes,
    }
}

fn key(name: &str) -> Key {
    Key::try_from(name).expect("a key")
}

fn random_name() -> String {
    let folder = random::pick(&QUOTA_FOLDERS);
    format!("{folder}{}", random::below(KEYS_PER_FOLDER))
}

fn other_op() -> Op {
    let (name, other) = (random_name(), random_name());
    let value = "v".repeat(random::below(MAX_VALUE_BYTES) as usize);
    match random::below(40) {
        0 => Op::EraseHistory,
        1..8 => {
            let limit_bytes = (!random::once_in(5)).then(|| 1 + random::below(MAX_QUOTA_BYTES));
            set_quota(random::pick(&QUOTA_FOLDERS), limit_bytes)
        }
        8..14 => Op::Delete {
            key: key(&name),
            condition: KeyCondition::default(),
            return_previous: false,
        },
        // Only the net change counts, although the put comes first.
        14..24 if name != other => Op::Transaction(TxnCommand {
            conditions: Vec::new(),
            then: vec![
                TxnOp::Put {
                    put: text(&name, &value),
                    return_previous: false,
                },
                TxnOp::Delete {
                    key: key(&other),
                    return_previous: false,
                },
            ],
            or_else: None,
        }),
        _ => put(&name, &value, KeyCondition::default()),
    }
}
