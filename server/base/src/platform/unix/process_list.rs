//! Finds this process's descendants with `ps`, where there is no `/proc` and no adoption of orphans.
//!
//! A descendant is remembered by its id and start time, so it is still found after its parent has
//! ended. A daemon that detaches between two listings is missed.

use std::collections::HashSet;
use std::io::Read as _;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};
use std::time::Duration;

use parking_lot::Mutex;
use rustix::process::{Pid, getpid};

use super::processes::ProcessEntry;

const LIST_INTERVAL: Duration = Duration::from_millis(500);

/// The descendants of the last listing, each with its start time.
static KNOWN: Mutex<Vec<(Pid, String)>> = Mutex::new(Vec::new());

pub(super) fn follow_descendants() {
    std::thread::spawn(|| {
        loop {
            std::thread::sleep(LIST_INTERVAL);
            descendants();
        }
    });
}

/// Orphans are reported as children of this process. Returns nothing if `ps` fails.
pub(super) fn descendants() -> Vec<ProcessEntry> {
    let (mut known, own) = (KNOWN.lock(), getpid());
    let Some(mut others) = run_ps().filter(|all| all.iter().any(|(it, _)| it.id == own)) else {
        return Vec::new();
    };
    let (mut found, mut ids) = (Vec::new(), HashSet::from([own]));
    loop {
        let before = found.len();
        found.extend(others.extract_if(.., |(it, start)| {
            ids.contains(&it.parent) || known.iter().any(|(id, at)| *id == it.id && at == start)
        }));
        if found.len() == before {
            break;
        }
        ids.extend(found[before..].iter().map(|(it, _)| it.id));
    }
    known.clear();
    let adopt = |(mut entry, start): (ProcessEntry, String)| {
        known.push((entry.id, start));
        // This process cannot collect an orphan, and so must not wait for its zombie.
        if !ids.contains(&entry.parent) && !entry.is_zombie {
            entry.parent = own;
        }
        entry
    };
    found.into_iter().map(adopt).collect()
}

fn run_ps() -> Option<Vec<(ProcessEntry, String)>> {
    let mut ps = Command::new("/bin/ps");
    // Without variables, the start time has five words. Its own group keeps Ctrl-C from `ps`.
    ps.args(["-A", "-ww"]).env_clear().process_group(0);
    for column in ["pid=", "ppid=", "pgid=", "state=", "lstart=", "args="] {
        ps.args(["-o", column]);
    }
    let mut ps = ps
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .ok()?;
    let mut output = Vec::new();
    let read = ps.stdout.take()?.read_to_end(&mut output);
    // The main thread collects all children, and may have been first.
    drop(ps.wait());
    read.ok()?;
    let text = String::from_utf8_lossy(&output);
    Some(
        text.lines()
            .filter_map(parse)
            .filter(|(it, _)| it.id != Pid::from_child(&ps))
            .collect(),
    )
}

fn parse(line: &str) -> Option<(ProcessEntry, String)> {
    let words: Vec<_> = line.split_whitespace().take(10).collect();
    let id = |at: usize| Pid::from_raw(words.get(at)?.parse().ok().filter(|id| *id > 0)?);
    let entry = ProcessEntry {
        id: id(0)?,
        parent: id(1)?,
        group: id(2),
        is_zombie: words.get(3)?.starts_with('Z'),
        name: words.get(9)?.rsplit('/').next()?.to_owned(),
    };
    Some((entry, words[4..9].concat()))
}
