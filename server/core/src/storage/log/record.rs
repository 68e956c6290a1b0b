//! The bytes of the log's records. `docs/internals/log.md` describes them.

use std::io;

use conclave_base::util::encoding;
use serde::Serialize;

use super::summary::LogSummary;
use crate::raft::encoded::{Encodable, Encoded};
use crate::raft::{LogId, Payload, Vote};
use crate::storage::codec;
use crate::storage::log_facts::LogBounds;

const VOTE: u32 = 0;
const ENTRY: u32 = 1;
const COMMIT: u32 = 2;
const TRUNCATE: u32 = 3;
const PURGE: u32 = 4;
const STATE: u32 = 5;
const STATE_VERSION: u8 = 1;
/// A field's length, and the checksum of the length.
const FIELD_HEADER_BYTES: usize = 8;
/// Upper bound of a mark's size.
pub(super) const MARK_BYTES: u64 = 64;

/// Random bytes that all marks of one file share, so that no client's value can pass as a mark.
pub(super) type MarkSalt = [u8; 8];

/// Proves that the file was synced up to `offset`, where the mark stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct SyncMark {
    pub(super) salt: MarkSalt,
    pub(super) offset: u64,
}

/// A record. `P` is an entry's payload, or its bytes.
#[derive(Debug, Clone)]
pub(super) enum LogRecord<P = Payload> {
    Vote(Vote),
    /// Stored as a repeated vote with further bytes.
    Mark(Vote, SyncMark),
    Entry(LogId, P),
    Commit(LogId),
    TruncateAfter(Option<LogId>),
    Purge(LogId),
    /// Starts each file, so that earlier files can be deleted.
    State(LogSummary),
}

impl LogRecord {
    /// Appends this record to `out`.
    pub(super) fn encode(&self, out: &mut Vec<u8>) -> io::Result<()> {
        let start = out.len();
        out.extend(self.kind().to_be_bytes());
        match self {
            Self::Vote(vote) => put_field(out, &vote.to_form())?,
            Self::Mark(vote, mark) => {
                put_field(out, &(vote.to_form(), mark.salt, mark.offset.to_be_bytes()))?;
            }
            Self::Entry(id, payload) => {
                put_field(out, &id.to_form())?;
                put_field(out, &payload.to_form())?;
            }
            Self::Commit(id) | Self::Purge(id) => put_field(out, &id.to_form())?,
            Self::TruncateAfter(id) => put_optional(out, *id)?,
            Self::State(LogSummary { vote, bounds }) => {
                out.push(STATE_VERSION);
                put_optional(out, *vote)?;
                for id in [bounds.last, bounds.committed, bounds.purged] {
                    put_optional(out, id)?;
                }
                // An optional field that no version uses.
                out.push(0);
            }
        }
        let checksum = u64::from(crc32fast::hash(&out[start..]));
        out.extend(checksum.to_be_bytes());
        Ok(())
    }

    const fn kind(&self) -> u32 {
        match self {
            Self::Vote(_) | Self::Mark(..) => VOTE,
            Self::Entry(..) => ENTRY,
            Self::Commit(_) => COMMIT,
            Self::TruncateAfter(_) => TRUNCATE,
            Self::Purge(_) => PURGE,
            Self::State(_) => STATE,
        }
    }
}

/// The length has its own checksum. Otherwise one flipped bit in it would look like a record that
/// passes the end of the file, and all later records would be cut off.
fn put_field(out: &mut Vec<u8>, value: &impl Serialize) -> io::Result<()> {
    let (header, body) = (out.len(), out.len() + FIELD_HEADER_BYTES);
    out.resize(body, 0);
    out.push(codec::FORMAT);
    encoding::append(value, out)?;
    let length = u32::try_from(out.len() - body).map_err(io::Error::other)?;
    let length = length.to_be_bytes();
    out[header..body]
        .copy_from_slice([length, crc32fast::hash(&length).to_be_bytes()].as_flattened());
    Ok(())
}

fn put_optional(out: &mut Vec<u8>, value: Option<impl Encodable>) -> io::Result<()> {
    out.push(value.is_some().into());
    value.map_or(Ok(()), |value| put_field(out, &value.to_form()))
}

/// Why bytes are not a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BadRecord {
    /// The bytes end before the record does.
    Incomplete,
    /// Something is wrong within the first `checked` bytes.
    Invalid { checked: usize },
}

/// Verifies the record at the start of `bytes`, and returns it with its size. Decodes no payload.
pub(super) fn parse(bytes: &[u8]) -> Result<(LogRecord<&[u8]>, usize), BadRecord> {
    let mut input = RecordParser { bytes, at: 0 };
    let record = match u32::from_be_bytes(input.array()?) {
        VOTE => input.vote_or_mark()?,
        ENTRY => LogRecord::Entry(input.value()?, input.field()?),
        COMMIT => LogRecord::Commit(input.value()?),
        TRUNCATE => LogRecord::TruncateAfter(input.optional()?),
        PURGE => LogRecord::Purge(input.value()?),
        STATE => LogRecord::State(input.summary()?),
        _ => return Err(input.invalid()),
    };
    input.expect(u64::from(crc32fast::hash(&bytes[..input.at])).to_be_bytes())?;
    Ok((record, input.at))
}

struct RecordParser<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl<'a> RecordParser<'a> {
    const fn invalid(&self) -> BadRecord {
        BadRecord::Invalid { checked: self.at }
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], BadRecord> {
        let array = self.bytes[self.at..]
            .first_chunk()
            .ok_or(BadRecord::Incomplete)?;
        self.at += N;
        Ok(*array)
    }

    fn expect<const N: usize>(&mut self, expected: [u8; N]) -> Result<(), BadRecord> {
        (self.array()? == expected)
            .then_some(())
            .ok_or(self.invalid())
    }

    fn field(&mut self) -> Result<&'a [u8], BadRecord> {
        let length = self.array()?;
        self.expect(crc32fast::hash(&length).to_be_bytes())?;
        let length = u32::from_be_bytes(length) as usize;
        let body = self.bytes[self.at..]
            .get(..length)
            .ok_or(BadRecord::Incomplete)?;
        self.at += length;
        Ok(body)
    }

    /// Returns a field's value, and the field's bytes after the value.
    fn value_and_rest<T: Encodable>(&mut self) -> Result<(T, &'a [u8]), BadRecord> {
        let body = self.field()?.strip_prefix(&[codec::FORMAT]);
        let decoded = body.and_then(|body| postcard::take_from_bytes(body).ok());
        let (Encoded(value), rest) = decoded.ok_or(self.invalid())?;
        Ok((value, rest))
    }

    fn value<T: Encodable>(&mut self) -> Result<T, BadRecord> {
        Ok(self.value_and_rest()?.0)
    }

    fn optional<T: Encodable>(&mut self) -> Result<Option<T>, BadRecord> {
        match self.array()? {
            [0] => Ok(None),
            [1] => self.value().map(Some),
            _ => Err(self.invalid()),
        }
    }

    fn vote_or_mark(&mut self) -> Result<LogRecord<&'a [u8]>, BadRecord> {
        let (vote, rest) = self.value_and_rest()?;
        let (&[salt, offset], []) = rest.as_chunks() else {
            return Ok(LogRecord::Vote(vote));
        };
        let offset = u64::from_be_bytes(offset);
        Ok(LogRecord::Mark(vote, SyncMark { salt, offset }))
    }

    fn summary(&mut self) -> Result<LogSummary, BadRecord> {
        self.expect([STATE_VERSION])?;
        let vote = self.optional()?;
        let bounds = LogBounds {
            last: self.optional()?,
            committed: self.optional()?,
            purged: self.optional()?,
        };
        self.expect([0])?;
        Ok(LogSummary { vote, bounds })
    }
}
