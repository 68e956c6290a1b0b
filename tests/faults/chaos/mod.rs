//! Overlapping faults under every kind of load, verified by all checkers.
//!
//! By default a secured cluster gets a hung disk on its leader, a follower with forgotten
//! connections, slow links on its leader, and then the first faults of each random seed that
//! once failed.
//! `CONCLAVE_TEST_SEED` replays the faults of a run. The full tier extends the
//! run to more than an hour, in parts of three minutes. With either, disks are slow or hang at
//! times, single links are slow, and only `CONCLAVE_TEST_SECRET` secures the cluster.

use std::env;
use std::path::PathBuf;
use std::time::Duration;

use conclave_tests::campaign::chaos::{Chaos, ChaosRecord};
use conclave_tests::faults::plan::Class;
use conclave_tests::report::measured;
use conclave_tests::settings;

const ONCE_FAILED: [u64; 8] = [
    4,
    9_763_194_230_265,
    31_065_604_948_252,
    48_632_482_474_265,
    50_531_237_066_466,
    60_211_612_955_629,
    60_713_695_678_442,
    104_101_532_172_454,
];

const FULL_LIMIT: Duration = Duration::from_hours(4);
const CONVERGED_WITHIN: Duration = Duration::from_secs(30);

fn has_full_work(record: &ChaosRecord) -> bool {
    let done = |class| record.faults.get(&class).map_or(0, |(_, done)| *done);
    // `watch_faults` checks another 800,000 events.
    record.checked >= 500_000
        && record.delivered >= 1_200_000
        && done(Class::PauseLeader) >= 200
        && done(Class::Clock) >= 100
}

#[tokio::test]
async fn no_promise_breaks_while_faults_of_all_kinds_overlap() {
    let contender = PathBuf::from(env!("CARGO_BIN_EXE_conclave-contender"));
    let seeds = settings::seeds(&ONCE_FAILED);
    let chaos = match seeds[..] {
        [seed] => Chaos::new(seed, contender).all_tracks(),
        _ => Chaos::of_openings(&seeds, contender).secured(),
    };
    let chaos = if settings::is_full() {
        chaos.until(has_full_work, FULL_LIMIT)
    } else {
        chaos
    };
    let record = chaos.run().await;
    for line in record.lines() {
        measured(&format!("chaos: {line}"));
    }
    record.assert_covered();
    if settings::is_full() {
        assert!(has_full_work(&record), "too little work in {FULL_LIMIT:?}");
        assert!(
            record.converged.iter().all(|it| *it <= CONVERGED_WITHIN),
            "{:?}",
            record.converged
        );
    }
}
