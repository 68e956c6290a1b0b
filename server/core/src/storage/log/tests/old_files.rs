//! Logs that the crate raft-log 0.4.6 has written, as it did for versions up to 0.4.0. They are in
//! `tests/released/raft-log`, have six records a file, and must never be written again.

use std::ops::Range;

use conclave_state::{Command, Op, RequestId};

use super::*;
use crate::raft::{LogId, Payload};
use crate::storage::log_facts::LogBounds;

/// The bytes of each entry's record.
const ENTRY_BYTES: usize = 50;

fn recorded(name: &str) -> FolderImage {
    let logs = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/raft-log");
    image_of(&logs.join(name))
}

/// Returns a recorded entry. Its times are its index and its term.
fn recorded_entry(term: u64, index: u64) -> Entry {
    let command = Command {
        log_time_ms: index,
        wall_time_ms: term,
        request_id: RequestId::new("id").unwrap(),
        taken_at: 8,
        origin: "n1".into(),
        client: Some("c".into()),
        guard: None,
        op: Op::DeletePrefix {
            prefix: "p/".to_owned(),
        },
    };
    Entry {
        log_id: id(term, index),
        payload: Payload::Normal(command.into()),
    }
}

/// Returns a log with the recorded entries of these terms and indexes.
fn log_model(
    vote: Vote,
    purged: Option<LogId>,
    committed: Option<LogId>,
    terms: &[(u64, Range<u64>)],
) -> LogModel {
    let mut entries = Vec::new();
    for (term, indexes) in terms {
        entries.extend(indexes.clone().map(|index| recorded_entry(*term, index)));
    }
    let bounds = LogBounds {
        purged,
        last: entries.last().map(|entry| entry.log_id),
        committed,
    };
    let vote = Some(vote);
    LogModel {
        summary: LogSummary { vote, bounds },
        entries,
    }
}

/// Checks that the files open as `model`, and that further groups can be written after them.
fn assert_continues(image: &FolderImage, mut model: LogModel, random: &mut Random) {
    let folder = folder_with(image);
    let mut log = open(folder.path()).unwrap();
    assert_eq!(LogModel::of(&log), model);
    for _ in 0..4 {
        write(&mut log, &model.next_group(random), false);
    }
    drop(log);
    assert_eq!(LogModel::of(&open(folder.path()).unwrap()), model);
}

/// Returns the log `several-files` up to the index `end`. Term 2 has replaced entries 8 to 11 of
/// term 1, across files. A purge has deleted the first file, and ends within the second.
fn several_files(end: u64) -> LogModel {
    let (purged, committed) = (Some(id(1, 5)), Some(id(2, 8)));
    log_model(
        Vote::new(2, 1),
        purged,
        committed,
        &[(1, 6..8), (2, 8..end)],
    )
}

#[test]
fn several_files_with_a_truncation_and_a_purge_are_opened_whole() {
    let image = recorded("several-files");
    assert_eq!(image.len(), 4);
    assert_continues(&image, several_files(12), &mut random());
}

#[test]
fn a_log_whose_entries_were_all_replaced_is_opened_whole() {
    let model = log_model(Vote::new_committed(2, 1), None, None, &[(2, 0..1)]);
    assert_continues(&recorded("replaced"), model, &mut random());
}

#[test]
fn a_log_that_a_snapshot_has_passed_is_opened_whole() {
    let (purged, committed) = (Some(id(2, 20)), Some(id(2, 21)));
    let model = log_model(Vote::new_committed(2, 1), purged, committed, &[(2, 21..23)]);
    assert_continues(&recorded("after-snapshot"), model, &mut random());
}

/// raft-log names a file before it writes it, so a crash can leave any start of the last file.
#[test]
fn an_empty_or_torn_last_file_loses_only_its_incomplete_records() {
    let (mut image, mut random) = (recorded("several-files"), random());
    // The last file has a state record, and entries 10 and 11.
    let (name, whole) = image.pop_last().unwrap();
    for length in 0..whole.len() {
        image.insert(name.clone(), whole[..length].to_vec());
        let has_entry_10 = length >= whole.len() - ENTRY_BYTES;
        let end = 10 + u64::from(has_entry_10);
        assert_continues(&image, several_files(end), &mut random);
    }
}
