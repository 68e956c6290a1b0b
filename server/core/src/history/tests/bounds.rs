//! The page limit of queries, and the conversion of format 2.

use super::{ALL, HistoryDir, HistoryModel, OWNER, Random, assert_answers};
use crate::events::{ChangeKind, Events};
use crate::history::page;
use crate::history::query::Version;
use crate::history::trim::TrimBacklog;
use crate::history::{History, HistoryError};

#[test]
fn a_look_back_reads_so_many_pages_and_goes_on_where_it_ended() {
    let (mut world, history) = (HistoryModel::new(), History::in_memory(ALL));
    world.puts("other", 20_000, 1);
    // One page per revision, for revisions 2 to 41.
    world.puts("a", 20_000, 40);
    history.0.take(0, &world.entries(0));
    let current = world.keys["a"].clone();
    let look = |before, pages| {
        history.0.walk((b"a", pages), |walk| {
            walk.versions(Some(&current), before, 100)
        })
    };
    let mut found: Vec<Version> = Vec::new();
    loop {
        let part = look(found.last().map(|last| last.revision), 7).unwrap();
        assert!((1..=7).contains(&part.versions.len()), "{part:?}");
        found.extend(part.versions);
        if !part.more {
            break;
        }
    }
    assert_eq!(found, world.versions("a"));
    // The name index skips the newer versions, also of a revision that has not changed the key.
    assert_eq!(look(Some(1), 7).unwrap().versions, []);

    let value = |pages| {
        history
            .0
            .walk((b"a", pages), |walk| walk.value_at(Some(&current), 5))
    };
    assert!(matches!(
        value(35).unwrap_err(),
        HistoryError::TooFar { pages: 35 }
    ));
    assert_eq!(value(36).unwrap().unwrap().mod_revision, 5);
    assert_eq!(history.revision_at(world.wall_ms).unwrap(), 41);
}

#[test]
fn format_2_gets_the_new_marker_at_once_and_loses_its_entries_of_deleted_keys_later() {
    let (dir, mut world) = (HistoryDir::new(), HistoryModel::new());
    for _ in 0..300 {
        world.puts("a", 10, 1);
        world.change(|world| world.remove("a", ChangeKind::Delete).into_iter().collect());
    }
    let history = dir.open(ALL);
    history.0.take(0, &world.entries(0));
    history.0.save();
    let store = history.0.store().unwrap();
    let (from, to) = page::FORMAT_2_ENDS;
    assert_eq!(store.index.first(from, to).unwrap(), None);
    let marker = |format: u8| [&[format], OWNER.as_bytes()].concat();
    store.index.insert(page::META, &marker(2)).unwrap();
    for revision in 0..2_500_u64 {
        let name = [b"e\0\x01a".as_slice(), &revision.to_be_bytes()].concat();
        store.index.insert(&name, &[]).unwrap();
    }
    drop(store);
    history.0.close().unwrap();

    let history = dir.open(ALL);
    let store = history.0.store().unwrap();
    assert_eq!(
        store.index.get(page::META).unwrap(),
        Some(marker(page::FORMAT))
    );
    assert_eq!((history.0.floor(), dir.set_aside()), (0, vec![]));
    let steps = [(); 3].map(|()| history.0.trim_more());
    assert_eq!(
        steps,
        [TrimBacklog::Some, TrimBacklog::Some, TrimBacklog::Nothing]
    );
    assert_eq!(store.index.first(from, to).unwrap(), None);
    assert_answers(&world, &history, &mut Random::new(1));
}

#[tokio::test]
async fn a_reader_does_not_wait_for_the_pause_of_a_quiet_history() {
    const PAUSES: u32 = 100;
    let (history, events) = (History::in_memory(ALL), Events::default());
    let _recording = history.start(events.clone(), || true);
    let mut world = HistoryModel::new();
    let reads = async {
        for _ in 0..2 * PAUSES {
            world.puts("a", 10, 1);
            events.publish(vec![world.sets.last().unwrap().clone()], world.revision);
            history.reached(world.revision).await;
        }
    };
    let limit = PAUSES * crate::history::QUIET_BATCH_DELAY;
    conclave_base::runtime::timeout(limit, reads).await.unwrap();
}
