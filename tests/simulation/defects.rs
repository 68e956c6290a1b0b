//! Defects in the simulated disk and settings, each with the violation that it must cause. They show
//! that the checks can fail. Defects in the server are patches: see `cargo xtask mutants`.

use crate::raft_checks::UNSYNCED_COMMIT;
use crate::visibility::OLD_DEFAULT_READ;
use crate::{first_seed, simulate};

/// Each defect must be detected within this many runs.
const MAX_RUNS: u64 = 200;

/// A deliberate defect that the checks must detect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sabotage {
    Nothing,
    /// The disk reports buffered writes as synced.
    EarlySync,
    /// A leader uses its own lease even when a voter grants a shorter one.
    OwnLease,
}

/// Runs until the defect causes `violation`. Other checks may fail too.
fn assert_noticed(sabotage: Sabotage, violation: &str) {
    let first = first_seed();
    for (runs, seed) in (1..=MAX_RUNS).zip(first..) {
        let run = simulate(seed, sabotage);
        if let Some(wrong) = run.wrong.iter().find(|wrong| wrong.contains(violation)) {
            return println!("{sabotage:?} was noticed in run {runs}, with seed {seed}: {wrong}");
        }
    }
    panic!("{sabotage:?} did not cause `{violation}` in {MAX_RUNS} runs from seed {first}");
}

#[test]
fn an_acknowledgement_before_the_sync() {
    assert_noticed(Sabotage::EarlySync, UNSYNCED_COMMIT);
}

#[test]
fn a_lease_longer_than_that_of_the_voters() {
    assert_noticed(Sabotage::OwnLease, OLD_DEFAULT_READ);
}
