//! What `recover` gets from a damaged log.

use std::ops::Range;

use conclave_test_support::rounds;

use super::*;
use crate::storage::log::cut_at_damage;
use crate::storage::log::files::SECTOR_BYTES;

fn closed_log(groups: impl IntoIterator<Item = Vec<LogRecord>>) -> FolderImage {
    let folder = scratch();
    let mut log = open(folder.path()).unwrap();
    for group in groups {
        write(&mut log, &group, false);
    }
    log.close().unwrap();
    image_of(folder.path())
}

fn vote(term: u64) -> Vec<LogRecord> {
    vec![LogRecord::Vote(Vote::new(term, 1))]
}

fn appended(term: u64, indexes: Range<u64>) -> Vec<LogRecord> {
    indexes.map(|index| entry(term, index, 300)).collect()
}

/// Returns a copy of the log in which `damage` has changed the bytes of these adjacent records.
fn damaged(image: &FolderImage, records: &[LogRecord], damage: fn(&mut [u8])) -> FolderImage {
    let (mut image, mut encoded) = (image.clone(), Vec::new());
    for record in records {
        record.encode(&mut encoded).unwrap();
    }
    let found = image.values_mut().find_map(|bytes| {
        let at = bytes.windows(encoded.len()).position(|it| it == encoded)?;
        Some(&mut bytes[at..at + encoded.len()])
    });
    damage(found.unwrap());
    image
}

fn salvaged(image: &FolderImage, from: u64) -> LogModel {
    let folder = folder_with(image);
    cut_at_damage(folder.path(), from).unwrap();
    LogModel::of(&open(folder.path()).unwrap())
}

#[test]
fn damage_costs_the_later_entries_unless_the_snapshot_covers_it() {
    let groups = (0..10).map(|group| appended(1, group * 4..group * 4 + 4));
    let end = [vec![LogRecord::Commit(id(1, 30))], vote(5)];
    let whole = closed_log([vote(1)].into_iter().chain(groups).chain(end));
    for index in 0..40 {
        let record = [entry(1, index, 300)];
        let flipped = damaged(&whole, &record, |bytes| bytes[200] ^= 1);
        let zeroed = damaged(&whole, &record, |bytes| bytes.fill(0));
        for (image, from) in [(flipped, 18), (zeroed, 20)] {
            let end = if index < from { 40 } else { index };
            let log = salvaged(&image, from);
            assert_eq!(log.entries, entries(1, from..end, 300), "{index}");
            assert_eq!(log.summary.vote, Some(Vote::new(5, 1)));
            let committed = (end > from).then(|| id(1, 30.min(end - 1)));
            assert_eq!(log.summary.bounds.committed, committed);
        }
    }
    let mut image = whole;
    image.first_entry().unwrap().get_mut()[..SECTOR_BYTES].fill(0);
    assert_eq!(salvaged(&image, 4).entries, entries(1, 4..40, 300));
    image.pop_first();
    assert_eq!(salvaged(&image, 20).entries, entries(1, 20..40, 300));
    assert_eq!(salvaged(&image, 0).entries, []);
    assert_eq!(salvaged(&FolderImage::new(), 7), LogModel::default());
}

#[test]
fn replaced_entries_are_not_continued_after_an_unreadable_truncation() {
    let lost = [
        vec![LogRecord::TruncateAfter(Some(id(1, 1)))],
        appended(2, 2..4),
    ]
    .concat();
    let whole = closed_log([vote(2), appended(1, 0..4), lost.clone(), appended(2, 4..6)]);
    let image = damaged(&whole, &lost, |bytes| bytes.fill(0));
    assert_eq!(salvaged(&image, 0).entries, entries(1, 0..4, 300));
    assert_eq!(salvaged(&image, 4).entries, entries(2, 4..6, 300));
}

#[test]
fn any_damage_leaves_entries_that_were_in_the_log_together() {
    let random = &mut random();
    for _ in 0..rounds(200) {
        let (mut model, mut records) = (LogModel::default(), vote(1));
        model.apply(&records[0]);
        let mut earlier = Vec::new();
        while records.len() < 60 {
            let next = match model.random_record(random) {
                LogRecord::Purge(_) => continue,
                // As in Raft, only another leader replaces entries.
                record @ LogRecord::TruncateAfter(_) => [
                    vote(model.summary.vote.unwrap().leader_id.term + 1),
                    vec![record],
                ]
                .concat(),
                record => vec![record],
            };
            for record in next {
                model.apply(&record);
                records.push(record);
            }
            earlier.push(model.entries.clone());
        }
        let mut image = closed_log(records.chunks(3).map(<[_]>::to_vec));
        assert_eq!(salvaged(&image, 0), model);
        for _ in 0..=random.below(3) {
            let file = random.below(image.len());
            let bytes = image.values_mut().nth(file).unwrap();
            let at = random.below(bytes.len());
            let end = bytes.len().min(at + [1, 100, 2_000][random.below(3)]);
            bytes[at..end].fill(0xff);
        }
        let from = random.below(model.entries.len() + 1);
        let log = salvaged(&image, from as u64);
        assert!(
            earlier
                .iter()
                .filter_map(|it| it.get(from..))
                .any(|it| it.starts_with(&log.entries))
        );
        let committed = (log.summary.bounds.uncommitted() as usize).saturating_sub(from);
        assert!(model.entries[from..].starts_with(&log.entries[..committed]));
    }
}
