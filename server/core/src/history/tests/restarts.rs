//! The history follows the log: its syncs come after the log's, and it is cut at the log's end.

use conclave_base::runtime;
use tokio::sync::{mpsc, oneshot};

use super::*;
use crate::history::page;

#[test]
fn revisions_that_the_log_has_lost_may_come_again_with_other_changes() {
    for seed in (1..20).step_by(2) {
        let [mut lost, mut kept] = [seed; 2].map(|seed| {
            let (mut world, mut random) = (HistoryModel::new(), Random::new(seed));
            (0..100).for_each(|_| world.random_change(&mut random));
            world
        });
        let (dir, log_end, mut random) =
            (HistoryDir::new(), kept.revision, Random::new(seed + 100));
        // A clock that goes back removes times of earlier revisions from the index.
        lost.wall_ms += 100_000;
        for _ in 0..50 {
            lost.random_change(&mut random);
            kept.random_change(&mut random);
        }
        let history = dir.open(ALL);
        history.0.take(0, &lost.entries(0));
        history.0.close().unwrap();

        let history = History::open(&dir.path(), OWNER, ALL, log_end);
        assert!((log_end / 2..=log_end).contains(&taken(&history)));
        history.0.take(0, &kept.entries(taken(&history)));
        assert_answers(&kept, &history, &mut random);
        assert_eq!(dir.set_aside(), [""; 0]);
    }
}

#[test]
fn a_history_that_was_trimmed_whole_goes_on_and_stays_trimmed() {
    let (dir, mut world) = (HistoryDir::new(), HistoryModel::new());
    let history = dir.open(ALL);
    world.puts("a", 500, 100);
    history.0.take(0, &world.entries(0));
    history.trim_all();
    world.puts("a", 500, 10);
    history.0.take(0, &world.entries(0));
    history.0.close().unwrap();

    let history = dir.open(ALL);
    assert_eq!((history.floor(), taken(&history)), (100, 110));
    assert_answers(&world, &history, &mut Random::new(1));
}

#[tokio::test]
async fn changes_are_synced_after_their_commit_record_while_the_writer_goes_on() {
    let (dir, mut world, events) = (HistoryDir::new(), HistoryModel::new(), Events::default());
    let (history, (ask, mut asked)) = (dir.open(ALL), mpsc::channel(1));
    let _syncing = runtime::spawn(history.clone().keep_synced(
        || true,
        move |revision| {
            let (done, synced) = oneshot::channel();
            ask.try_send((revision, done)).unwrap();
            async { synced.await.map_err(std::io::Error::other) }
        },
    ));
    let _recording = history.start(events.clone(), || true);
    let mut put = async || {
        world.puts("a", 10, 1);
        events.publish(vec![world.sets.last().unwrap().clone()], world.revision);
        history.reached(world.revision).await;
    };
    put().await;
    for expected in 1..=2 {
        let next = runtime::timeout(Duration::from_secs(30), asked.recv()).await;
        let (revision, done) = next.unwrap().unwrap();
        put().await;
        let synced = page::synced(&history.0.store().unwrap().index)
            .unwrap()
            .revision;
        assert_eq!((synced, revision), (expected - 1, expected));
        done.send(()).unwrap();
    }
}
