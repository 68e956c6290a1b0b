//! A replaced record is stored once, and no reference outlives its target.

use super::*;
use crate::history::{PULL_BYTES, page};

const LIMITS: Limits = Limits {
    bytes: 8 << 20,
    ..ALL
};

fn stored_bytes(history: &History) -> u64 {
    history.0.store().unwrap().segments.size()
}

fn overwrite(world: &mut HistoryModel, keys: usize, size: usize, count: usize) {
    for number in 0..count {
        world.puts(&format!("k/{}", number % keys), size, 1);
    }
}

#[test]
fn a_reference_reaches_back_an_eighth_of_the_room_and_a_64th_of_the_age() {
    let age = Duration::from_secs(64_000);
    for (keys, pause_ms, copies) in [
        (1, 0, 1),
        (50, 0, 1),
        (60, 0, 2),
        (1, 999_000, 1),
        (1, 1_001_000, 2),
    ] {
        let (mut world, history) = (
            HistoryModel::new(),
            History::in_memory(Limits { age, ..LIMITS }),
        );
        overwrite(&mut world, keys, 20_000, keys);
        history.0.take(0, &world.entries(0));
        let before = stored_bytes(&history);
        world.wall_ms += pause_ms;
        overwrite(&mut world, keys, 20_000, keys);
        history.0.take(0, &world.entries(0));
        let written = stored_bytes(&history) - before;
        assert_eq!(written / 20_000 / keys as u64, copies, "{keys} keys");
        assert!(read_all(&history, 1 << 20) == world.sets);
    }
}

#[test]
fn every_retained_change_finds_its_target_whichever_limit_trims() {
    let by_bytes = Limits {
        bytes: 1 << 20,
        ..ALL
    };
    let by_revisions = Limits {
        revisions: 70,
        ..by_bytes
    };
    for (limits, allowed) in [
        (by_bytes, u64::MAX),
        (by_revisions, u64::MAX),
        (by_bytes, 512 << 10),
    ] {
        let (mut dir, mut world) = (HistoryDir::new(), HistoryModel::new());
        for _ in 0..3 {
            let history = dir.open(limits);
            history.yield_to_writes(move |spare, _| Some(spare.saturating_sub(allowed)));
            let check = |world: &HistoryModel, history: &History| {
                let retained = world.sets.iter().filter(|it| it.revision > history.floor());
                assert!(read_all(history, 1 << 20).iter().eq(retained));
            };
            for round in 0..8 {
                overwrite(&mut world, 40, 2_400, 40);
                history.0.take(0, &world.entries(taken(&history)));
                check(&world, &history);
                assert!(
                    stored_bytes(&history) <= allowed.min(limits.bytes) + limits.segment_bytes()
                );
                // The index of the copy then has pages whose targets are deleted.
                if round == 5 {
                    history.sync().unwrap();
                }
            }
            dir = dir.crash();
            drop(fs::remove_file(dir.path().join("trimmed")));
            let again = dir.open(limits);
            again.0.take(0, &world.entries(taken(&again)));
            check(&world, &again);
            assert_eq!(dir.set_aside(), [""; 0]);
        }
    }
}

#[test]
fn a_large_revision_is_stored_in_parts_and_trims_only_what_the_limit_requires() {
    let (dir, mut world) = (HistoryDir::new(), HistoryModel::new());
    let history = dir.open(LIMITS);
    overwrite(&mut world, 100, 50_000, 100);
    world.change(|world| {
        let removed = (0..100).map(|it| world.remove(&format!("k/{it}"), ChangeKind::Delete));
        removed.flatten().collect()
    });
    history.0.take(0, &world.entries(0));
    assert!((1..45).contains(&history.floor()), "{history:?}");
    let index = &history.0.store().unwrap().index;
    let last = page::at_or_below(index, u64::MAX).unwrap().unwrap().header;
    assert!(
        last.body < 5_000 && last.bytes > 3 * PULL_BYTES as u64,
        "{last:?}"
    );

    history.sync().unwrap();
    let crashed = dir.crash();
    for history in [history, crashed.open(LIMITS)] {
        assert!(read_all(&history, 1).last() == world.sets.last());
        let before = history.value_at(b"k/0", None, world.revision - 1).unwrap();
        assert_eq!(before, world.versions("k/0")[1].record);
    }
}
