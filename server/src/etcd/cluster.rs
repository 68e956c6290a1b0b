//! The calls of the services `Cluster`, `Maintenance` and `Auth` that are served.

use conclave_shared::api::cluster::DiskState;
use conclave_shared::{MemberAddress, Role};
use tonic::{Code, Status};

use super::call::{EncodedReply, EtcdCall, header};
use super::error;
use super::messages::cluster::{
    AlarmMember, AlarmRequest, AlarmResponse, AuthenticateRequest, AuthenticateResponse,
    EmptyRequest, EmptyResponse, EtcdMember, MemberListResponse, ResponseHeader, StatusResponse,
};
use crate::gateway::Need;

/// The version that clients are told. From this one on, Kubernetes relies on progress requests.
pub(super) const VERSION: &str = "3.5.13";
pub(super) const CLUSTER_VERSION: &str = "3.5.0";
/// The `action` that lists alarms.
const GET: i32 = 0;

fn present(call: &EtcdCall) -> Result<Option<ResponseHeader>, Status> {
    let stamp = call.stamp()?;
    Ok(header(stamp, stamp.revision))
}

pub(super) async fn members(
    call: &EtcdCall,
    _request: EmptyRequest,
) -> Result<EncodedReply, Status> {
    let scheme = if call.connection.client.is_some() {
        "https"
    } else {
        "http"
    };
    let url = |address: String| format!("{scheme}://{address}");
    let member = |(member, etcd): (MemberAddress, Option<String>)| EtcdMember {
        id: member.id,
        name: member.node,
        peer_urls: vec![url(member.raft)],
        client_urls: etcd.map(url).into_iter().collect(),
        is_learner: !member.voter,
    };
    let members = call.edge.status_view()?.etcd_members().await;
    let members = members.into_iter().map(member).collect();
    call.reply(&MemberListResponse {
        header: present(call)?,
        members,
    })
}

pub(super) fn status(call: &EtcdCall, _request: &EmptyRequest) -> Result<EncodedReply, Status> {
    let node = call.edge.status_view()?;
    let (status, leader) = (node.status(), node.leader_id());
    call.reply(&StatusResponse {
        header: present(call)?,
        version: VERSION.to_owned(),
        db_size: status.bytes,
        leader: leader.unwrap_or(0),
        raft_index: status.commit_index,
        raft_term: status.term,
        raft_applied_index: status.applied_index,
        errors: Vec::from_iter(
            leader
                .is_none()
                .then(|| error::no_leader().message().to_owned()),
        ),
        db_size_in_use: status.bytes,
        is_learner: status.role == Role::Learner,
    })
}

/// Lists `NOSPACE` while the memory or this node's disk is full. The alarm ends by itself.
pub(super) fn alarms(call: &EtcdCall, request: &AlarmRequest) -> Result<EncodedReply, Status> {
    let status = call.edge.status_view()?.status();
    if request.action != GET {
        return Err(error::unsupported("raising or clearing an alarm"));
    }
    let has_no_space = status.memory.is_some_and(|memory| memory.full)
        || status.disk.is_some_and(|disk| disk.state != DiskState::Ok);
    let alarm = has_no_space.then_some(AlarmMember {
        member_id: status.id,
        has_no_space,
    });
    call.reply(&AlarmResponse {
        header: present(call)?,
        alarms: Vec::from_iter(alarm),
    })
}

/// Does nothing: there is no file to defragment.
pub(super) fn defragment(call: &EtcdCall, _request: &EmptyRequest) -> Result<EncodedReply, Status> {
    call.edge.authorize(Need::Status)?;
    call.reply(&EmptyResponse {
        header: present(call)?,
    })
}

/// The user is a token's name, and the password is the token. The response returns the token.
pub(super) fn authenticate(
    call: &EtcdCall,
    request: &AuthenticateRequest,
) -> Result<EncodedReply, Status> {
    let open = || error::known(Code::FailedPrecondition, "authentication is not enabled");
    let client = call.connection.client.as_ref().ok_or_else(open)?;
    client.check_private()?;
    let is_valid = client.verify(&request.password).is_ok_and(|token| {
        token.claims.name == request.name && call.edge.check_still_valid(&token).is_ok()
    });
    if !is_valid {
        return Err(error::invalid(
            "authentication failed, invalid user ID or password",
        ));
    }
    call.reply(&AuthenticateResponse {
        header: present(call)?,
        token: request.password.trim().to_owned(),
    })
}
