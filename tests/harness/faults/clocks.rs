//! Fakes the clocks of nodes with libfaketime: either all clocks or only the wall clock.
//!
//! [`hold_back`] simulates a suspended virtual machine, which `SIGSTOP` alone cannot do.
//! [`WallClock`] simulates an operator or time server setting the time, and leaves the monotonic
//! clock alone. The library intercepts every clock read and takes the offset from a file.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde_json::Value;

use crate::cluster::TestNode;
use crate::wait::wait_for;

/// The offset file for all clocks, relative to each node's working directory.
const FILE: &str = "clock";
/// Directories searched for the library, along with their per-architecture subdirectories.
const FOLDERS: [&str; 3] = ["/usr/lib", "/usr/lib64", "/usr/local/lib"];
/// Time allowed for a node to report its adjusted time.
const SHOWN_WITHIN: Duration = Duration::from_secs(10);
/// Tolerance between a node's reported time and the expected time.
const NEAR_MS: u64 = 60_000;

/// Which of a node's clocks differ from those of the machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FakedClocks {
    All,
    Wall,
}

/// Returns the libfaketime variant for these clocks, if it is installed.
#[must_use]
pub fn library(faked: FakedClocks) -> Option<PathBuf> {
    let file = match faked {
        FakedClocks::All => "faketime/libfaketimeMT.so.1",
        FakedClocks::Wall => "faketime/libfaketime.so.1",
    };
    let folders = FOLDERS.map(PathBuf::from);
    let below = |folder: &PathBuf| {
        let inside = fs::read_dir(folder).into_iter().flatten().flatten();
        inside.map(|entry| entry.path()).collect::<Vec<_>>()
    };
    let machines: Vec<_> = folders.iter().flat_map(below).collect();
    let mut paths = folders.iter().chain(&machines).map(|one| one.join(file));
    paths.find(|path| path.is_file())
}

/// Returns the environment that enables [`hold_back`] for a node. The offset starts at zero.
pub(crate) fn environment(library: &Path) -> Vec<(String, String)> {
    let library = library.to_string_lossy();
    let owned = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
    common(&library, FILE).map(owned).into()
}

fn common<'a>(library: &'a str, file: &'a str) -> [(&'static str, &'a str); 3] {
    [
        ("LD_PRELOAD", library),
        ("FAKETIME_TIMESTAMP_FILE", file),
        // Reread the file on every clock read.
        ("FAKETIME_NO_CACHE", "1"),
    ]
}

/// Sets all clocks of a node to `by` behind the machine's clocks.
///
/// # Panics
///
/// The file cannot be written.
pub fn hold_back(node: &TestNode, by: Duration) {
    let text = format!("-{:.3}\n", by.as_secs_f64());
    write(&node.working_dir().join(FILE), &text);
}

/// The wall clock of one node.
#[derive(Debug)]
pub struct WallClock {
    /// The file from which libfaketime reads the clock offset.
    file: PathBuf,
}

impl WallClock {
    /// Gives a node an adjustable wall clock from its next start.
    ///
    /// # Panics
    ///
    /// The offset file cannot be written in `folder`.
    #[must_use]
    pub fn of(node: &mut TestNode, library: &Path, folder: &Path) -> Self {
        let file = folder.join(format!("clock-of-{}", node.name()));
        let clock = Self { file };
        clock.set(0);
        let library = library.to_string_lossy();
        let file = clock.file.to_string_lossy();
        let mut env = common(&library, &file).to_vec();
        env.extend([("FAKETIME_DONT_FAKE_MONOTONIC", "1"), ("NO_FAKE_STAT", "1")]);
        node.set_env(&env);
        clock
    }

    /// Offsets the clock by `seconds` from real time and waits until the node reports it.
    ///
    /// # Panics
    ///
    /// The wait times out.
    pub async fn jump(&self, node: &TestNode, seconds: i64) {
        self.set(seconds);
        let what = format!("{} at {seconds:+} s", node.name());
        wait_for(&what, SHOWN_WITHIN, async || {
            let status = node.try_status().await?;
            match shows(&status, seconds) {
                true => Ok(()),
                false => Err(status["now_ms"].to_string()),
            }
        })
        .await;
    }

    /// Offsets the clock by `seconds` from real time, whether or not the node is running.
    ///
    /// # Panics
    ///
    /// The file cannot be written.
    pub fn set(&self, seconds: i64) {
        write(&self.file, &format!("{seconds:+}\n"));
    }
}

/// Returns whether the time in a node's status is about `seconds` off real time.
pub(crate) fn shows(status: &Value, seconds: i64) -> bool {
    let wanted = now_ms().saturating_add_signed(seconds * 1_000);
    let shown = status["now_ms"].as_u64();
    shown.is_some_and(|shown| shown.abs_diff(wanted) < NEAR_MS)
}

/// Writes an offset file by renaming, so the library never reads a partial file.
fn write(file: &Path, text: &str) {
    let new = file.with_extension("new");
    let written = fs::write(&new, text).and_then(|()| fs::rename(&new, file));
    assert!(written.is_ok(), "{}: {written:?}", file.display());
}

fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    let ms = since.unwrap_or_default().as_millis();
    u64::try_from(ms).unwrap_or(u64::MAX)
}
