//! The calls of the services `Cluster`, `Maintenance` and `Auth` that are served.

use conclave_core::node::ServiceError;
use conclave_shared::api::cluster::DiskState;
use conclave_shared::{MemberAddress, Role};
use tonic::{Code, Status};

use super::access::EtcdClient;
use super::call::{EncodedReply, EtcdCall, header};
use super::error;
use super::messages::cluster::{
    AlarmMember, AlarmRequest, AlarmResponse, AuthStatusResponse, AuthenticateRequest,
    AuthenticateResponse, CORRUPT, DowngradeInfo, EmptyRequest, EmptyResponse, EtcdMember,
    MemberListResponse, MoveLeaderRequest, NOSPACE, ResponseHeader, StatusResponse,
};
use crate::gateway::Need;

/// The reported version. etcd's Go client can refuse a server that is two minor versions older.
pub(super) const VERSION: &str = "3.6.5";
pub(super) const CLUSTER_VERSION: &str = "3.6.0";
/// The values of `action` that list and clear alarms.
const GET: i32 = 0;
const DEACTIVATE: i32 = 2;

fn present(call: &EtcdCall) -> Result<Option<ResponseHeader>, Status> {
    let stamp = call.stamp()?;
    Ok(header(stamp, stamp.revision))
}

pub(super) async fn members(
    call: &EtcdCall,
    _request: EmptyRequest,
) -> Result<EncodedReply, Status> {
    let client = call.connection.client.as_ref();
    let scheme = if client.is_some_and(EtcdClient::needs_https) {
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
    let (status, leader) = (node.status(), node.working_leader_id());
    call.reply(&StatusResponse {
        header: present(call)?,
        version: VERSION.to_owned(),
        // etcdctl 3.6 divides by the size.
        db_size: status.bytes.max(1),
        leader: leader.unwrap_or(0),
        raft_index: status.commit_index,
        raft_term: status.term,
        raft_applied_index: status.applied_index,
        errors: Vec::from_iter(
            leader
                .is_none()
                .then(|| error::no_leader().message().to_owned()),
        ),
        db_size_in_use: status.bytes.max(1),
        is_learner: status.role == Role::Learner,
        storage_version: CLUSTER_VERSION.to_owned(),
        db_size_quota: status.memory.capacity_bytes.unwrap_or(0),
        downgrade_info: Some(DowngradeInfo { enabled: false }),
    })
}

/// Lists `NOSPACE` while the memory or this node's disk is full, and `CORRUPT` while this node has
/// diverged. An alarm ends with its cause, so a call that clears one changes nothing.
pub(super) fn alarms(call: &EtcdCall, request: &AlarmRequest) -> Result<EncodedReply, Status> {
    let status = call.edge.status_view()?.status();
    if !matches!(request.action, GET | DEACTIVATE) {
        return Err(error::unsupported("raising an alarm"));
    }
    let has_no_space =
        status.memory.full || status.disk.is_some_and(|disk| disk.state != DiskState::Ok);
    let causes = [
        (NOSPACE, has_no_space),
        (CORRUPT, status.diverged.contains(&status.id)),
    ];
    let alarms = causes
        .into_iter()
        .filter(|(_, is_raised)| *is_raised && request.action == GET)
        .map(|(alarm, _)| AlarmMember {
            member_id: status.id,
            alarm,
        });
    call.reply(&AlarmResponse {
        header: present(call)?,
        alarms: alarms.collect(),
    })
}

/// Does nothing: there is no file to defragment.
pub(super) fn defragment(call: &EtcdCall, _request: &EmptyRequest) -> Result<EncodedReply, Status> {
    call.edge.authorize(Need::Status)?;
    call.reply(&EmptyResponse {
        header: present(call)?,
    })
}

/// As in etcd, only the leader takes this call.
pub(super) async fn move_leader(
    call: &EtcdCall,
    request: MoveLeaderRequest,
) -> Result<EncodedReply, Status> {
    let (admin, status) = (call.edge.admin().await?, call.edge.status_view()?.status());
    if status.role != Role::Leader {
        return Err(error::known(Code::FailedPrecondition, "not leader"));
    }
    let bad_target = || error::known(Code::FailedPrecondition, "bad leader transferee");
    let mut voters = status.members.into_iter().filter(|member| member.voter);
    let target = voters
        .find(|member| member.id == request.target_id.cast_unsigned())
        .ok_or_else(bad_target)?;
    match admin.transfer_leader(Some(target.node.clone())).await {
        Ok(leader) if leader == target.node => call.reply(&EmptyResponse {
            header: present(call)?,
        }),
        Ok(other) => Err(error::own(
            Code::FailedPrecondition,
            format_args!("`{other}` was elected instead"),
        )),
        Err(ServiceError::MemberNotFound(_)) => Err(bad_target()),
        Err(error @ (ServiceError::MembershipConflict(_) | ServiceError::ChangeUnfinished(_))) => {
            Err(error::own(Code::FailedPrecondition, error))
        }
        Err(other) => Err(error::of_service(other)),
    }
}

/// There are no users or roles, so their revision stays the first.
pub(super) fn auth_status(
    call: &EtcdCall,
    _request: &EmptyRequest,
) -> Result<EncodedReply, Status> {
    call.edge.authorize(Need::Status)?;
    call.reply(&AuthStatusResponse {
        header: present(call)?,
        enabled: call.edge.token().is_some(),
        auth_revision: 1,
    })
}

/// The password is a token, which the response returns. The user name is ignored: the token has a
/// name, and installers often fix the user to `root`.
pub(super) async fn authenticate(
    call: &EtcdCall,
    request: AuthenticateRequest,
) -> Result<EncodedReply, Status> {
    let open = || error::known(Code::FailedPrecondition, "authentication is not enabled");
    let client = call
        .connection
        .client
        .as_ref()
        .filter(|it| !it.ignores_password(&request.password))
        .ok_or_else(open)?;
    client.check_private()?;
    let token = client.verify(&request.password);
    let token = token.map_err(|_invalid| error::bad_password())?;
    match call.edge.check_or_ask(&token).await {
        Err(error) if error.access_refusal().is_some() => return Err(error::bad_password()),
        checked => checked?,
    }
    call.reply(&AuthenticateResponse {
        header: present(call)?,
        token: request.password.trim().to_owned(),
    })
}
