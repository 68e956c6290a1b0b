//! Decides whether a bad record in the last file is an unfinished write, or damage. The rules are in
//! `docs/internals/log.md`.

use std::ops::Range;

use super::files::SECTOR_BYTES;
use super::record::{self, BadRecord, LogRecord, MarkSalt, SyncMark};

/// Returns the length without the zeros at the end.
pub(super) fn used_length(bytes: &[u8]) -> usize {
    let mut rest = bytes;
    // Comparing whole sectors is many times faster.
    while let Some(shorter) = rest.strip_suffix(&[0; SECTOR_BYTES]) {
        rest = shorter;
    }
    rest.iter()
        .rposition(|byte| *byte != 0)
        .map_or(0, |last| last + 1)
}

/// Returns true if a crash explains the bad record at offset `at` of a file's `bytes`. `salt` is that
/// of the marks before the record, and `written` are the ranges that are not holes.
pub(super) fn is_torn(
    bytes: &[u8],
    at: usize,
    salt: Option<MarkSalt>,
    written: &[Range<u64>],
) -> bool {
    let used = used_length(bytes);
    if used <= at {
        return true;
    }
    if marks_after(bytes, at, salt).next().is_some() {
        return false;
    }
    let Err(BadRecord::Invalid { checked }) = record::parse(&bytes[at..]) else {
        // The record passes the end of the file.
        return true;
    };
    let end = at + checked;
    if salt.is_some() && used + SECTOR_BYTES <= bytes.len() {
        let mut sectors = (at - at % SECTOR_BYTES..end).step_by(SECTOR_BYTES);
        return sectors.any(|start| {
            let sector = bytes.get(start.max(at)..start + SECTOR_BYTES);
            sector.is_some_and(|sector| used_length(sector) == 0)
        });
    }
    // Synced groups without marks may follow in such a file, so written zeros prove nothing. The record
    // must reach a hole, or be zeros up to one.
    let range = written.iter().find(|range| range.contains(&(at as u64)));
    let hole = range.map_or(at, |range| bytes.len().min(range.end as usize));
    hole < end || used_length(&bytes[at..hole]) == 0
}

/// Returns the valid marks after offset `at`. Without a `salt`, marks with any salt count.
pub(super) fn marks_after(
    bytes: &[u8],
    at: usize,
    salt: Option<MarkSalt>,
) -> impl DoubleEndedIterator<Item = SyncMark> {
    (at + 1..used_length(bytes))
        // The type of a vote, and a short field. Longer records would make the search quadratic.
        .filter(|offset| matches!(bytes[*offset..], [0, 0, 0, 0, 0, 0, 0, 1..=255, ..]))
        .filter_map(|offset| match record::parse(&bytes[offset..]) {
            Ok((LogRecord::Mark(_, mark), _)) if mark.offset == offset as u64 => Some(mark),
            _ => None,
        })
        .filter(move |mark| salt.is_none_or(|salt| salt == mark.salt))
}
