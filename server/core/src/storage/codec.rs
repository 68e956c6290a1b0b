//! Versioned encodings of everything this node writes to disk.
//!
//! A record is `[format u8][postcard bytes]`. Postcard is positional, so the only compatible change
//! to a stored type is a new last enum variant. Any other change needs a new format number and a
//! decoder for the old format. The golden tests below detect such changes.

use std::io;

use conclave_base::util::encoding;
use conclave_state::FIRST_FORMAT;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Format of all records, except the header of a snapshot in a later data format.
pub(super) const FORMAT: u8 = FIRST_FORMAT;

/// As [`encode_into`], into a new buffer.
#[cfg(any(test, feature = "fuzzing"))]
pub(super) fn encode<T: Serialize>(value: &T) -> io::Result<Vec<u8>> {
    let mut record = Vec::new();
    encode_into(value, &mut record)?;
    Ok(record)
}

/// Encodes a record into a buffer that is emptied first. Fails only because of a bug.
pub(super) fn encode_into<T: Serialize>(value: &T, record: &mut Vec<u8>) -> io::Result<()> {
    record.clear();
    record.push(FORMAT);
    encoding::append(value, record)
}

/// Decodes a record.
///
/// # Errors
///
/// `InvalidData` when the bytes are damaged or of a format that this version does not know.
pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    match bytes.split_first() {
        Some((&FORMAT, body)) => Ok(split(body)?.0),
        Some((format, _)) => Err(UnknownFormat::error(format!(
            "record has format {format}, but this version reads only format {FORMAT}"
        ))),
        None => Err(invalid("empty record".to_owned())),
    }
}

/// Decodes the value after a record's format byte, and also returns the bytes after the value.
pub(super) fn split<T: DeserializeOwned>(body: &[u8]) -> io::Result<(T, &[u8])> {
    postcard::take_from_bytes(body).map_err(|error| invalid(format!("damaged record: {error}")))
}

pub(super) fn invalid(message: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message)
}

/// The cause of an `InvalidData` error for intact data that a later version has written.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct UnknownFormat(String);

impl UnknownFormat {
    pub(super) fn error(message: String) -> io::Error {
        io::Error::new(io::ErrorKind::InvalidData, Self(message))
    }

    pub fn is_cause_of(error: &io::Error) -> bool {
        error.get_ref().is_some_and(|cause| cause.is::<Self>())
    }
}

/// Gives an error another text, and keeps its kind and an [`UnknownFormat`] cause.
pub(super) fn reworded(error: &io::Error, message: String) -> io::Error {
    if UnknownFormat::is_cause_of(error) {
        UnknownFormat::error(message)
    } else {
        io::Error::new(error.kind(), message)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use conclave_state::{
        Command, Key, KeyCondition, LockName, Op, Put, Release, RequestId, SessionId, TxnCommand,
        TxnCondition, TxnOp,
    };

    use super::*;
    use crate::raft::encoded::{Encodable, Encoded};
    use crate::raft::{LogId, Member, Membership, Payload, SnapshotMeta, Vote};

    fn command(op: Op) -> Command {
        Command {
            log_time_ms: 1,
            wall_time_ms: 300,
            request_id: RequestId::new("id").unwrap(),
            taken_at: 8,
            origin: "n1".into(),
            client: Some("c".into()),
            guard: None,
            op,
        }
    }

    fn put(key: &str) -> Put {
        Put {
            key: Key::try_from(key).unwrap(),
            value: Bytes::from_static(b"v"),
            content_type: "t".into(),
            lifetime: conclave_state::Lifetime::Forever,
        }
    }

    fn lock() -> LockName {
        LockName::try_from("l").unwrap()
    }

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    /// If these bytes change, existing logs become unreadable. Add a new format number instead.
    #[test]
    fn the_log_format_has_these_bytes() {
        let key = Key::try_from("k").unwrap();
        let golden = [
            (
                Op::Put {
                    put: put("k"),
                    condition: KeyCondition {
                        mod_revision: Some(7),
                        ..KeyCondition::default()
                    },
                    return_previous: true,
                },
                "030101ac02 02696408 026e31010163 00 00 016b 0176 0174 00 00 0107 00 01",
            ),
            (
                Op::PutMany {
                    puts: vec![put("k")],
                },
                "030101ac02 02696408 026e31010163 00 01 01 016b 0176 0174 00",
            ),
            (
                Op::Delete {
                    key,
                    condition: KeyCondition::default(),
                    return_previous: false,
                },
                "030101ac02 02696408 026e31010163 00 02 016b 00 00 00 00",
            ),
            (
                Op::DeletePrefix {
                    prefix: "p/".to_owned(),
                },
                "030101ac02 02696408 026e31010163 00 03 02702f",
            ),
            (
                Op::AllocateNode { name: "n2".into() },
                "030101ac02 02696408 026e31010163 00 04 026e32",
            ),
            (
                Op::SettleRequest {
                    id: RequestId::new("r").unwrap(),
                },
                "030101ac02 02696408 026e31010163 00 05 0172",
            ),
        ];
        check(golden);
    }

    #[test]
    fn the_log_format_of_locks_and_transactions_has_these_bytes() {
        let golden = [
            (
                Op::Transaction(TxnCommand {
                    conditions: vec![TxnCondition::Lock {
                        lock: lock(),
                        token: 7,
                    }],
                    then: vec![TxnOp::Put {
                        put: Put {
                            lifetime: Some(1_000).into(),
                            ..put("k")
                        },
                        return_previous: false,
                    }],
                    or_else: Some(Vec::new()),
                }),
                "030101ac02 02696408 026e31010163 00 06 01 01016c07 01 01016b0176017401e80700 0100",
            ),
            (
                Op::AcquireLock {
                    lock: lock(),
                    owner: "o".into(),
                    ttl_ms: 500,
                    session: Some(SessionId(9)),
                    queue: true,
                },
                "030101ac02 02696408 026e31010163 00 07 016c 016f f403 0109 01",
            ),
            (
                Op::RenewLock {
                    lock: lock(),
                    session: SessionId(9),
                },
                "030101ac02 02696408 026e31010163 00 08 016c 09",
            ),
            (
                Op::KeepClaims {
                    claims: vec![(lock(), SessionId(9))],
                },
                "030101ac02 02696408 026e31010163 00 09 01 016c 09",
            ),
            (
                Op::ReleaseLock {
                    lock: lock(),
                    by: Release::Break,
                },
                "030101ac02 02696408 026e31010163 00 0a 016c 01",
            ),
            (Op::Tick, "030101ac02 02696408 026e31010163 00 0b"),
        ];
        check(golden);
    }

    fn check<const N: usize>(golden: [(Op, &str); N]) {
        for (op, bytes) in golden {
            assert_bytes(Payload::Normal(command(op).into()), bytes);
        }
    }

    #[track_caller]
    fn assert_bytes<T: Encodable + PartialEq + std::fmt::Debug>(value: T, golden: &str) {
        let value = Encoded(value);
        let bytes = encode(&value).unwrap();
        assert_eq!(hex(&bytes), golden.replace(' ', ""), "{value:?}");
        assert_eq!(decode::<Encoded<T>>(&bytes).unwrap(), value);
    }

    #[test]
    fn votes_log_ids_and_memberships_have_these_bytes() {
        let id = LogId::new_term_index(2, 300);
        assert_bytes(id, "03 02ac02");
        assert_bytes(Vote::new(4, 5), "03 04010500");
        assert_bytes(Vote::new_committed(4, 5), "03 04010501");
        assert_bytes(Payload::Blank, "03 00");
        let member = Member {
            name: "n".to_owned(),
            http: "h".to_owned(),
            raft: "r".to_owned(),
        };
        let members = std::collections::BTreeMap::from([(1, member)]);
        let members = openraft::Membership::new(vec![[1].into()], members).unwrap();
        assert_bytes(
            Payload::Membership(members.clone()),
            "03 02 010101 0101016e01680172",
        );
        let meta = SnapshotMeta {
            last_log_id: Some(id),
            last_membership: Membership::new(Some(LogId::new_term_index(1, 3)), members),
        };
        assert_bytes(meta, "03 0102ac02 010103 010101 0101016e01680172 00");
        assert_bytes(SnapshotMeta::default(), "03 00 00 00 00 00");
    }

    #[test]
    fn another_format_is_named() {
        let error = decode::<u8>(&[9, 1]).unwrap_err();
        assert!(error.to_string().contains("format 9"), "{error}");
    }
}
