//! Golden tests for the encoding of data formats 4 to 6; `codec` tests format 3. Changing an encoding
//! makes existing logs and snapshots unreadable, so add a new format number instead.

use std::fmt::Debug;

use conclave_state::{
    Batch, Command, Comparison, Key, KeyCondition, LeaseAccess, LeaseId, LeaseRefusal, Lifetime,
    LockLimit, LockName, Op, Operand, Put, PutStep, RangeDetail, RangeQuery, Relation, RequestId,
    Requests, SortField, Span, State, Step, StoredOutcome,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{codec, snapshot_file};
use crate::events::Tail;
use crate::raft::SnapshotMeta;

const ID: LeaseId = LeaseId(7);

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Checks a value's bytes after the format byte. The fields of a command before its operation are
/// those of format 3.
#[track_caller]
fn assert_bytes<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: &T, golden: &str) {
    let bytes = codec::encode(value).unwrap();
    let golden = format!("03{}", golden.replace(' ', ""));
    assert_eq!(hex(&bytes), golden, "{value:?}");
    assert_eq!(&codec::decode::<T>(&bytes).unwrap(), value);
}

fn leased_put() -> Put {
    Put {
        key: Key::try_from("/k").unwrap(),
        value: "v".into(),
        content_type: "t".into(),
        lifetime: Lifetime::Lease(ID),
    }
}

fn put() -> Op {
    Op::Put {
        put: leased_put(),
        condition: KeyCondition::default(),
        return_previous: false,
    }
}

fn grant() -> Op {
    Op::GrantLease {
        id: Some(ID),
        ttl_ms: 500,
        owner: Some("o".into()),
    }
}

#[test]
fn the_operations_on_leases_and_the_format_have_these_bytes() {
    let access = |user: Option<&str>| LeaseAccess {
        id: ID,
        user: user.map(Into::into),
    };
    let leases = vec![access(None), access(Some("o"))];
    assert_bytes(&put(), "00 022f6b 0176 0174 0207 000000 00");
    assert_bytes(&Op::RaiseFormat { format: 4 }, "0c 04");
    assert_bytes(&grant(), "0d 0107 f403 01016f");
    assert_bytes(&Op::RenewLeases { leases }, "0e 02 0700 0701016f");
    assert_bytes(&Op::RevokeLease(access(Some("o"))), "0f 07 01016f");
    assert_bytes(&Op::Compact { revision: 300 }, "11 ac02");
}

#[test]
fn a_batch_has_these_bytes() {
    let from_a = |end: Option<&'static str>| Span::Range {
        start: "a".into(),
        end: end.map(Into::into),
    };
    let steps = vec![
        Step::If {
            comparisons: vec![Comparison {
                span: Span::Key("k".into()),
                relation: Relation::Less,
                operand: Operand::ModRevision(-2),
            }],
            then: 2,
            or_else: 1,
        },
        Step::Range(RangeQuery {
            span: from_a(None),
            limit: Some(9),
            order: SortField::Value,
            is_descending: true,
            create_revisions: 1..=2,
            mod_revisions: 3..=4,
            detail: RangeDetail::Count,
            revision: None,
        }),
        Step::Put(PutStep {
            put: leased_put(),
            keeps_value: true,
            keeps_lease: false,
            return_previous: false,
        }),
        Step::Delete {
            span: from_a(Some("b")),
            return_previous: true,
        },
    ];
    let golden = [
        "10 04",
        "00 01 00016b 02 0203 02 01",
        "01 01016100 0109 04 01 0102 0304 02",
        "02 022f6b 0176 0174 0207 01 00 00",
        "03 010161010162 01",
    ];
    assert_bytes(&Op::Batch(Batch::new(steps).unwrap()), &golden.concat());
}

#[test]
fn the_choices_within_a_batch_have_these_bytes() {
    use {Operand as O, RangeDetail as D, Relation as R, SortField as S};
    assert_bytes(&[R::Equal, R::NotEqual, R::Less, R::Greater], "00 01 02 03");
    let fields = [
        S::Key,
        S::Version,
        S::CreateRevision,
        S::ModRevision,
        S::Value,
    ];
    assert_bytes(&fields, "00 01 02 03 04");
    assert_bytes(&[D::Records, D::Keys, D::Count], "00 01 02");
    let operands = [
        O::Version(1),
        O::CreateRevision(1),
        O::ModRevision(1),
        O::Value("v".into()),
        O::Lease(-1),
    ];
    assert_bytes(&operands, "0002 0102 0202 030176 0401");
}

#[test]
fn the_outcomes_in_a_snapshot_have_these_bytes() {
    let (id, ttl_ms, revision, keys) = (ID, 500, 9, 2);
    assert_bytes(&StoredOutcome::LeaseGranted { id, ttl_ms }, "14 07 f403");
    assert_bytes(&StoredOutcome::LeaseRevoked { revision, keys }, "15 09 02");
    assert_bytes(&StoredOutcome::Batch { revision }, "17 09");
    let refusals = [
        LeaseRefusal::Gone(ID),
        LeaseRefusal::Exists(ID),
        LeaseRefusal::NotOwner(ID),
        LeaseRefusal::TooManyLeases,
        LeaseRefusal::TooManyKeys(ID),
    ];
    let golden = "160007 160107 160207 1603 160407";
    assert_bytes(&refusals.map(StoredOutcome::LeaseRefused), golden);
}

/// Returns the records of a snapshot after these operations, without their lengths and checksums.
fn snapshot_records(operations: Vec<Op>) -> Vec<String> {
    let (mut state, mut requests) = (State::default(), Requests::default());
    for (index, op) in (1..).zip(operations) {
        let command = Command {
            log_time_ms: 1,
            wall_time_ms: 300,
            request_id: RequestId::of(0, index),
            taken_at: 0,
            origin: "n1".into(),
            client: None,
            guard: None,
            op,
        };
        conclave_state::apply(&mut state, &mut requests, index, &command);
    }
    let (meta, mut file) = (SnapshotMeta::default(), Vec::new());
    let (requests, tail) = (Requests::default(), Tail::default());
    snapshot_file::write(&mut file, &meta, &state, &requests, &tail).unwrap();
    let (_, read) = snapshot_file::read(&file[..]).unwrap();
    assert_eq!(read.state.hash(), state.hash());
    let (mut records, mut rest) = (Vec::new(), &file[..]);
    while let Some((length, after)) = rest.split_first_chunk() {
        let (record, next) = after[4..].split_at(u32::from_be_bytes(*length) as usize);
        records.push(hex(record));
        rest = next;
    }
    records
}

#[test]
fn a_snapshot_has_these_bytes_before_and_after_the_switch() {
    let before = ["04 0000000000 00 01 ac02 00 00 00 00 00 00 00 03 00 00"];
    assert_eq!(
        snapshot_records(vec![Op::Tick]),
        before.map(|record| record.replace(' ', ""))
    );
    let after = [
        // The header ends with the digest, the format, the compaction and the number of leases.
        "04 0000000000 03 01 ac02 01 00 00 00 00 00 86bff1c2b89da78653 04 02 01",
        "03 022f6b 0176 0174 03 03 01 026e31 0207",
        "03 07 00 f403 f503 02 01016f",
    ];
    let (raise, compact) = (Op::RaiseFormat { format: 4 }, Op::Compact { revision: 2 });
    assert_eq!(
        snapshot_records(vec![raise, grant(), put(), compact]),
        after.map(|record| record.replace(' ', ""))
    );
}

#[test]
fn a_snapshot_of_format_6_has_a_plain_header_and_all_new_state() {
    let claim = || {
        let (lock, limit) = (LockName::try_from("l").unwrap(), LockLimit::new(2).unwrap());
        Op::acquire(lock, "o".into(), 500, None, true, limit)
    };
    let quota = Op::SetQuota {
        prefix: "/".to_owned(),
        limit_bytes: Some(1_000),
    };
    let raise = Op::RaiseFormat { format: 6 };
    let operations = [
        raise,
        grant(),
        put(),
        quota,
        claim(),
        claim(),
        Op::EraseHistory,
    ];
    let records = snapshot_records(operations.into());

    // The format, the compaction, the leases; the last number, the erasure's index and revision, the
    // quotas; and whether the cluster is secured.
    let ending = "06 00 01  08 07 06 01  00".replace(' ', "");
    let header = &records[0];
    assert!(
        header.starts_with("06") && header.ends_with(&ending),
        "{header}"
    );
    assert_eq!(records[1], "03012fe807", "the quota");
    assert_eq!(records.len(), 5, "and a key, a lock and a lease");
}
