//! Fuzz targets for untrusted bytes from disk, peers and clients.
//!
//! A target fails if it panics, or if accepted input does not survive a round trip. The programs
//! are in `tests/fuzz`, and `cargo xtask fuzz` runs them. Compiled only for tests and with the
//! `fuzzing` feature.

pub use crate::etcd::fuzzing::etcd;
pub use crate::http::fuzzing::http;
pub use crate::login::fuzzing::login;
pub use crate::network::fuzzing::peer_frame;
pub use crate::storage::fuzzing::{log_entry, snapshot};

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::{Path, PathBuf};

    use super::*;
    use crate::util::testing::Xorshift;
    use crate::{network, storage};

    type Target = fn(&[u8]);

    const TARGETS: [(&str, Target); 6] = [
        ("log_entry", log_entry),
        ("snapshot", snapshot),
        ("peer_frame", peer_frame),
        ("http", http),
        ("etcd", etcd),
        ("login", login),
    ];
    /// Generated inputs per target, in addition to the seed corpus.
    const INPUTS: usize = 2_000;
    /// Maximum length of a fully random input, in bytes.
    const RANDOM_BYTES: usize = 200;
    /// Maximum size of the whole seed corpus, in bytes.
    const SEED_BYTES: usize = 50_000;

    fn folder(target: &str) -> PathBuf {
        let seeds = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/fuzz/seeds");
        seeds.join(target)
    }

    fn seeds(target: &str) -> Vec<Vec<u8>> {
        let entries = fs::read_dir(folder(target)).unwrap();
        let mut paths: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
        paths.sort();
        paths.iter().map(|path| fs::read(path).unwrap()).collect()
    }

    /// Prints the input if the fuzz target panics.
    struct PanicInput<'a>(&'a str, &'a [u8]);

    impl Drop for PanicInput<'_> {
        fn drop(&mut self) {
            if std::thread::panicking() {
                let Self(target, input) = self;
                println!("{target} of {} bytes: {input:02x?}", input.len());
            }
        }
    }

    fn run(name: &str, target: Target, input: &[u8]) {
        let _shown = PanicInput(name, input);
        target(input);
    }

    impl Xorshift {
        /// Applies one random mutation to an input.
        fn mutate(&mut self, input: &mut Vec<u8>, other: &[u8]) {
            if input.is_empty() {
                input.extend_from_slice(other);
                return;
            }
            let at = self.below(input.len());
            let to = at + self.below(input.len() - at + 1);
            match self.below(7) {
                0 => input[at] ^= 1 << self.below(8),
                1 => input[at] = [0, 1, 0x7f, 0x80, 0xff][self.below(5)],
                2 => input.truncate(at),
                3 => drop(input.drain(at..to)),
                4 => drop(input.splice(at..at, self.bytes(16))),
                5 => input.extend_from_within(at..to),
                _ => {
                    let from = self.below(other.len() + 1);
                    input.truncate(at);
                    input.extend_from_slice(&other[from..]);
                }
            }
        }
    }

    /// To replay a failure, set `CONCLAVE_TEST_SEED` to the random seed that was printed.
    #[test]
    fn no_target_panics_on_its_seeds_and_on_what_is_made_of_them() {
        let mut random = Xorshift::from_environment();
        for (name, target) in TARGETS {
            let seeds = seeds(name);
            for seed in &seeds {
                run(name, target, seed);
            }
            for _ in 0..INPUTS {
                let mut input = match random.below(4) {
                    0 => random.bytes(RANDOM_BYTES),
                    _ => seeds[random.below(seeds.len())].clone(),
                };
                for _ in 0..1 + random.below(4) {
                    let other = &seeds[random.below(seeds.len())];
                    random.mutate(&mut input, other);
                }
                run(name, target, &input);
            }
        }
    }

    /// After a format change, `CONCLAVE_WRITE_SEEDS=1` regenerates the corpus. Those of `http`,
    /// `etcd` and `login` have no format of ours.
    #[test]
    fn the_seeds_are_what_this_version_writes() {
        #[expect(clippy::disallowed_methods, reason = "a switch for developers")]
        let writes = std::env::var("CONCLAVE_WRITE_SEEDS").is_ok();
        let made = [
            ("log_entry", storage::fuzzing::tests::log_seeds()),
            ("snapshot", storage::fuzzing::tests::snapshot_seeds()),
            ("peer_frame", network::fuzzing::tests::seeds()),
        ];
        for (target, seeds) in made {
            let folder = folder(target);
            if writes {
                drop(fs::remove_dir_all(&folder));
                fs::create_dir_all(&folder).unwrap();
            }
            for (name, bytes) in &seeds {
                let path = folder.join(name);
                if writes {
                    fs::write(&path, bytes).unwrap();
                }
                let is_same = fs::read(&path).is_ok_and(|found| found == *bytes);
                assert!(is_same, "{} is out of date", path.display());
            }
            let found = fs::read_dir(&folder).unwrap().count();
            assert_eq!(found, seeds.len(), "files in {}", folder.display());
        }
        let all = TARGETS.iter().flat_map(|(name, _)| seeds(name));
        let bytes: usize = all.map(|seed| seed.len()).sum();
        assert!(bytes <= SEED_BYTES, "{bytes} bytes of seeds");
    }
}
