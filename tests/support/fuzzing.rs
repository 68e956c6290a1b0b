//! Runs the fuzz targets as unit tests, on the corpus in `tests/fuzz/seeds` and on damaged copies of it.
//!
//! A target fails if it panics, or if accepted input does not survive a round trip.

use std::fs;
use std::path::{Path, PathBuf};

use crate::Random;

/// Generated inputs per target, in addition to the seed corpus.
const INPUTS: usize = 2_000;
/// Maximum length of a fully random input, in bytes.
const RANDOM_BYTES: usize = 200;

fn folder(target: &str) -> PathBuf {
    let seeds = Path::new(env!("CARGO_MANIFEST_DIR")).join("../fuzz/seeds");
    seeds.join(target)
}

fn corpus(target: &str) -> Vec<Vec<u8>> {
    let entries = fs::read_dir(folder(target)).expect("a folder of seeds");
    let mut paths = Vec::from_iter(entries.map(|it| it.expect("a readable folder").path()));
    paths.sort();
    Vec::from_iter(
        paths
            .iter()
            .map(|it| fs::read(it).expect("a readable seed")),
    )
}

/// Prints the input if the fuzz target panics.
struct PanicInput<'a>(&'a [u8]);

impl Drop for PanicInput<'_> {
    #[expect(clippy::print_stdout, reason = "the input reproduces a failure")]
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("an input of {} bytes: {:02x?}", self.0.len(), self.0);
        }
    }
}

/// Applies one random mutation to an input.
fn mutate(random: &mut Random, input: &mut Vec<u8>, other: &[u8]) {
    if input.is_empty() {
        input.extend_from_slice(other);
        return;
    }
    let at = random.below(input.len());
    let to = at + random.below(input.len() - at + 1);
    match random.below(7) {
        0 => input[at] ^= 1 << random.below(8),
        1 => input[at] = [0, 1, 0x7f, 0x80, 0xff][random.below(5)],
        2 => input.truncate(at),
        3 => drop(input.drain(at..to)),
        4 => drop(input.splice(at..at, random.bytes(16))),
        5 => input.extend_from_within(at..to),
        _ => {
            let from = random.below(other.len() + 1);
            input.truncate(at);
            input.extend_from_slice(&other[from..]);
        }
    }
}

/// Gives a target its corpus, and then random and damaged inputs.
///
/// # Panics
///
/// If the target does.
pub fn assert_survives(name: &str, target: fn(&[u8])) {
    let run = |input: &[u8]| {
        let _shown = PanicInput(input);
        target(input);
    };
    let (mut random, seeds) = (Random::from_environment(), corpus(name));
    for seed in &seeds {
        run(seed);
    }
    for _ in 0..INPUTS {
        let mut input = match random.below(4) {
            0 => random.bytes(RANDOM_BYTES),
            _ => seeds[random.below(seeds.len())].clone(),
        };
        for _ in 0..1 + random.below(4) {
            let other = &seeds[random.below(seeds.len())];
            mutate(&mut random, &mut input, other);
        }
        run(&input);
    }
}

/// Compares a target's corpus with the named files that this version writes. After a change of a format,
/// `CONCLAVE_WRITE_SEEDS=1` replaces the corpus.
///
/// # Panics
///
/// If they differ.
pub fn assert_corpus_is(target: &str, seeds: &[(&str, Vec<u8>)]) {
    let folder = folder(target);
    if std::env::var("CONCLAVE_WRITE_SEEDS").is_ok() {
        drop(fs::remove_dir_all(&folder));
        fs::create_dir_all(&folder).expect("a new folder");
        for (name, bytes) in seeds {
            fs::write(folder.join(name), bytes).expect("a writable folder");
        }
    }
    for (name, bytes) in seeds {
        let path = folder.join(name);
        let is_same = fs::read(&path).is_ok_and(|found| found == *bytes);
        assert!(is_same, "{} is out of date", path.display());
    }
    let found = corpus(target).len();
    assert_eq!(found, seeds.len(), "files in {}", folder.display());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_whole_corpus_stays_small() {
        let targets = fs::read_dir(folder("")).unwrap();
        let all = targets.flat_map(|it| corpus(it.unwrap().file_name().to_str().unwrap()));
        let bytes: usize = all.map(|seed| seed.len()).sum();
        assert!(bytes <= 50_000, "{bytes} bytes of seeds");
    }
}
