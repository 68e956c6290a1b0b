//! Whatever commands a log holds, each request that replicates it fits into a frame.

use std::sync::Arc;

use bytes::Bytes;
use conclave_core::raft::encoded::Encoded;
use conclave_core::raft::{Entry, LogId, Payload, TypeConfig, Vote};
use conclave_core::storage::Storage;
use conclave_shared::limits;
use conclave_state::{
    Command, Key, KeyCondition, LeaseAccess, LeaseId, Lifetime, Op, Put, RequestId, TxnCommand,
    TxnOp,
};
use conclave_test_support::{Random, rounds};
use openraft::RaftLogReader as _;
use openraft::raft::AppendEntriesRequest;
use openraft::storage::{IOFlushed, RaftLogStorage as _};

use crate::network::wire::{FRAME_BYTES, encode};

const KINDS: usize = 5;
/// Limit of a run of equal commands; above the number of entries in one request.
const RUN_ENTRIES: usize = 600;

fn text(bytes: usize) -> Arc<str> {
    "x".repeat(bytes).into()
}

fn put(value_bytes: usize) -> Put {
    Put {
        key: Key::bound(b"k"),
        value: vec![0; value_bytes].into(),
        content_type: text(limits::CONTENT_TYPE_BYTES),
        lifetime: Lifetime::Forever,
    }
}

fn transaction(puts: usize, value_bytes: usize) -> Op {
    let op = TxnOp::Put {
        put: put(value_bytes),
        return_previous: false,
    };
    Op::Transaction(TxnCommand {
        conditions: Vec::new(),
        then: vec![op; puts],
        or_else: None,
    })
}

/// Returns an operation at the limits. Most kinds have their bytes outside keys and values.
fn operation(kind: usize, random: &mut Random) -> Op {
    match kind {
        0 => transaction(limits::OPS_PER_REQUEST, random.below(8)),
        1 => {
            let puts = 12 + random.below(limits::TXN_OPERATIONS - 12);
            // A body in UTF-16 grows by half, and has the content types too.
            transaction(
                puts,
                limits::BODY_BYTES * 3 / 2 / puts - limits::CONTENT_TYPE_BYTES,
            )
        }
        2 => {
            let lease = LeaseAccess {
                id: LeaseId(u64::MAX),
                user: Some(text(limits::CLIENT_LABEL_BYTES)),
            };
            Op::RenewLeases {
                leases: vec![lease; limits::LEASES_PER_RENEWAL],
            }
        }
        3 => Op::Delete {
            key: Key::bound(b"k"),
            condition: KeyCondition {
                value: Some(Bytes::from(vec![0; random.below(limits::VALUE_BYTES)])),
                ..KeyCondition::default()
            },
            return_previous: false,
        },
        _ => Op::PutMany {
            puts: vec![put(random.below(limits::VALUE_BYTES / 16)); limits::OPS_PER_REQUEST],
        },
    }
}

/// Returns a run of each kind, in random order. Each run is larger than a frame, if it can be.
fn random_log(random: &mut Random) -> Vec<Entry> {
    let (mut kinds, mut payloads) = (Vec::from_iter(0..KINDS), Vec::new());
    while !kinds.is_empty() {
        let command = Command {
            log_time_ms: u64::MAX,
            wall_time_ms: u64::MAX,
            request_id: RequestId::of(u64::MAX, u64::MAX),
            taken_at: u64::MAX,
            origin: text(limits::NODE_NAME_BYTES),
            client: Some(text(limits::CLIENT_LABEL_BYTES)),
            guard: None,
            op: operation(kinds.swap_remove(random.below(kinds.len())), random),
        };
        let count = RUN_ENTRIES.min(FRAME_BYTES / encode(&command).unwrap().len() + 2);
        payloads.extend(vec![Payload::Normal(Arc::new(command)); count]);
    }
    let entry = |(index, payload)| Entry {
        log_id: LogId::new_term_index(1, index),
        payload,
    };
    (0..).zip(payloads).map(entry).collect()
}

#[tokio::test]
async fn no_sequence_of_commands_gives_a_frame_that_cannot_be_sent() {
    let mut random = Random::from_environment();
    for _ in 0..rounds(15) {
        let (mut log, entries) = (Storage::in_memory().log, random_log(&mut random));
        let (mut next, end) = (0, entries.len() as u64);
        log.append(entries, IOFlushed::noop()).await.unwrap();
        while next < end {
            let entries = log.limited_get_log_entries(next, end).await.unwrap();
            let last = entries.last().expect("progress").log_id;
            let request = AppendEntriesRequest::<TypeConfig> {
                vote: Vote::new_committed(1, 1),
                prev_log_id: Some(last),
                leader_commit: Some(last),
                entries,
            };
            let bytes = encode(&Encoded(request)).unwrap().len();
            assert!(bytes <= FRAME_BYTES, "{bytes} bytes from entry {next}");
            next = last.index() + 1;
        }
    }
}
