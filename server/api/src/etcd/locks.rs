//! The service `Lock`.

use tonic::Status;

use super::call::{EncodedReply, EtcdCall, header};
use super::messages::cluster::EmptyResponse;
use super::messages::keys::DeleteRangeRequest;
use super::messages::locks::{LockRequest, LockResponse, UnlockRequest};
use super::queue::{self, QueueRequest};
use super::{keys, steps};

pub(super) async fn lock(call: &EtcdCall, request: LockRequest) -> Result<EncodedReply, Status> {
    let (LockRequest { name, lease }, stamp) = (request, call.stamp()?);
    let request = QueueRequest {
        name,
        lease,
        value: None,
    };
    let (entry, revision) = queue::wait_for_turn(call, request).await?;
    call.reply(&LockResponse {
        header: header(call.stamp().unwrap_or(stamp), revision),
        key: entry.key,
    })
}

pub(super) async fn unlock(
    call: &EtcdCall,
    request: UnlockRequest,
) -> Result<EncodedReply, Status> {
    let delete = DeleteRangeRequest {
        key: request.key,
        ..DeleteRangeRequest::default()
    };
    let stamp = call.stamp()?;
    let outcome = keys::execute(call, vec![steps::delete(&delete)?]).await?;
    call.reply(&EmptyResponse {
        header: header(stamp, outcome.revision),
    })
}
