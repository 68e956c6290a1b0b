//! Passes a received snapshot to openraft, between two waits that close races in openraft.

use openraft::errors::RaftError;
use openraft::raft::{AppendEntriesRequest, SnapshotResponse};

use super::{Raft, Snapshot};
use crate::raft::{TypeConfig, Vote};

/// Installs a snapshot, and returns once the entries that it covers are durable.
///
/// # Errors
///
/// openraft has stopped.
pub async fn take_snapshot(
    raft: &Raft,
    vote: Vote,
    snapshot: Snapshot,
) -> Result<SnapshotResponse<TypeConfig>, RaftError<TypeConfig>> {
    // While the installation is queued behind a sync, openraft may try to apply entries that the
    // snapshot has already replaced.
    wait_for_disk(raft, vote).await?;
    let response = raft.install_full_snapshot(vote, snapshot).await?;
    // openraft confirms a snapshot of committed entries at once, although those entries, or an
    // earlier copy of the snapshot, may not be durable yet.
    wait_for_disk(raft, vote).await?;
    Ok(response)
}

/// openraft answers an empty append once everything that it has accepted is durable.
async fn wait_for_disk(raft: &Raft, vote: Vote) -> Result<(), RaftError<TypeConfig>> {
    let nothing = AppendEntriesRequest {
        vote,
        prev_log_id: None,
        entries: Vec::new(),
        leader_commit: None,
    };
    raft.append_entries(nothing).await.map(drop)
}
