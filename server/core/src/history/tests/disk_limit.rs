//! Older revisions stay only while the disk can spare the space.

use std::sync::Arc;

use conclave_base::runtime;
use conclave_base::util::disk_room::DiskRoom;
use parking_lot::Mutex;

use super::*;
use crate::history::page;
use crate::history::references::first_needed;
use crate::history::trim::TrimBacklog;

const REVISIONS: u64 = 200;
/// Segments of 2 MiB.
const LIMITS: Limits = Limits {
    bytes: 16 << 20,
    ..ALL
};
const AMPLE: DiskRoom = DiskRoom {
    total: 1 << 40,
    free: 1 << 39,
    needed: 1 << 20,
};

/// Returns a history of about 12 MB, and the disk that it sees.
fn filled(dir: &HistoryDir, world: &mut HistoryModel) -> (History, Arc<Mutex<DiskRoom>>) {
    let (history, disk) = (dir.open(LIMITS), Arc::new(Mutex::new(AMPLE)));
    let seen = disk.clone();
    history.limit_by_disk(REVISIONS, move || *seen.lock());
    for key in ["a", "b", "é", "a\0"].into_iter().cycle().take(30) {
        world.wall_ms += 1_000;
        world.puts(key, 4_000, 100);
    }
    history.0.take(0, &world.entries(0));
    history.0.sync().unwrap();
    assert_eq!(history.floor(), 0);
    (history, disk)
}

fn assert_oldest_time(world: &HistoryModel, history: &History) {
    let oldest = world.sets.iter().find(|it| it.revision > history.floor());
    assert_eq!(history.oldest_wall_ms(), oldest.map(|it| it.wall_time_ms));
}

#[test]
fn older_revisions_take_a_tenth_of_the_disk_and_the_newest_stay() {
    let (dir, mut world) = (HistoryDir::new(), HistoryModel::new());
    let (history, disk) = filled(&dir, &mut world);
    assert_oldest_time(&world, &history);
    let store = history.0.store().unwrap();
    let after = |first| page::next(&store.index, first).unwrap();
    let pages = Vec::from_iter(std::iter::successors(after(0), |it| after(it.first)));
    let pins = history.0.writer.lock().pins.clone();

    disk.lock().total = 80 << 20;
    history.0.trim_more();
    let size = history.stats().unwrap().bytes;
    assert!((5 << 20..=8 << 20).contains(&size), "{size}");
    assert_oldest_time(&world, &history);

    disk.lock().free = 0;
    history.0.trim_more();
    disk.lock().needed = u64::MAX;
    history.0.trim_more();
    // The older pages of a segment that must stay take no further space, so they stay too.
    let spare = pages.last().unwrap().header.through().revisions - REVISIONS;
    let needed = pages.iter().rfind(|it| it.header.before.revisions <= spare);
    let segment = first_needed(&pins, needed.unwrap());
    // Those that refer to an earlier segment go with that one.
    let stays = |it: &&page::PageRecord| first_needed(&pins, it) == segment;
    let oldest = pages.iter().find(stays);
    assert_eq!(history.floor(), oldest.unwrap().header.after);
    assert!(history.stats().unwrap().revisions >= REVISIONS);
    assert_answers(&world, &history, &mut Random::new(1));
}

#[test]
fn the_newest_revisions_yield_as_far_as_writes_need_their_space() {
    let (dir, mut world) = (HistoryDir::new(), HistoryModel::new());
    let (history, _disk) = filled(&dir, &mut world);
    let (store, allowed) = (history.0.store().unwrap(), Arc::new(Mutex::new(7 << 20)));
    let seen = allowed.clone();
    history.yield_to_writes(move |spare, _| Some(spare.saturating_sub(*seen.lock())));
    history.0.free_space();
    assert!((4 << 20..=7 << 20).contains(&store.segments.size()));
    assert_answers(&world, &history, &mut Random::new(1));

    *allowed.lock() = 0;
    history.0.free_space();
    assert_eq!(
        (store.segments.size(), history.floor()),
        (0, world.revision)
    );
    let crashed = dir.crash();
    assert_answers(&world, &crashed.open(LIMITS), &mut Random::new(2));
    assert_eq!(crashed.set_aside(), [""; 0]);

    *allowed.lock() = u64::MAX;
    let floor = world.revision;
    world.puts("a", 2_000, 100);
    history.0.take(floor, &world.entries(floor));
    history.0.sync().unwrap();
    assert_eq!(history.floor(), floor);
    assert_answers(&world, &history, &mut Random::new(3));
}

#[test]
fn a_large_revision_waits_for_space_that_is_freed_late() {
    let (dir, mut world) = (HistoryDir::new(), HistoryModel::new());
    let (history, _disk) = filled(&dir, &mut world);
    let answers = Mutex::new([Some(1), None, None, Some(0)].into_iter());
    history.yield_to_writes(move |_, _| answers.lock().next().expect("no further check"));
    let (store, mut writer) = (history.0.store().unwrap(), history.0.writer.lock());
    assert!(
        history
            .0
            .make_room(&store, &mut writer, 1 << 30, None)
            .unwrap()
    );
    assert!((1..world.revision / 2).contains(&history.floor()));
}

#[test]
fn a_history_that_starts_over_deletes_its_segments_at_once() {
    let (dir, mut world) = (HistoryDir::new(), HistoryModel::new());
    let (history, _disk) = filled(&dir, &mut world);
    history.0.take(world.revision + 10, &[]);
    let size = history.0.store().unwrap().segments.size();
    assert!(size <= 3 << 20, "{size}");
    assert_eq!(history.oldest_wall_ms(), None);
}

#[tokio::test]
async fn a_full_disk_is_freed_without_a_write_to_the_index() {
    let (dir, mut world) = (HistoryDir::new(), HistoryModel::new());
    let (history, disk) = filled(&dir, &mut world);
    let store = history.0.store().unwrap();
    *disk.lock() = DiskRoom::default();
    let recording = history.start(Events::default(), || false);
    let freed = async {
        while store.segments.size() > 5 << 20 {
            runtime::sleep(Duration::from_millis(10)).await;
        }
    };
    runtime::timeout(Duration::from_secs(30), freed)
        .await
        .unwrap();
    drop(recording);
    assert_eq!(page::next(&store.index, 0).unwrap().unwrap().first, 1);
    assert_answers(&world, &history, &mut Random::new(1));

    // The entries of deleted segments harm no start, and go once there is room.
    let crashed = dir.crash();
    assert_answers(&world, &crashed.open(LIMITS), &mut Random::new(2));
    assert_eq!(crashed.set_aside(), [""; 0]);
    while history.0.trim_more() == TrimBacklog::Some {}
    let oldest = page::next(&store.index, 0).unwrap().unwrap();
    assert_eq!(oldest.header.after, history.floor());
}
