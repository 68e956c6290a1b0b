//! Reads the tests' environment variables. The READMEs of `tests` and `tests/faults` describe them.

use std::env;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

pub use conclave_test_support::{SEED, seed, seeds};

pub(crate) const BINARY: &str = "CONCLAVE_BIN";
pub(crate) const SECRET: &str = "CONCLAVE_TEST_SECRET";
pub const PORTABLE: &str = "CONCLAVE_TEST_PORTABLE";
const ROUND_TRIP: &str = "CONCLAVE_TEST_RTT";
const EARLIER_BINARY: &str = "CONCLAVE_EARLIER_BIN";
const WEB_PYTHON: &str = "CONCLAVE_TEST_WEB_PYTHON";
pub(crate) const MINIO: &str = "CONCLAVE_TEST_MINIO";
pub(crate) const SEAWEEDFS: &str = "CONCLAVE_TEST_SEAWEEDFS";
const OTHER_CLIENTS: &str = "CONCLAVE_TEST_CLIENTS";

/// Returns `full` in the tier of that name, else `usual`.
#[must_use]
pub fn rounds(usual: usize, full: usize) -> usize {
    if is_full() { full } else { usual }
}

/// Returns whether campaigns run at full length.
#[must_use]
pub fn is_full() -> bool {
    conclave_test_support::by_tier(false, false, true)
}

/// Returns `ci` in the tier of that name, else `long`.
pub fn by_tier<T>(ci: T, long: T) -> T {
    if conclave_test_support::by_tier(true, false, false) {
        ci
    } else {
        long
    }
}

/// Returns the round trip in `CONCLAVE_TEST_RTT`, or zero.
pub(crate) fn round_trip() -> Duration {
    Duration::from_millis(set(ROUND_TRIP).unwrap_or(0))
}

/// Finds a program on PATH.
pub(crate) fn on_path(program: &str) -> Option<PathBuf> {
    let path = env::var_os("PATH")?;
    let mut files = env::split_paths(&path).map(|folder| folder.join(program));
    files.find(|file| file.is_file())
}

/// Returns the binary in `CONCLAVE_BIN`, if set.
pub(crate) fn binary() -> Option<PathBuf> {
    env::var_os(BINARY).map(PathBuf::from)
}

/// Returns the file in `CONCLAVE_TEST_SECRET`, if set.
pub(crate) fn secret() -> Option<PathBuf> {
    env::var_os(SECRET).map(PathBuf::from)
}

/// Returns the older server binary in `CONCLAVE_EARLIER_BIN`, if set.
///
/// # Panics
///
/// The variable is set but is not the path of a file.
#[must_use]
pub fn earlier_binary() -> Option<PathBuf> {
    let named = PathBuf::from(env::var_os(EARLIER_BINARY)?);
    let file = named.canonicalize().ok().filter(|file| file.is_file());
    Some(file.unwrap_or_else(|| panic!("{EARLIER_BINARY}=`{}` is not a file", named.display())))
}

/// Returns the checkout in `CONCLAVE_TEST_CLIENTS`, if set.
#[must_use]
pub fn other_clients() -> Option<PathBuf> {
    env::var_os(OTHER_CLIENTS).map(PathBuf::from)
}

/// Returns the interpreter in `CONCLAVE_TEST_WEB_PYTHON`, if set.
#[must_use]
pub fn web_python() -> Option<PathBuf> {
    env::var_os(WEB_PYTHON).map(PathBuf::from)
}

/// Returns the program in a variable such as [`MINIO`], if set.
pub(crate) fn program(variable: &str) -> Option<PathBuf> {
    env::var_os(variable).map(PathBuf::from)
}

fn set<T: FromStr>(variable: &str) -> Option<T> {
    let text = env::var(variable).ok()?;
    let number = text.parse().ok();
    Some(number.unwrap_or_else(|| panic!("{variable}=`{text}` is not a number")))
}
