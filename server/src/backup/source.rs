//! The data of a scheduled backup. A node that is cut off, behind or diverged provides none, so its
//! earlier backups stay and their age keeps growing.

use std::io;
use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use conclave_api::backup_file::BackupContents;
use conclave_api::multi::{Multi, MultiState};
use conclave_base::runtime;
use conclave_core::node::read::backup::Backup;
use conclave_core::node::{Node, ReadOptions};
use conclave_shared::ReadLevel;
use conclave_shared::majority;
use futures::TryStreamExt as _;
use tokio::sync::mpsc;

use super::worker::BackupWorker;

/// Longest wait for the multi-master changes that other members have reported.
const CATCH_UP_WAIT: Duration = Duration::from_secs(10);
/// Longest wait for a destination that makes no progress. Until then, the backup keeps old values in
/// memory.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
const STALL_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Waits until the node has every acknowledged write.
pub(super) async fn check_current(node: &Node) -> Result<(), String> {
    let view = node.view(&ReadOptions::level(ReadLevel::Consistent)).await;
    view.map(drop)
        .map_err(|error| format!("the node cannot confirm that its data is up to date: {error}"))
}

/// Returns the multi-master keys, with every change that the reachable members have reported.
pub(crate) async fn current_multi(node: &Node, multi: &Multi) -> Result<MultiState, String> {
    let voters = node.status().members.iter().filter(|it| it.voter).count();
    let others = majority::size(voters) - 1;
    runtime::timeout(CATCH_UP_WAIT, multi.caught_up(others))
        .await
        .map_err(|_elapsed| "the node's multi-master keys are not up to date; check its connections to the other members")?
        .map_err(|error| format!("cannot read the multi-master keys: {error}"))
}

/// Sends a whole backup in the stream format of `conclave backup`. Stops without an error if the
/// receiver is dropped, because the receiver knows the cause.
pub(super) async fn send(
    multi: MultiState,
    snapshot: Backup,
    to: mpsc::Sender<Bytes>,
    worker: &BackupWorker,
) -> io::Result<()> {
    let multi = multi.into();
    let mut chunks = BackupContents { multi, snapshot }.chunks();
    while !to.is_closed()
        && let Some(chunk) = chunks.try_next().await?
    {
        send_chunk(&to, chunk, worker).await?;
    }
    Ok(())
}

/// On a slow line, a bucket takes no chunk for as long as it sends a part. That is no stall.
async fn send_chunk(
    to: &mpsc::Sender<Bytes>,
    chunk: Bytes,
    worker: &BackupWorker,
) -> io::Result<()> {
    let mut sent = pin!(to.send(chunk));
    while runtime::timeout(STALL_CHECK_INTERVAL, sent.as_mut())
        .await
        .is_err()
    {
        if worker.stalled_for() >= Some(STALL_TIMEOUT) {
            let text = format!("the destination took no data for {STALL_TIMEOUT:?}");
            return Err(io::Error::other(text));
        }
    }
    Ok(())
}
