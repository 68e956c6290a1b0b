//! The service `Lease`. Its TTLs are whole seconds.

use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use conclave_core::node::watch::CallNeeds;
use conclave_core::node::{ReadOptions, ServiceError};
use conclave_shared::ReadLevel;
use conclave_state::StateView;
use conclave_state::{LeaseAccess, LeaseId, LeaseRefusal, Op, Outcome};
use futures::{StreamExt as _, TryStreamExt as _};
use tonic::{Code, Status};

use super::call::{EncodedReply, EtcdCall, ReplyStream, RequestStream, header};
use super::error;
use super::messages::cluster::{EmptyRequest, EmptyResponse};
use super::messages::leases::{
    LeaseGrantRequest, LeaseLeasesResponse, LeaseRequest, LeaseResponse, LeaseStatus,
};
use crate::gateway::{GatewayError, Need, ReadNeed};

/// A shorter TTL is raised, a longer one refused.
const TTL_SECONDS: RangeInclusive<i64> = 2..=9_000_000_000;
/// Renewals of one stream that may be in progress. A client renews all its leases on one stream.
const MAX_OPEN_RENEWALS: usize = 256;
/// Bytes of one entry in the list of leases, at most.
const LISTED_BYTES: usize = 32;

const fn lease_id(id: i64) -> LeaseId {
    LeaseId(id.cast_unsigned())
}

/// Returns a granted TTL. 0 would mean that the lease has ended.
fn seconds(ttl_ms: u64) -> i64 {
    (ttl_ms / 1_000).max(1).cast_signed()
}

pub(super) async fn grant(
    call: &EtcdCall,
    request: LeaseGrantRequest,
) -> Result<EncodedReply, Status> {
    if request.ttl > *TTL_SECONDS.end() {
        return Err(error::known(Code::OutOfRange, "too large lease TTL"));
    }
    let op = Op::GrantLease {
        id: (request.id != 0).then(|| lease_id(request.id)),
        ttl_ms: request.ttl.max(*TTL_SECONDS.start()).cast_unsigned() * 1_000,
        owner: None,
    };
    let stamp = call.stamp()?;
    let answer = call.write(op).await?;
    let Outcome::LeaseGranted { id, ttl_ms } = answer.value else {
        return Err(error::internal("unexpected outcome of a lease grant"));
    };
    call.reply(&LeaseResponse {
        header: header(stamp, answer.meta.revision),
        id: id.0.cast_signed(),
        ttl: seconds(ttl_ms),
        ..LeaseResponse::default()
    })
}

pub(super) async fn revoke(call: &EtcdCall, request: LeaseRequest) -> Result<EncodedReply, Status> {
    let (stamp, id) = (call.stamp()?, lease_id(request.id));
    let answer = call
        .write(Op::RevokeLease(LeaseAccess { id, user: None }))
        .await?;
    call.reply(&EmptyResponse {
        header: header(stamp, answer.meta.revision),
    })
}

/// Answers each renewal after its commit, in order. The stream ends with the client's.
pub(super) fn keep_alive(call: &EtcdCall, requests: RequestStream) -> Result<ReplyStream, Status> {
    call.edge.authorize(Need::AnyWrite)?;
    let own = call.clone();
    let renewals = requests.map_ok(move |bytes| renew(own.clone(), bytes));
    call.guarded(
        CallNeeds::Leader,
        renewals
            .map(|renewal| async { renewal?.await })
            .buffered(MAX_OPEN_RENEWALS),
    )
}

async fn renew(call: EtcdCall, bytes: Bytes) -> Result<EncodedReply, Status> {
    let LeaseRequest { id, .. } = call.encoding.decode(&bytes)?;
    let (ttl, revision) = match call.edge.renew_lease(lease_id(id)).await {
        Ok(answer) => (seconds(answer.value), answer.meta.revision),
        Err(GatewayError::Service(ServiceError::Lease(LeaseRefusal::Gone(_)))) => (0, 0),
        Err(error) => return Err(error.into()),
    };
    let stamp = call.stamp()?;
    // A lagging node's own revision can be below that of a write that it has answered.
    let header = header(stamp, stamp.revision.max(revision));
    call.reply(&LeaseResponse {
        header,
        id,
        ttl,
        ..LeaseResponse::default()
    })
}

async fn current_view(call: &EtcdCall) -> Result<Arc<StateView>, Status> {
    let options = ReadOptions::level(ReadLevel::Consistent);
    let node = call.edge.reader(ReadNeed::AnyData, &options).await?;
    Ok(node.view(&options).await.map_err(error::of_service)?.value)
}

pub(super) async fn time_to_live(
    call: &EtcdCall,
    request: LeaseRequest,
) -> Result<EncodedReply, Status> {
    let (view, id) = (current_view(call).await?, lease_id(request.id));
    let mut response = LeaseResponse {
        header: header(call.stamp()?, view.state.revision()),
        id: request.id,
        ttl: -1,
        ..LeaseResponse::default()
    };
    if let Some(lease) = view.state.leases().get(id) {
        response.ttl = (lease.remaining_ms(view.state.log_time_ms()) / 1_000).cast_signed();
        response.granted_ttl = seconds(lease.ttl_ms);
        if request.keys && !call.edge.may_use_lease(&view.state, id, lease) {
            return Err(error::denied());
        }
    }
    let keys = || view.state.lease_keys(id).take_while(|_| request.keys);
    let bytes = keys().map(|key| key.len()).sum();
    let share = call.reserve_reply(bytes).await?;
    response.keys = keys()
        .map(|key| Bytes::copy_from_slice(key.as_bytes()))
        .collect();
    call.large_reply((bytes, share), || response).await
}

pub(super) async fn list(call: &EtcdCall, _request: EmptyRequest) -> Result<EncodedReply, Status> {
    let (view, stamp) = (current_view(call).await?, call.stamp()?);
    let bytes = view.state.leases().len() * LISTED_BYTES;
    let build = move || {
        let leases = view.state.leases().from(LeaseId(0));
        LeaseLeasesResponse {
            header: header(stamp, view.state.revision()),
            leases: leases
                .map(|(id, _)| LeaseStatus {
                    id: id.0.cast_signed(),
                })
                .collect(),
        }
    };
    call.large_reply((bytes, call.reserve_reply(bytes).await?), build)
        .await
}
