//! Monitors free disk space and logs changes of the disk state.

use std::time::Duration;

use anyhow::Context;
use conclave_shared::api::cluster::DiskState;

use crate::config::Config;
use crate::runtime;
use crate::storage::{DiskSpace, LogStore};

/// Polling intervals: normal, and when free space is near the reserve.
const POLL: Duration = Duration::from_millis(100);
const POLL_NEAR: Duration = Duration::from_millis(10);
const MIB: u64 = 1 << 20;

/// Returns the free-space tracker for the data directory's disk.
///
/// # Errors
///
/// The free space cannot be read.
pub(super) fn of(config: &Config) -> anyhow::Result<DiskSpace> {
    let Some(directory) = &config.data_dir else {
        return Ok(DiskSpace::default());
    };
    DiskSpace::of(directory, config.disk_reserve)
        .with_context(|| format!("cannot read the free space of `{}`", directory.display()))
}

/// Polls the free space until dropped. When space is short, preallocates space for the Raft log
/// before other writers use it up.
pub(super) async fn watch(disk: DiskSpace, log: LogStore) {
    let mut logged = DiskState::Ok;
    loop {
        let state = disk.look();
        if state != logged {
            log_state(&disk, state);
            logged = state;
        }
        let pause = match disk.is_near() {
            true => {
                secure(&log).await;
                POLL_NEAR
            }
            false => POLL,
        };
        runtime::sleep(pause).await;
    }
}

async fn secure(log: &LogStore) {
    let log = log.clone();
    let secured = runtime::blocking(move || log.secure()).await;
    if let Err(error) = secured.and_then(|secured| secured) {
        tracing::debug!(%error, "cannot preallocate space for the log: {error}");
    }
}

fn log_state(disk: &DiskSpace, state: DiskState) {
    let Some(status) = disk.status() else {
        return;
    };
    let (free, reserve) = (status.free_bytes / MIB, status.reserve_bytes / MIB);
    match state {
        DiskState::Ok => tracing::info!("the disk has room again: {free} MiB are free"),
        DiskState::Low => tracing::warn!(
            "the disk is nearly full: {free} MiB free, the reserve is {reserve} MiB. As leader, \
             this node refuses writes until space is freed; reads still work"
        ),
        DiskState::Full => tracing::error!(
            "the disk is full: {free} MiB free, the reserve is {reserve} MiB. This node also \
             refuses log entries from the leader until space is freed"
        ),
    }
}
