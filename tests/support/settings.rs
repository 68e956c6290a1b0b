//! Reads `CONCLAVE_TEST_SEED` and `CONCLAVE_TEST_TIER`, which `tests/README.md` describes.

use std::env;
use std::time::{SystemTime, UNIX_EPOCH};

pub const SEED: &str = "CONCLAVE_TEST_SEED";
/// The random seed of `cargo test` and CI.
const USUAL_SEED: u64 = 1;
const TIER: &str = "CONCLAVE_TEST_TIER";

/// Returns a test's random seed, and prints it so that a failed run can be repeated. The seed is
/// fixed, except in the longer tiers or with `CONCLAVE_TEST_SEED`.
///
/// # Panics
///
/// The variable is neither a number nor `new`.
#[must_use]
pub fn seed() -> u64 {
    seeds(&[USUAL_SEED])[0]
}

/// As [`seed`], for a test that has failed with some random seeds: these are its fixed seeds.
///
/// # Panics
///
/// As [`seed`].
#[must_use]
#[expect(clippy::print_stdout, reason = "the seed reproduces a failed run")]
pub fn seeds(once_failed: &[u64]) -> Vec<u64> {
    let seeds = match env::var(SEED).as_deref() {
        Ok("new") => vec![fresh_seed()],
        Ok(text) => match text.parse() {
            Ok(seed) => vec![seed],
            Err(_) => panic!("{SEED}=`{text}` is neither a number nor `new`"),
        },
        Err(_) if by_tier(false, true, true) => vec![fresh_seed()],
        Err(_) => once_failed.to_vec(),
    };
    for seed in &seeds {
        println!("{SEED}={seed}");
    }
    seeds
}

/// Returns a seed that differs between runs, even for processes that start at the same moment.
#[must_use]
pub fn fresh_seed() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    let nanos = since.map_or(0, |time| time.subsec_nanos());
    (u64::from(std::process::id()) << 32) | u64::from(nanos)
}

/// Returns the value for the present tier.
///
/// # Panics
///
/// The variable names no tier.
pub fn by_tier<T>(ci: T, long: T, full: T) -> T {
    match env::var(TIER).as_deref() {
        Err(_) | Ok("ci") => ci,
        Ok("long") => long,
        Ok("full") => full,
        Ok(other) => panic!("{TIER}=`{other}` is not ci, long or full"),
    }
}

/// Returns the rounds of a random unit test: a fifth of `long` in CI.
#[must_use]
pub fn rounds(long: u64) -> u64 {
    by_tier(long / 5, long, long)
}
