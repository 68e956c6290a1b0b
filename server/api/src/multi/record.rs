//! The record format of logs and state files, and errors that name their file.
//!
//! ```text
//! record    [length u32][crc32 of length u32][crc32 of body u32][body]
//! body      [format u8][postcard]: changes in a log, a part of the state in a state file
//! ```

use std::io::{self, Read};
use std::path::Path;

use conclave_base::util::encoding;
use serde::Serialize;
use serde::de::DeserializeOwned;

const FORMAT: u8 = 1;
const HEADER_BYTES: usize = 12;
/// Maximum body size. Valid records are far smaller, so a larger length indicates corruption.
const BODY_BYTES: usize = 256 << 20;

pub(super) fn encode<T: Serialize>(value: &T) -> io::Result<Vec<u8>> {
    let mut record = vec![0; HEADER_BYTES];
    record.push(FORMAT);
    encoding::append(value, &mut record)?;
    let body = &record[HEADER_BYTES..];
    let length = u32::try_from(body.len())
        .map_err(io::Error::other)?
        .to_le_bytes();
    let sum = crc32fast::hash(body).to_le_bytes();
    record[..4].copy_from_slice(&length);
    record[4..8].copy_from_slice(&crc32fast::hash(&length).to_le_bytes());
    record[8..HEADER_BYTES].copy_from_slice(&sum);
    Ok(record)
}

/// The result of decoding the bytes at an offset of a file.
pub(super) enum Decoded<T> {
    /// A record's content, and its length with the header.
    Record(T, usize),
    /// The file ends before the record does.
    CutOff,
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<Decoded<T>, &'static str> {
    let word = |at: usize| {
        let bytes = bytes.get(at..at + 4)?;
        Some(u32::from_le_bytes(bytes.try_into().ok()?))
    };
    let (Some(length), Some(length_sum), Some(sum)) = (word(0), word(4), word(8)) else {
        return Ok(Decoded::CutOff);
    };
    let end = HEADER_BYTES + length as usize;
    if crc32fast::hash(&bytes[..4]) != length_sum || end > BODY_BYTES {
        return Err("a record's length is wrong");
    }
    let Some(body) = bytes.get(HEADER_BYTES..end) else {
        return Ok(Decoded::CutOff);
    };
    match body.split_first() {
        _ if crc32fast::hash(body) != sum => Err("a record's checksum is wrong"),
        Some((&FORMAT, body)) => match postcard::from_bytes(body) {
            Ok(value) => Ok(Decoded::Record(value, end)),
            Err(_) => Err("a record cannot be decoded"),
        },
        _ => Err("a record was written by a later version of Conclave"),
    }
}

/// Reads the next record into `buffer`, and not a byte more.
pub(super) fn read<T: DeserializeOwned>(
    input: &mut impl Read,
    buffer: &mut Vec<u8>,
) -> io::Result<Result<T, &'static str>> {
    buffer.clear();
    input.take(HEADER_BYTES as u64).read_to_end(buffer)?;
    // `decode` has checked the length if it only misses the body.
    if let (Ok(Decoded::CutOff), Some(length)) = (decode::<T>(buffer), buffer.first_chunk()) {
        let length = u32::from_le_bytes(*length);
        input.take(length.into()).read_to_end(buffer)?;
    }
    Ok(decode(buffer).and_then(|decoded| match decoded {
        Decoded::Record(value, _) => Ok(value),
        Decoded::CutOff => Err("the file is truncated"),
    }))
}

pub(super) fn named(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("`{}`: {error}", path.display()))
}

pub(super) fn damaged(path: &Path, why: &str) -> io::Error {
    let text = format!("`{}` is damaged: {why}", path.display());
    io::Error::new(io::ErrorKind::InvalidData, text)
}
