//! Free space, and how long a synced write takes.

use std::io::{self, Write};
use std::path::Path;
use std::time::Duration;

use conclave_shared::NodeStatus;
use rustix::fs::statvfs;

use super::Finding;
use super::directory::DirectoryInfo;
use crate::clock;

/// The sync test: number of appends, the record appended, and the overall time limit.
const ROUNDS: usize = 200;
const RECORD: [u8; 512] = [0x5a; 512];
const LONGEST: Duration = Duration::from_secs(5);
/// Sync time (p99) above which the check warns. Every write waits for a sync.
const SLOW: Duration = Duration::from_millis(10);
/// Sync time (median) above which the check fails. The cluster still works, but a client gets
/// fewer than ten writes per second.
const TOO_SLOW: Duration = Duration::from_millis(100);

const MIB: u64 = 1 << 20;
const LITTLE: u64 = 1 << 30;
const TOO_LITTLE: u64 = 128 * MIB;

pub(super) fn examine(dir_info: &DirectoryInfo) -> Vec<Finding> {
    match &dir_info.existing {
        Some(path) => vec![space(path), sync(path)],
        None => Vec::new(),
    }
}

/// Returns a warning if a running node reports slow syncs.
pub(super) fn of_node(status: &NodeStatus) -> Option<Finding> {
    let ms = status.slow_sync_ms?;
    Some(Finding::warn(
        format!("disk of `{}`", status.node),
        format!("a recent sync took {ms} ms; check for throttling or other load on the disk"),
    ))
}

fn space(path: &Path) -> Finding {
    const WHAT: &str = "free space";
    let shown = path.display();
    match statvfs(path) {
        Err(error) => Finding::fail(WHAT, format!("cannot be read for `{shown}`: {error}")),
        Ok(found) => {
            let free = found.f_bavail.saturating_mul(found.f_frsize);
            let text = format!("{} MiB at `{shown}`", free / MIB);
            match free {
                free if free < TOO_LITTLE => Finding::fail(
                    WHAT,
                    format!("{text}: too little for a node to accept writes; free some space"),
                ),
                free if free < LITTLE => Finding::warn(
                    WHAT,
                    format!("{text}: less than 1 GiB; log, snapshots and history may need more"),
                ),
                _ => Finding::ok(WHAT, text),
            }
        }
    }
}

fn sync(path: &Path) -> Finding {
    const WHAT: &str = "disk sync";
    let mut times = match measure(path) {
        Ok(times) => times,
        Err(error) => {
            let text = format!("cannot write to `{}`: {error}", path.display());
            return Finding::fail(WHAT, text);
        }
    };
    times.sort_unstable();
    let at = |percent: usize| times[(times.len() - 1) * percent / 100];
    let (p50, p99) = (at(50), at(99));
    let text = format!(
        "p50 {:.2} ms, p99 {:.2} ms over {} appends of {} bytes in `{}`",
        p50.as_secs_f64() * 1e3,
        p99.as_secs_f64() * 1e3,
        times.len(),
        RECORD.len(),
        path.display(),
    );
    if p50 > TOO_SLOW {
        Finding::fail(
            WHAT,
            format!("{text}: every write and election waits this long; use a faster disk"),
        )
    } else if p99 > SLOW {
        Finding::warn(
            WHAT,
            format!(
                "{text}: every write waits for a sync; use a local SSD, or check for other disk load"
            ),
        )
    } else {
        Finding::ok(WHAT, text)
    }
}

/// Measures how long each append and its sync take.
fn measure(path: &Path) -> io::Result<Vec<Duration>> {
    // The file has no name: a node starting meanwhile would refuse a directory with an unknown file.
    let mut file = tempfile::tempfile_in(path)?;
    let began = clock::now();
    let mut times = Vec::with_capacity(ROUNDS);
    while times.is_empty() || (times.len() < ROUNDS && clock::since(began) < LONGEST) {
        let before = clock::now();
        file.write_all(&RECORD)?;
        file.sync_data()?;
        times.push(clock::since(before));
    }
    Ok(times)
}
