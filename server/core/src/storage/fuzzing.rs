//! Fuzz targets for stored data: any input must give a value or an error. Used by
//! `tests/fuzz`.

use std::fmt::Debug;
use std::io;
use std::path::Path;
use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;
use tempfile::TempDir;

use super::log::fuzzing::{opens, with_correct_checksums};
use super::snapshot_file::Contents;
use super::{SnapshotFile, Snapshots, codec};
use crate::events::{RingEntry, Tail};
use crate::raft::encoded::Encoded;
use crate::raft::{LogId, Payload, Vote};

/// Reads bytes as each kind of stored record, as records of the log, and as a whole log file.
///
/// # Panics
///
/// If the input exposes a bug.
pub fn log_entry(bytes: &[u8]) {
    same_again::<Encoded<Payload>>(bytes);
    same_again::<Encoded<LogId>>(bytes);
    same_again::<Encoded<Vote>>(bytes);
    opens(bytes);
    opens(&with_correct_checksums(bytes));
}

fn same_again<T: Serialize + DeserializeOwned + PartialEq + Debug>(bytes: &[u8]) {
    let Ok(value) = codec::decode::<T>(bytes) else {
        return;
    };
    let encoded = codec::encode(&value).expect("a decoded value can be encoded");
    let again: T = codec::decode(&encoded).expect("an encoded value can be decoded");
    assert_eq!(again, value);
}

/// Creates a folder, in memory if possible: the disk is not under test.
pub(super) fn scratch() -> TempDir {
    let memory = Path::new("/dev/shm");
    let made = match memory.is_dir() {
        true => tempfile::tempdir_in(memory),
        false => tempfile::tempdir(),
    };
    made.expect("a temporary folder")
}

/// Parses bytes as a snapshot twice: unchanged, and with corrected checksums.
///
/// # Panics
///
/// If the input exposes a bug.
pub fn snapshot(bytes: &[u8]) {
    loads(bytes);
    let mut corrected = bytes.to_vec();
    correct_checksums(&mut corrected);
    if corrected != bytes {
        loads(&corrected);
    }
}

/// Returns whether a snapshot is accepted. An accepted snapshot must install and be writable again.
fn loads(bytes: &[u8]) -> bool {
    let snapshots = Snapshots::in_memory();
    let file = received(&snapshots, bytes).expect("a file in memory");
    let verified = file.verify();
    let installed = snapshots.install(file);
    let current = snapshots.current().expect("a snapshot that was accepted");
    let Ok((meta, contents)) = installed else {
        assert!(current.is_none(), "a damaged snapshot was installed");
        return false;
    };
    assert_eq!(verified.expect("an installed snapshot verifies"), meta);
    assert_eq!(current.map(|(meta, _)| meta).as_ref(), Some(&meta));
    let Contents {
        state,
        requests,
        floor,
        tail,
    } = contents;
    let entries = tail.into_iter().map(|set| Arc::new(RingEntry::new(set)));
    let tail = Tail {
        floor,
        entries: entries.collect(),
    };
    let incoming = snapshots.begin().expect("a file in memory");
    let built = snapshots.build(incoming, &meta, &state, &requests, &tail);
    let (again, contents) = built
        .and_then(|file| file.read())
        .expect("an installed snapshot can be rewritten and read back");
    assert_eq!(again, meta);
    assert_eq!(contents.state.hash(), state.hash());
    assert_eq!(contents.requests.hash(), requests.hash());
    true
}

fn received(snapshots: &Snapshots, bytes: &[u8]) -> io::Result<SnapshotFile> {
    let mut incoming = snapshots.begin()?;
    incoming.write(bytes)?;
    incoming.finish(bytes.len() as u64)
}

/// Fixes every record's checksum, so that the fuzzer reaches the code behind the check.
fn correct_checksums(bytes: &mut [u8]) {
    let mut rest = bytes;
    while let Some((head, records)) = rest.split_first_chunk_mut::<8>() {
        let length = u32::from_be_bytes([head[0], head[1], head[2], head[3]]);
        let Some((record, after)) = records.split_at_mut_checked(length as usize) else {
            return;
        };
        head[4..].copy_from_slice(&crc32fast::hash(record).to_be_bytes());
        rest = after;
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use bytes::Bytes;
    use conclave_state::{
        Command, Guard, Key, KeyCondition, LockName, Op, Put, RequestId, TxnCommand, TxnCondition,
        TxnOp,
    };
    use futures::stream;
    use openraft::RaftSnapshotBuilder as _;
    use openraft::entry::RaftEntry as _;
    use openraft::storage::RaftStateMachine as _;

    use super::*;
    use crate::events::Events;
    use crate::raft::{Entry as LogEntry, Member};
    use crate::storage::StateMachine;
    use crate::storage::log::tests::file_with;
    use crate::storage::tests::{entries, id};

    type Seed = (&'static str, Vec<u8>);

    fn command(index: u64, op: Op) -> Payload {
        let command = Command {
            log_time_ms: 1_000 * index,
            wall_time_ms: 1_700_000_000_000 + index,
            request_id: RequestId::new(&format!("request-{index}")).unwrap(),
            taken_at: index.saturating_sub(1),
            origin: "node0".into(),
            client: index.is_multiple_of(2).then(|| "client".into()),
            guard: None,
            op,
        };
        Payload::Normal(command.into())
    }

    fn key(name: &str) -> Key {
        Key::try_from(name).unwrap()
    }

    fn lock() -> LockName {
        LockName::try_from("lock").unwrap()
    }

    fn put(name: &str, ttl_ms: Option<u64>) -> Put {
        Put {
            key: key(name),
            value: Bytes::from(format!("value of {name}")),
            content_type: "text/plain".into(),
            lifetime: ttl_ms.into(),
        }
    }

    fn acquire(queue: bool) -> Op {
        Op::AcquireLock {
            lock: lock(),
            owner: "owner".into(),
            ttl_ms: 60_000,
            session: None,
            queue,
        }
    }

    fn transaction() -> Op {
        Op::Transaction(TxnCommand {
            conditions: vec![TxnCondition::Key {
                key: key("a/1"),
                condition: KeyCondition::default(),
            }],
            then: vec![
                TxnOp::Get { key: key("a/1") },
                TxnOp::Put {
                    put: put("b", Some(9_000_000)),
                    return_previous: true,
                },
            ],
            or_else: Some(vec![TxnOp::DeletePrefix {
                prefix: "a/".to_owned(),
            }]),
        })
    }

    fn membership() -> Payload {
        let member = |name: &str| Member {
            name: name.to_owned(),
            http: "localhost:11000".to_owned(),
            raft: "localhost:11001".to_owned(),
        };
        let members = BTreeMap::from([(1, member("node0")), (2, member("node1"))]);
        let voters = vec![BTreeSet::from([1]), BTreeSet::from([1, 2])];
        Payload::Membership(openraft::Membership::new(voters, members).unwrap())
    }

    /// Returns entries of many kinds; the first has index 0.
    fn kinds() -> Vec<LogEntry> {
        let puts = vec![put("a/2", None), put("a/3", Some(3_600_000))];
        let ops = [
            Op::Put {
                put: put("a/1", None),
                condition: KeyCondition {
                    exists: Some(false),
                    ..KeyCondition::default()
                },
                return_previous: true,
            },
            Op::PutMany { puts },
            transaction(),
            Op::Delete {
                key: key("a/2"),
                condition: KeyCondition::default(),
                return_previous: false,
            },
            acquire(false),
            acquire(true),
            Op::AllocateNode {
                name: "node1".into(),
            },
            Op::SettleRequest {
                id: RequestId::new("settled").unwrap(),
            },
            Op::Tick,
        ];
        let ops = ops.into_iter().zip(1..).map(|(op, at)| command(at, op));
        let payloads = [membership()].into_iter().chain(ops);
        let entries = (0..).zip(payloads);
        entries
            .map(|(index, payload)| LogEntry::new(id(1, index), payload))
            .collect()
    }

    fn block_on<T>(future: impl Future<Output = T>) -> T {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_all().build().unwrap().block_on(future)
    }

    fn log_seeds() -> Vec<Seed> {
        let mut guarded = command(7, transaction());
        if let Payload::Normal(command) = &mut guarded {
            Arc::make_mut(command).guard = Some(Guard {
                lock: lock(),
                token: 5,
            });
        }
        let mut cut = file_with(entries(1, 0..6, 700));
        cut[1_024..1_536].fill(0);
        vec![
            ("file", file_with(kinds())),
            ("file_with_a_torn_end", cut),
            ("transaction", codec::encode(&Encoded(guarded)).unwrap()),
            ("membership", codec::encode(&Encoded(membership())).unwrap()),
            (
                "acquire",
                codec::encode(&Encoded(command(8, acquire(true)))).unwrap(),
            ),
            ("vote", codec::encode(&Encoded(Vote::new(3, 2))).unwrap()),
        ]
    }

    async fn snapshot_of(applied: Vec<LogEntry>) -> Vec<u8> {
        let mut machine = StateMachine::new(Snapshots::in_memory(), Events::default());
        let applied = applied.into_iter().map(|entry| Ok((entry, None)));
        machine.apply(stream::iter(applied)).await.unwrap();
        let mut builder = machine.get_snapshot_builder().await;
        let file = builder.build_snapshot().await.unwrap().snapshot;
        let mut bytes = vec![0; usize::try_from(file.bytes).unwrap()];
        assert_eq!(file.read_at(&mut bytes, 0).unwrap(), bytes.len());
        bytes
    }

    fn snapshot_seeds() -> Vec<Seed> {
        let first = kinds().into_iter().take(2).collect();
        vec![
            ("kinds", block_on(snapshot_of(kinds()))),
            ("first", block_on(snapshot_of(first))),
            ("membership", block_on(snapshot_of(vec![kinds().remove(0)]))),
        ]
    }

    #[test]
    fn the_seeds_get_past_every_check() {
        for (name, bytes) in log_seeds() {
            let is_file = name.starts_with("file");
            let is_record = codec::decode::<Encoded<Payload>>(&bytes).is_ok()
                || codec::decode::<Encoded<Vote>>(&bytes).is_ok();
            assert!(if is_file { opens(&bytes) } else { is_record }, "{name}");
        }
        for (name, bytes) in snapshot_seeds() {
            assert!(loads(&bytes), "{name}");
            let mut corrected = bytes.clone();
            correct_checksums(&mut corrected);
            assert_eq!(corrected, bytes, "{name}");
        }
    }

    #[test]
    fn a_changed_record_gets_past_its_checksum() {
        let (_, mut bytes) = snapshot_seeds().remove(0);
        let last = bytes.len() - 1;
        bytes[last] ^= 1;
        let file = |bytes: &[u8]| received(&Snapshots::in_memory(), bytes).unwrap();
        assert!(file(&bytes).verify().is_err());
        correct_checksums(&mut bytes);
        file(&bytes).verify().unwrap();
    }

    #[test]
    fn no_log_entry_input_causes_a_panic() {
        conclave_test_support::fuzzing::assert_survives("log_entry", log_entry);
    }

    #[test]
    fn no_snapshot_input_causes_a_panic() {
        conclave_test_support::fuzzing::assert_survives("snapshot", snapshot);
    }

    #[test]
    fn the_seeds_are_what_this_version_writes() {
        conclave_test_support::fuzzing::assert_corpus_is("log_entry", &log_seeds());
        conclave_test_support::fuzzing::assert_corpus_is("snapshot", &snapshot_seeds());
    }
}
