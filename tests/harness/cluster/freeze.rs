//! `SIGSTOP` takes effect only once a thread is scheduled and takes it. The others run on meanwhile.

use std::fs;
use std::time::{Duration, Instant};

const STOPPED_WITHIN: Duration = Duration::from_secs(1);

pub(super) fn wait_until_stopped(process: u32) {
    let (threads, began) = (format!("/proc/{process}/task"), Instant::now());
    let is_stopped = |thread: fs::DirEntry| {
        fs::read_to_string(thread.path().join("stat")).is_ok_and(|stat| stat.contains(") T "))
    };
    while began.elapsed() < STOPPED_WITHIN
        && fs::read_dir(&threads).is_ok_and(|all| !all.flatten().any(is_stopped))
    {
        std::thread::yield_now();
    }
}
