//! A run depends only on its seed, so that a failure can be replayed.

use std::process::{Command, Stdio};

use crate::defects::Sabotage;
use crate::{SEEDS, first_seed, seed_count, simulate};

#[test]
fn a_seed_always_gives_the_same_run() {
    for seed in 1..4 {
        let [one, two] = [seed; 2].map(|seed| simulate(seed, Sabotage::Nothing));
        assert_eq!(one, two, "seed {seed}");
    }
}

/// Addresses and the keys of hash maps differ between processes.
#[test]
fn two_processes_print_the_same_trace() {
    let count = if seed_count() > SEEDS { 200 } else { 3 };
    for seed in (first_seed()..).take(count) {
        let mut run = Command::new(std::env::current_exe().unwrap());
        run.args(["every_promise_holds_for_every_seed", "--nocapture"])
            // With several threads, the runner prints a notice into the trace of a slow run.
            .arg("--test-threads=1")
            .env("CONCLAVE_TEST_SEED", seed.to_string())
            .stdout(Stdio::piped());
        let [one, two] = [run.spawn(), run.spawn()].map(|process| {
            let output = process.unwrap().wait_with_output().unwrap();
            let output = String::from_utf8(output.stdout).unwrap();
            // The summary has the real time that the run took.
            output.split("measured:").next().unwrap().to_owned()
        });
        assert!(one.contains("digest"), "seed {seed}: {one}");
        assert_eq!(one, two, "seed {seed}");
    }
}
