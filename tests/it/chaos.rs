//! Overlapping faults under every kind of load, verified by all checkers.
//!
//! `CONCLAVE_TEST_SEED` replays the faults of a run. `CONCLAVE_TEST_CHAOS_SECONDS=3600` extends the
//! run to an hour, split into parts of three minutes.

use std::path::PathBuf;
use std::time::Duration;

use conclave_tests::campaign::chaos::Chaos;
use conclave_tests::report::measured;
use conclave_tests::settings::{self, CHAOS_SECONDS};

#[tokio::test]
async fn no_promise_breaks_while_faults_of_all_kinds_overlap() {
    let contender = PathBuf::from(env!("CARGO_BIN_EXE_conclave-contender"));
    let seconds = settings::number(CHAOS_SECONDS, 20);
    let chaos = Chaos::new(settings::seed(), contender).length(Duration::from_secs(seconds));
    let record = chaos.run().await;
    for line in record.lines() {
        measured(&format!("chaos: {line}"));
    }
    record.assert_covered();
}
