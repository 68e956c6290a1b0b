//! Damage before a mark is refused, with the file's name, and the files stay unchanged.

use super::*;
use crate::storage::cut_marker;
use crate::storage::log::files::{FILE_BYTES, SECTOR_BYTES};
use crate::storage::log::record::{self, MARK_BYTES, SyncMark};
use crate::storage::log::torn_end::used_length;

/// Returns an idle log with one group for each entry.
fn log_of(entries: u64, bytes: usize) -> FolderImage {
    let [idle, _] = idle_and_closed(entries, bytes);
    idle
}

fn idle_and_closed(entries: u64, bytes: usize) -> [FolderImage; 2] {
    let folder = scratch();
    let mut log = open(folder.path()).unwrap();
    write(&mut log, &[LogRecord::Vote(Vote::new(1, 1))], false);
    for index in 0..entries {
        write(&mut log, &[entry(1, index, bytes)], index + 1 == entries);
    }
    let idle = image_of(folder.path());
    log.close().unwrap();
    [idle, image_of(folder.path())]
}

fn is_refused(image: &FolderImage, text: &str) -> bool {
    let folder = folder_with(image);
    let Err(error) = open(folder.path()) else {
        return false;
    };
    assert_eq!(error.kind(), io::ErrorKind::InvalidData);
    assert!(error.to_string().contains(text), "{error}");
    assert_eq!(image_of(folder.path()), *image);
    true
}

/// Damages each part of `size` bytes before the last mark in turn. Returns how often the log opened.
fn unnoticed(image: &FolderImage, size: usize, damage: impl Fn(&mut [u8])) -> usize {
    let parts = image.iter().flat_map(|(name, bytes)| {
        let mark = if image.keys().last() == Some(name) {
            41
        } else {
            0
        };
        (0..(used_length(bytes) - mark) / size).map(move |part| (name, part * size))
    });
    let opened = parts.filter(|(name, at)| {
        let mut image = image.clone();
        damage(&mut image.get_mut(*name).unwrap()[*at..at + size]);
        !is_refused(&image, &format!("{name}` is damaged at byte"))
    });
    opened.count()
}

#[test]
fn every_flipped_bit_before_a_mark_is_refused() {
    for bit in 0..8 {
        for image in idle_and_closed(4, 10) {
            assert_eq!(unnoticed(&image, 1, |byte| byte[0] ^= 1 << bit), 0);
        }
    }
}

#[test]
fn every_zeroed_sector_before_a_mark_is_refused() {
    let counts =
        idle_and_closed(17, 700).map(|it| unnoticed(&it, SECTOR_BYTES, |sector| sector.fill(0)));
    assert_eq!(counts, [0, 0], "zeroed sectors went unnoticed");
}

#[test]
fn a_missing_or_short_file_before_the_last_is_refused() {
    let whole = log_of(20, 700);
    assert_eq!(whole.len(), 4);
    for name in whole.keys().take(3) {
        let mut image = whole.clone();
        image.get_mut(name).unwrap().pop();
        assert!(is_refused(&image, name));
        image.remove(name);
        assert!(is_refused(&image, "a file is missing"));
    }
}

#[test]
fn an_allocated_file_without_its_first_record_is_refused() {
    let mut image = log_of(8, 700);
    image
        .last_entry()
        .unwrap()
        .insert(vec![0; FILE_BYTES as usize]);
    assert!(is_refused(&image, "damaged at byte 0"));
}

#[test]
fn a_value_that_looks_like_a_mark_does_not_turn_a_torn_end_into_damage() {
    for (salt, offset, is_mark) in [
        (b"testsalt", 2_048, true),
        (b"testsalt", 9, false),
        (b"a client", 2_048, false),
    ] {
        let (mut image, mut mark) = (log_of(2, 10), Vec::new());
        LogRecord::Mark(
            Vote::new(1, 1),
            SyncMark {
                salt: *salt,
                offset,
            },
        )
        .encode(&mut mark)
        .unwrap();
        image.last_entry().unwrap().get_mut()[2_048..][..mark.len()].copy_from_slice(&mark);
        assert_eq!(is_refused(&image, "damaged"), is_mark);
    }
}

#[test]
fn the_largest_numbers_fit_a_mark_and_the_start_of_a_file() {
    let (folder, vote, mut mark) = (scratch(), Vote::new(u64::MAX, u64::MAX), Vec::new());
    LogRecord::Mark(
        vote,
        SyncMark {
            salt: [1; 8],
            offset: 0,
        },
    )
    .encode(&mut mark)
    .unwrap();
    assert!(mark.len() as u64 <= MARK_BYTES);
    let (mut log, last) = (open(folder.path()).unwrap(), id(u64::MAX, u64::MAX - 3));
    write(
        &mut log,
        &[
            LogRecord::Vote(vote),
            LogRecord::Purge(last),
            LogRecord::Commit(last),
        ],
        false,
    );
    write(&mut log, &[entry(u64::MAX, u64::MAX - 2, 9_000)], true);
    assert_eq!(
        LogModel::of(&open(folder.path()).unwrap()),
        LogModel::of(&log)
    );
}

#[test]
fn a_stale_cut_marker_neither_stops_a_start_nor_hides_damage() {
    let mut image = log_of(4, 10);
    let folder = folder_with(&image);
    let (name, mut bytes) = image.pop_last().unwrap();
    let (path, second) = (folder.path().join(name), record::parse(&bytes).unwrap().1);
    // A folder cannot be deleted as a file.
    fs::create_dir(cut_marker::path_of(&path, second as u64)).unwrap();
    open(folder.path()).unwrap();
    bytes[second] ^= 1;
    fs::write(path, bytes).unwrap();
    assert_eq!(
        open(folder.path()).unwrap_err().kind(),
        io::ErrorKind::InvalidData
    );
}
