//! Opens a node's history, and runs the tasks that record and sync it.

use std::sync::Arc;

use anyhow::Context as _;
use conclave_base::runtime::{self, Task};
use conclave_core::history::{History, Limits};
use conclave_core::storage::{DiskSpace, Identity, StateMachine, Storage};
use conclave_shared::api::cluster::DiskState;
use conclave_state::StateView;

use super::disk;
use crate::config::{Config, HistoryOptions};

/// The history and the tasks that record and sync it.
#[derive(Debug)]
pub(super) struct HistoryTask {
    pub(super) history: History,
    tasks: [Task; 2],
}

impl HistoryTask {
    /// Opens `DIR/history`, or an in-memory history, and subscribes it to changes.
    pub(super) async fn open(
        config: &Config,
        identity: &Identity,
        machine: &StateMachine,
        (storage, disk): (&Storage, DiskSpace),
    ) -> anyhow::Result<Self> {
        let HistoryOptions {
            revisions,
            uses_spare_disk,
            bytes,
            age,
        } = config.history;
        let limits = Limits {
            revisions: if uses_spare_disk { u64::MAX } else { revisions },
            bytes,
            age,
        };
        let owner = identity.cluster.to_string();
        let history = match &config.data_dir {
            None => History::in_memory(limits),
            Some(directory) => {
                let path = directory.join("history");
                let log_end = storage
                    .last_index()
                    .context("cannot recover the data directory")?;
                runtime::blocking(move || History::open(&path, &owner, limits, log_end)).await?
            }
        };
        if config.data_dir.is_some() {
            let (disk, snapshots) = (disk.clone(), storage.snapshots.clone());
            let revisions = if uses_spare_disk { revisions } else { u64::MAX };
            history.limit_by_disk(revisions, move || disk::room_for_history(&disk, &snapshots));
        }
        let space = disk.clone();
        history.yield_to_writes(move |spare, incoming| space.needed_of(spare, incoming));
        let (log, has_room) = (storage.log.clone(), move || disk.state() != DiskState::Full);
        let syncing = history
            .clone()
            .keep_synced(has_room.clone(), move |revision| {
                let log = log.clone();
                async move { log.sync_commit(revision).await }
            });
        compare_with_state(&history, machine);
        let recording = history.start(machine.published().events().clone(), has_room);
        Ok(Self {
            tasks: [recording, runtime::spawn(syncing)],
            history,
        })
    }

    /// Flushes and closes the history. Raft must have stopped.
    pub(super) async fn stop(self) {
        drop(self.tasks);
        self.history.close().await;
    }
}

/// Tells the history which changes are the last of their keys.
fn compare_with_state(history: &History, machine: &StateMachine) {
    // The state's events hold the history.
    let state = Arc::downgrade(&machine.published());
    history.compare_with_state(move |key| {
        let of = |view: &StateView| {
            let written = view.state.get(key).map(|it| it.mod_revision);
            (view.state.revision(), written)
        };
        state.upgrade().map_or((0, None), |it| it.read(of))
    });
}
