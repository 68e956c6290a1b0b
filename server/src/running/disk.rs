//! Monitors the free space and the speed of the disk, and logs their changes.

use std::time::Duration;

use anyhow::Context;
use conclave_base::runtime;
use conclave_base::util::disk_room::DiskRoom;
use conclave_core::storage::{DiskSpace, Snapshots, SyncMonitor};
use conclave_shared::api::cluster::DiskState;

use crate::config::Config;

/// Polling intervals: normal, and when free space is near the reserve.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const FAST_POLL_INTERVAL: Duration = Duration::from_millis(10);
const MIB: u64 = 1 << 20;

/// Returns the free-space tracker for the data directory's disk.
///
/// # Errors
///
/// The free space cannot be read.
pub(crate) fn of(config: &Config) -> anyhow::Result<DiskSpace> {
    let Some(directory) = &config.data_dir else {
        return Ok(DiskSpace::default());
    };
    DiskSpace::of(directory, config.disk_reserve)
        .with_context(|| format!("cannot read the free space of `{}`", directory.display()))
}

/// Returns the disk as the history sees it. The reserve and two snapshots come first. Blocks.
pub(super) fn room_for_history(disk: &DiskSpace, snapshots: &Snapshots) -> DiskRoom {
    // An earlier sample may lack the space that the history has just freed.
    disk.look();
    // The node reports an unreadable snapshot when it needs that file.
    let snapshot = snapshots.current().ok().flatten();
    // The next snapshot may be far larger, as after an import that this node has missed.
    let snapshot_bytes = snapshot
        .map_or(0, |(_, file)| file.bytes)
        .max(disk.refused_bytes());
    disk.status()
        .map_or_else(DiskRoom::default, |status| DiskRoom {
            total: disk.total_bytes(),
            free: status.free_bytes,
            needed: status
                .reserve_bytes
                .saturating_add(snapshot_bytes.saturating_mul(2)),
        })
}

/// Polls the free space until dropped.
pub(super) async fn watch(config: Config, disk: DiskSpace, syncs: SyncMonitor) {
    let (mut logged, mut was_slow) = (DiskState::Ok, false);
    loop {
        let sync = syncs.slowest_or_running();
        if std::mem::replace(&mut was_slow, !sync.is_zero()) != was_slow {
            log_speed(&config, sync);
        }
        let state = disk.look();
        if state != logged {
            log_state(&disk, state);
            logged = state;
        }
        runtime::sleep_aligned(if disk.is_near() {
            FAST_POLL_INTERVAL
        } else {
            POLL_INTERVAL
        })
        .await;
    }
}

fn log_speed(config: &Config, sync: Duration) {
    let Some(directory) = &config.data_dir else {
        return;
    };
    let (name, directory) = (&config.name, directory.display());
    match sync.is_zero() {
        true => tracing::info!("the disk of `{name}` is fast again"),
        false => tracing::warn!(
            "the disk of `{name}` is slow: a sync in `{directory}` took at least {sync:.0?}. Writes \
             and elections wait for syncs; check for throttling or other load on the disk"
        ),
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
