//! Overlapping faults under every kind of load, verified by all checkers.
//!
//! By default a secured cluster gets a hung disk on its leader, and then the first faults of each
//! random seed that once failed.
//! `CONCLAVE_TEST_SEED` replays the faults of a run. `CONCLAVE_TEST_CHAOS_SECONDS=3600` extends the
//! run to an hour, split into parts of three minutes. With either, disks are slow or hang at
//! times, and only `CONCLAVE_TEST_SECRET` secures the cluster.

use std::env;
use std::path::PathBuf;
use std::time::Duration;

use conclave_tests::campaign::chaos::Chaos;
use conclave_tests::report::measured;
use conclave_tests::settings::{self, CHAOS_SECONDS};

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

#[tokio::test]
async fn no_promise_breaks_while_faults_of_all_kinds_overlap() {
    let contender = PathBuf::from(env!("CARGO_BIN_EXE_conclave-contender"));
    let seeds = settings::seeds(&ONCE_FAILED);
    let seconds = settings::number(CHAOS_SECONDS, 20);
    let chaos = match (&seeds[..], env::var_os(CHAOS_SECONDS)) {
        ([_, _, ..], None) => Chaos::of_openings(&seeds, contender).secured(),
        _ => Chaos::new(seeds[0], contender)
            .disk_tracks()
            .length(Duration::from_secs(seconds)),
    };
    let record = chaos.run().await;
    for line in record.lines() {
        measured(&format!("chaos: {line}"));
    }
    record.assert_covered();
}
