//! The fuzz target of a log file: it is refused unchanged, or it opens, takes a write, and opens again.

use std::fs::{self, File};

use conclave_base::platform::files::FileExt as _;

use super::files::LogFolder;
use super::index;
use super::record::{self, BadRecord, LogRecord};
use super::writer::{FileLimits, LogWriter};
use crate::storage::fuzzing::scratch;

/// File system block size. All-zero blocks become holes, as after a power cut.
const BLOCK: usize = 4_096;
const LIMITS: FileLimits = FileLimits {
    bytes: 2 * BLOCK as u64,
    records: 64,
};

/// Returns whether a log of only this file opens, and all its entries can be read.
pub(in crate::storage) fn opens(bytes: &[u8]) -> bool {
    // Writing a file is slow, and would add no coverage without a first record.
    if record::parse(bytes).is_err() {
        return false;
    }
    let folder = scratch();
    let path = folder.path().join("r-00_000_000_000_000_000_000.wal");
    let file = File::create(&path).expect("a log file");
    for (block, at) in bytes.chunks(BLOCK).zip((0..).step_by(BLOCK)) {
        if block.iter().any(|byte| *byte != 0) {
            file.write_all_at(block, at).expect("a written block");
        }
    }
    file.set_len(bytes.len() as u64).expect("a length");

    let open = || LogWriter::open(LogFolder(folder.path().to_owned()), LIMITS, &|_, _| Ok(()));
    let read = |log: &LogWriter| {
        let mut unlimited = usize::MAX;
        index::read(log.index.lock().locate(&(0..u64::MAX), &mut unlimited)).ok()
    };
    let Ok(mut log) = open() else {
        assert_eq!(fs::read(path).expect("the refused file"), bytes);
        return false;
    };
    let vote = log.summary.vote.map(LogRecord::Vote);
    log.write_group(vote.as_slice())
        .expect("an opened log takes a write");
    let again = open().expect("an opened log opens again");
    assert_eq!(again.summary, log.summary);
    read(&again).is_some()
}

/// Fixes the records' checksums, so that the fuzzer reaches the code behind that check.
pub(in crate::storage) fn with_correct_checksums(bytes: &[u8]) -> Vec<u8> {
    let (mut bytes, mut at) = (bytes.to_vec(), 0);
    loop {
        if let Err(BadRecord::Invalid {
            checked: size @ 13..,
        }) = record::parse(&bytes[at..])
        {
            let (record, checksum) = bytes[at..at + size].split_at_mut(size - 8);
            checksum.copy_from_slice(&u64::from(crc32fast::hash(record)).to_be_bytes());
        }
        match record::parse(&bytes[at..]) {
            Ok((_, size)) => at += size,
            Err(_) => return bytes,
        }
    }
}
