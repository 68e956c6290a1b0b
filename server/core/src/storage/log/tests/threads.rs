//! The log with its threads.

use std::sync::mpsc;
use std::time::Duration;

use conclave_base::runtime;
use openraft::storage::IOFlushed;

use super::*;
use crate::metrics::Metrics;
use crate::storage::log::files::name_of;
use crate::storage::log::torn_end::used_length;
use crate::storage::{MemoryLog, Wal};

async fn wait_until(holds: impl Fn() -> bool + Sync) {
    let waiting = async {
        while !holds() {
            runtime::sleep(Duration::from_millis(10)).await;
        }
    };
    runtime::timeout(Duration::from_secs(10), waiting)
        .await
        .unwrap();
}

/// Returns a log with `count` synced entries, each in a group of its own.
async fn log_with(folder: &TempDir, count: u64, bytes: usize) -> Wal {
    let wal = Wal::open(folder.path(), Metrics::default()).unwrap();
    wal.save_vote(Vote::new(2, 1)).await.unwrap();
    for entry in entries(1, 0..count, bytes) {
        wal.append(vec![entry], IOFlushed::noop()).unwrap();
        wal.sync().await.unwrap();
    }
    wal
}

/// A purge waits for the reads of closed replication tasks, and heartbeats wait behind the purge.
#[tokio::test]
async fn neither_reads_nor_writes_wait_for_a_busy_writer() {
    let folder = scratch();
    log_with(&folder, 10, 100).await.close().await;
    let wal = Wal::open(folder.path(), Metrics::default()).unwrap();
    let (release, released) = mpsc::channel();
    wal.0
        .queue
        .submit([], Some(Box::new(move |_| released.recv().unwrap())))
        .unwrap();
    wait_until(|| !wal.monitor().own_report().running.is_zero()).await;

    wal.save_vote(Vote::new_committed(2, 1)).await.unwrap();
    wal.append(entries(1, 10..110, 100_000), IOFlushed::noop())
        .unwrap();
    wal.save_committed(id(1, 5)).unwrap();
    wal.truncate_after(Some(id(1, 7))).unwrap();
    wal.append(entries(2, 8..12, 100), IOFlushed::noop())
        .unwrap();
    wal.purge(id(1, 2)).unwrap();
    let wanted = [entries(1, 3..8, 100), entries(2, 8..12, 100)].concat();
    assert_eq!(wal.read(0, 99, usize::MAX).await.unwrap(), wanted);
    assert_eq!(wal.read(6, 99, 1).await.unwrap(), wanted[3..4]);
    release.send(()).unwrap();
    wal.close().await;

    let again = Wal::open(folder.path(), Metrics::default()).unwrap();
    assert_eq!(again.read(0, 99, usize::MAX).await.unwrap(), wanted);
    assert_eq!((again.vote(), again.bounds()), (wal.vote(), wal.bounds()));
    let second = Wal::open(folder.path(), Metrics::default());
    assert_eq!(second.unwrap_err().kind(), io::ErrorKind::WouldBlock);
}

#[tokio::test]
async fn an_idle_log_ends_with_a_mark() {
    let folder = scratch();
    let _wal = log_with(&folder, 3, 100).await;
    wait_until(|| {
        let (_, bytes) = image_of(folder.path()).pop_last().unwrap();
        bytes[used_length(&bytes) - 24..].starts_with(b"testsalt")
    })
    .await;
}

#[tokio::test]
#[cfg_attr(windows, ignore = "a deleted file can keep its name while it is open")]
async fn a_refused_deletion_holds_up_later_files_and_is_repeated() {
    let folder = scratch();
    let wal = log_with(&folder, 4, 3 << 20).await;
    let paths = Vec::from_iter(
        image_of(folder.path())
            .keys()
            .map(|it| folder.path().join(it)),
    );
    fs::remove_file(&paths[1]).unwrap();
    fs::create_dir(&paths[1]).unwrap();
    wal.purge(id(1, 2)).unwrap();
    wait_until(|| !paths[0].exists()).await;
    runtime::sleep(Duration::from_millis(200)).await;
    wal.save_vote(Vote::new(3, 1)).await.unwrap();
    assert!(paths[2].exists());
    fs::remove_dir(&paths[1]).unwrap();
    wait_until(|| !paths[2].exists()).await;
    assert!(paths[3].exists());
}

#[tokio::test]
async fn a_start_opens_only_the_last_file_for_writing() {
    let folder = scratch();
    log_with(&folder, 3, 3 << 20).await.close().await;
    let files = LogFolder(folder.path().to_owned());
    let log = super::super::recovery::recover(&files, &|_, _| Ok(())).unwrap();
    let writable = log.files.iter().map(|it| it.set_length(0).is_ok());
    assert_eq!(Vec::from_iter(writable), [false, false, true]);
}

#[tokio::test]
async fn only_damage_is_invalid_data() {
    let folder = scratch();
    log_with(&folder, 3, 100).await.close().await;
    let wal = Wal::open(folder.path(), Metrics::default()).unwrap();
    let misplaced = wal.append(entries(1, 9..10, 0), IOFlushed::noop());
    assert_eq!(misplaced.unwrap_err().kind(), io::ErrorKind::Other);
    fs::write(folder.path().join(name_of(0)), []).unwrap();
    let shortened = wal.read(0, 3, usize::MAX).await;
    assert_eq!(shortened.unwrap_err().kind(), io::ErrorKind::InvalidData);
}

#[tokio::test]
async fn a_check_gets_what_was_synced_and_refuses_before_a_repair() {
    let folder = scratch();
    let wal = log_with(&folder, 3, 100).await;
    wal.save_committed(id(1, 1)).unwrap();
    let (_, bounds) = wal.synced();
    assert_eq!((bounds.last, bounds.committed), (Some(id(1, 2)), None));
    wal.close().await;
    assert_eq!(wal.synced(), (wal.vote(), wal.bounds()));

    let mut torn = image_of(folder.path());
    torn.last_entry().unwrap().get_mut().push(1);
    for (image, expected) in [(torn, wal.synced()), Default::default()] {
        let folder = folder_with(&image);
        let refused = Wal::open_checked(folder.path(), Metrics::default(), &|vote, bounds| {
            assert_eq!((vote, bounds), expected);
            Err(io::Error::other("too old"))
        });
        assert_eq!(refused.unwrap_err().to_string(), "too old");
        assert_eq!(image_of(folder.path()), image);
    }
}

#[tokio::test]
async fn a_snapshot_replaces_a_shorter_log_that_ends_in_a_higher_term() {
    for (committed, upto) in [(None, 100), (Some(id(1, 1)), 100), (None, 50)] {
        let (folder, memory) = (scratch(), MemoryLog::default());
        let (snapshot, next) = (id(2, upto), entries(2, upto + 1..upto + 3, 10));
        memory.append(entries(3, 0..51, 10));
        memory.purge(snapshot);
        assert_eq!(memory.bounds().last, Some(snapshot));

        let wal = log_with(&folder, 3, 10).await;
        wal.save_vote(Vote::new(4, 1)).await.unwrap();
        wal.append(entries(3, 3..51, 10), IOFlushed::noop())
            .unwrap();
        if let Some(id) = committed {
            wal.save_committed(id).unwrap();
            wal.save_committed(snapshot).unwrap();
        }
        assert_eq!(wal.bounds().committed, committed);
        wal.purge(snapshot).unwrap();
        wal.append(next.clone(), IOFlushed::noop()).unwrap();
        wal.close().await;
        let model = LogModel::of(&open(folder.path()).unwrap());
        assert_eq!(model.entries, next);
    }
}

#[tokio::test]
async fn an_erasure_ends_with_the_last_file_that_has_an_earlier_entry() {
    let folder = scratch();
    let wal = log_with(&folder, 10, 100).await;
    let first_file = folder.path().join(name_of(0));
    assert_eq!(wal.separate_erased(5).await.unwrap(), Some(5));
    wal.save_committed(id(1, 5)).unwrap();
    wal.separate_erased(5).await.unwrap();
    wal.append(entries(1, 10..12, 100), IOFlushed::noop())
        .unwrap();
    wal.close().await;

    // The entries up to 9 share their file with the erased ones, also after a start.
    let wal = Wal::open(folder.path(), Metrics::default()).unwrap();
    assert_eq!(wal.separate_erased(5).await.unwrap(), Some(9));
    wal.purge(id(1, 9)).unwrap();
    wait_until(|| !first_file.exists()).await;
    assert_eq!(wal.separate_erased(5).await.unwrap(), None);
    let kept = wal.read(0, 99, usize::MAX).await.unwrap();
    assert_eq!(kept, entries(1, 10..12, 100));
}
