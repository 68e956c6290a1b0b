//! A state file: all multi-master keys at one moment. Data directories and backups have the same
//! format.

use std::fs::File;
use std::io::{self, Read, Write as _};
use std::iter;
use std::ops::Bound;
use std::path::Path;

use conclave_base::util::bulk_sync::BulkWriter;
use conclave_state::{TextKey, footprint};
use serde::{Deserialize, Serialize};

use super::record::{self, damaged, encode, named};
use super::state::{ChangeId, MultiState, Sibling, StateCopy};

/// Approximate size of one record.
const PART_BYTES: usize = 1 << 20;

/// The records of a state file, in this order.
#[derive(Debug, Serialize, Deserialize)]
enum StateRecord {
    Frame {
        seen: Vec<(u64, u64)>,
        early: Vec<ChangeId>,
    },
    Values(Vec<(TextKey, Sibling)>),
    /// Ends the file, with the total number of values.
    End(u64),
}

/// Encodes a state one record at a time, so that the whole file is never in memory.
pub fn records(state: MultiState) -> impl Iterator<Item = io::Result<Vec<u8>>> + Send {
    let StateCopy { seen, early, .. } = state.frame();
    let (mut last_key, mut count, mut has_ended) = (None, 0, false);
    let rest = iter::from_fn(move || {
        if has_ended {
            return None;
        }
        let values = values_after(&state, last_key.as_ref());
        let Some((key, _)) = values.last() else {
            has_ended = true;
            return Some(StateRecord::End(count));
        };
        last_key = Some(key.clone());
        count += values.len() as u64;
        Some(StateRecord::Values(values))
    });
    let parts = iter::once(StateRecord::Frame { seen, early }).chain(rest);
    parts.map(|part| encode(&part))
}

fn values_after(state: &MultiState, after: Option<&TextKey>) -> Vec<(TextKey, Sibling)> {
    let from = after.map_or(Bound::Unbounded, |key| Bound::Excluded(&**key));
    let (mut part, mut bytes) = (Vec::new(), 0);
    for (key, values) in state.range(from) {
        for value in values {
            bytes += key.len() + value.content.bytes.len() + value.content.content_type.len();
            part.push((key.clone(), value.clone()));
        }
        if bytes >= PART_BYTES {
            break;
        }
    }
    part
}

/// Writes a state, syncs the file and returns its size. Blocks.
///
/// # Errors
///
/// The disk fails or is full.
pub(crate) fn write(file: &File, state: &MultiState) -> io::Result<u64> {
    let mut bytes = 0;
    let mut out = BulkWriter {
        file,
        length: &mut bytes,
    };
    for record in records(state.clone()) {
        out.write_all(&record?)?;
    }
    file.sync_all()?;
    Ok(bytes)
}

/// Returns the state in a file, and the file's size.
pub(super) fn read(path: &Path) -> io::Result<(MultiState, u64)> {
    let mut copy = StateCopy::default();
    let mut file = File::open(path).map_err(|error| named(path, &error))?;
    let bytes = for_each_part(&mut file, path, |part| match part {
        StateRecord::Frame { seen, early } => (copy.seen, copy.early) = (seen, early),
        StateRecord::Values(values) => {
            let names = values.iter().map(|(_, value)| value.name);
            copy.names.extend(names);
            copy.values.extend(values);
        }
        StateRecord::End(_) => {}
    })?;
    check_end(&mut file, path)?;
    let mut state = MultiState::default();
    state.merge(copy);
    Ok((state, bytes))
}

/// The amount of data in a state file.
#[derive(Debug, Clone, Copy, Default)]
pub struct MultiTotals {
    pub keys: u64,
    /// Estimated memory, bytes.
    pub footprint: u64,
}

/// Reads a state file up to its last record, checks all checksums and returns its totals.
/// Blocks; holds one record in memory.
///
/// # Errors
///
/// The file is damaged, incomplete or unreadable. The error names `path`.
pub fn verify(input: &mut impl Read, path: &Path) -> io::Result<MultiTotals> {
    let (mut totals, mut last_key) = (MultiTotals::default(), None);
    for_each_part(input, path, |part| {
        let StateRecord::Values(values) = part else {
            return;
        };
        for (key, Sibling { content, .. }) in values {
            totals.footprint += footprint(key.as_bytes(), &content.bytes, &content.content_type);
            totals.keys += u64::from(last_key.as_ref() != Some(&key));
            last_key = Some(key);
        }
    })?;
    Ok(totals)
}

/// Checks that nothing follows the last record.
///
/// # Errors
///
/// There are more bytes, or the input cannot be read.
pub fn check_end(input: &mut impl Read, path: &Path) -> io::Result<()> {
    match input.read(&mut [0]).map_err(|error| named(path, &error))? {
        0 => Ok(()),
        _ => Err(damaged(path, "the file has missing or extra records")),
    }
}

/// Decodes all records of a state file, and returns their size.
fn for_each_part(
    input: &mut impl Read,
    path: &Path,
    mut visit: impl FnMut(StateRecord),
) -> io::Result<u64> {
    let (mut buffer, mut offset, mut count) = (Vec::new(), 0, 0);
    loop {
        let part = record::read(input, &mut buffer).map_err(|error| named(path, &error))?;
        let part = part.map_err(|why| damaged(path, &format!("at byte {offset}, {why}")))?;
        offset += buffer.len() as u64;
        match &part {
            StateRecord::Frame { .. } => {}
            StateRecord::Values(values) => count += values.len() as u64,
            StateRecord::End(all) if *all == count => return Ok(offset),
            StateRecord::End(_) => {
                return Err(damaged(path, "the file has missing or extra records"));
            }
        }
        visit(part);
    }
}
