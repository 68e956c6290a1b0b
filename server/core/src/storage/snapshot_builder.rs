//! Writes a snapshot, after the log and the history that it depends on are durable.

use std::io;
use std::sync::Arc;

use conclave_base::runtime;
use conclave_state::{Requests, State};
use openraft::RaftSnapshotBuilder;

use super::start_cost::StartPoint;
use super::{IncomingSnapshot, PublishedState, Snapshot, SnapshotFile, Snapshots, Wal};
use crate::events::Tail;
use crate::raft::timeouts::HISTORY_WAIT;
use crate::raft::{SnapshotMeta, TypeConfig};

/// Syncs the log before a snapshot becomes durable. Otherwise a crash could undo a truncation, and
/// leave the snapshot followed by entries of an older term.
pub(super) async fn sync_before_snapshot(wal: Option<Wal>) -> io::Result<()> {
    match wal {
        Some(wal) => wal.sync().await,
        None => Ok(()),
    }
}

/// Writes a point-in-time copy of the state to disk, while further entries are applied.
#[derive(Debug)]
pub struct SnapshotBuilder {
    /// The preallocated file.
    pub(super) incoming: Option<IncomingSnapshot>,
    pub(super) wal: Option<Wal>,
    pub(super) meta: SnapshotMeta,
    pub(super) frozen: (State, Requests),
    pub(super) point: StartPoint,
    pub(super) tail: Tail,
    pub(super) published: Arc<PublishedState>,
    pub(super) snapshots: Snapshots,
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        // The snapshot lacks the changes before its tail. A stuck history must not let the log grow.
        let archived = self.published.events.archived(self.tail.floor);
        let (Ok(()) | Err(runtime::Elapsed)) = runtime::timeout(HISTORY_WAIT, archived).await;
        sync_before_snapshot(self.wal.take()).await?;
        let meta = self.meta.clone();
        let (state, requests) = std::mem::take(&mut self.frozen);
        let tail = std::mem::take(&mut self.tail);
        let incoming = self.incoming.take();
        let (snapshots, events) = (self.snapshots.clone(), self.published.events.clone());
        let build = move || {
            // After the snapshot the log may be purged, and history could no longer be rebuilt from
            // it.
            events.sync_archive();
            let incoming = incoming.map_or_else(|| snapshots.begin(), Ok)?;
            let snapshot = snapshots.build(incoming, &meta, &state, &requests, &tail)?;
            Ok::<_, io::Error>(Snapshot { meta, snapshot })
        };
        let snapshot = runtime::blocking(build).await??;
        self.published
            .note_snapshot(snapshot.snapshot.bytes, self.point);
        Ok(snapshot)
    }
}
