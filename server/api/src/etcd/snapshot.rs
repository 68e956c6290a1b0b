//! The call `Snapshot`: streams a Conclave backup in the form that etcd's clients save.

use conclave_core::node::ServiceError;
use conclave_core::node::watch::CallNeeds;
use conclave_shared::ReadLevel;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use tonic::{Code, Status};

use super::call::{EtcdCall, ReplyStream, header};
use super::cluster::CLUSTER_VERSION;
use super::error;
use super::messages::cluster::SnapshotResponse;
use crate::backup_file::BackupContents;
use crate::gateway::GatewayError;

/// The size of one message's data, as in etcd.
const BLOB_BYTES: usize = 32 << 10;

/// The backup has every write that was acknowledged before the call.
pub(super) async fn snapshot(call: &EtcdCall) -> Result<ReplyStream, Status> {
    let stamp = call.stamp()?;
    let answer = call.edge.backup(ReadLevel::Consistent).await;
    let answer = answer.map_err(refusal)?;
    let revision = answer.meta.revision;
    let contents = BackupContents {
        multi: call.edge.multi_backup().await.map_err(refusal)?,
        snapshot: answer.value,
    };
    let backup = contents.padded().await.map_err(error::internal)?;

    let blobs = backup.chunks.map_ok(|chunk| {
        let blobs = chunk.chunks(BLOB_BYTES).map(|it| chunk.slice_ref(it));
        stream::iter(Vec::from_iter(blobs)).map(std::io::Result::Ok)
    });
    let encoder = call.clone();
    let mut remaining_bytes = backup.block_bytes;
    let replies = blobs.try_flatten().map(move |blob| {
        let blob = blob.map_err(|cause| error::own(Code::Aborted, cause))?;
        // As in etcd, the count leaves out the checksum, which is the last message.
        remaining_bytes = remaining_bytes.saturating_sub(blob.len() as u64);
        encoder.reply(&SnapshotResponse {
            header: header(stamp, revision),
            remaining_bytes,
            blob,
            version: CLUSTER_VERSION.to_owned(),
        })
    });
    call.guarded(CallNeeds::Membership, replies)
}

/// Avoids code 14. etcdctl would repeat the call without a time limit, so a backup job would hang
/// instead of failing.
fn refusal(error: GatewayError) -> Status {
    let text = match error {
        GatewayError::Service(ServiceError::Overloaded | ServiceError::Internal(_))
        | GatewayError::NoToken
        | GatewayError::Expired { .. }
        | GatewayError::Revoked(_)
        | GatewayError::Replaced(_)
        | GatewayError::Suspended(_)
        | GatewayError::Superseded(_)
        | GatewayError::Forbidden(_) => return error.into(),
        GatewayError::UnknownRecord(_) | GatewayError::Narrowed(_) => {
            format!("cannot back up: {error}")
        }
        GatewayError::Service(cause) => format!(
            "cannot back up: {cause}; `conclave backup --level stale` saves what the node has"
        ),
        GatewayError::Multi(cause) => format!("cannot back up the multi-master keys: {cause}"),
    };
    error::own(Code::FailedPrecondition, text)
}
