//! Trimming by age, without further writes.

use conclave_base::runtime::{self, clock};

use super::*;

#[tokio::test]
async fn an_idle_history_is_trimmed_and_still_resolves_later_times() {
    let age = Duration::from_millis(100);
    let (dir, mut world, events) = (HistoryDir::new(), HistoryModel::new(), Events::default());
    let history = dir.open(Limits { age, ..ALL });
    world.wall_ms = clock::wall_ms();
    // Several pages within one second.
    world.puts("a", 20_000, 3);
    let recording = history.start(events.clone(), || true);
    events.publish(world.sets.clone(), world.revision);
    let trimmed = async {
        while history.floor() < world.revision {
            runtime::sleep(age).await;
        }
    };
    let limit = Duration::from_secs(30);
    runtime::timeout(limit, trimmed).await.unwrap();
    drop(recording);
    history.close().await;

    let history = dir.open(Limits { age, ..ALL });
    let (idle_ms, last) = (world.wall_ms + 5_000, world.revision);
    assert_eq!((history.floor(), dir.set_aside()), (last, vec![]));
    assert_eq!(history.revision_at(idle_ms).unwrap(), last);
    let earlier = history.revision_at(world.wall_ms - 5_000);
    assert!(matches!(earlier, Err(HistoryError::Gone { .. })));

    world.wall_ms += 60_000;
    world.puts("a", 10, 1);
    history.0.take(0, &world.entries(last));
    history.0.save();
    assert_eq!(history.revision_at(idle_ms).unwrap(), last);
}

#[test]
fn a_clock_far_ahead_of_the_latest_write_trims_nothing() {
    let limits = Limits {
        age: Duration::from_secs(3_600),
        ..ALL
    };
    // The model's changes are years old by this machine's clock.
    let (dir, mut world) = (HistoryDir::new(), HistoryModel::new());
    world.puts("a", 20_000, 3);
    for _start in 0..2 {
        let history = dir.open(limits);
        history.0.take(0, &world.entries(0));
        history.0.save();
        assert_eq!(history.floor(), 0);
        history.0.close().unwrap();
    }
}
