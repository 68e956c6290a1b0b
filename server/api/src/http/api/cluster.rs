//! Status and membership.

use std::net::IpAddr;

use axum::extract::{Request, State};
use axum::response::Response;
use conclave_core::node::{ChangeRequest, JoinRequest, MemberRef};
use conclave_shared::api::cluster::{
    MemberAction, NewMember, NodeInfo, SnapshotResult, TransferRequest, TransferResult,
};
use conclave_shared::{ErrorCode, limits};
use http::{StatusCode, Uri};

use crate::http::error::Failure;
use crate::http::request::body;
use crate::http::request::params::{Params, decode_path};
use crate::http::{members, render};
use crate::serving::Edge;

/// Prefix of the routes that have a member's name in the path.
const MEMBERS: &str = "/api/cluster/members/";

/// `GET /api/status`: this node's status, without contacting other nodes.
pub(crate) async fn status(State(edge): State<Edge>) -> Result<Response, Failure> {
    render::json(StatusCode::OK, &edge.status_view()?.status())
}

/// `GET /api/cluster`: every member as this node sees it.
pub(crate) async fn cluster(State(edge): State<Edge>) -> Result<Response, Failure> {
    render::json(StatusCode::OK, &edge.status_view()?.cluster().await)
}

/// `GET /api/cluster/changes`: the changes of leader, quorum and members that this node has seen.
pub(crate) async fn changes(State(edge): State<Edge>) -> Result<Response, Failure> {
    render::json(StatusCode::OK, &edge.status_view()?.timeline())
}

/// `GET /api/cluster/here`: this node's identity and what it is waiting for, even during startup.
/// Peers that have only its HTTP address get its Raft address here.
pub(crate) async fn here(State(edge): State<Edge>) -> Result<Response, Failure> {
    let status = edge.status().ok();
    let whoami = edge.whoami();
    let here = NodeInfo {
        node: whoami.name.clone(),
        http: edge.http_address().to_owned(),
        raft: whoami.raft.clone(),
        waiting_for: edge.waiting(status.as_ref()),
        cluster_id: status.map(|status| status.cluster_id),
    };
    render::json(StatusCode::OK, &here)
}

/// `POST /api/cluster/members {"name","http","raft"}`.
pub(crate) async fn add_member(
    State(edge): State<Edge>,
    request: Request,
) -> Result<Response, Failure> {
    let (parts, body) = request.into_parts();
    let mut params = Params::parse(parts.uri.query())?;
    let replace = params.is_on("replace")?;
    params.finish()?;
    let member: NewMember = body::read_json(&edge, &parts.headers, body).await?;
    let NewMember { name, http, raft } = member;
    let join = JoinRequest {
        name,
        http,
        raft,
        replace,
    };
    members::check(&join)?;
    let source = parts.extensions.get::<IpAddr>().copied();
    let joined = edge.admin().await?.add_member_from(join, source).await?;
    render::json(StatusCode::CREATED, &members::join_result(joined))
}

/// `DELETE /api/cluster/members/{name}`.
pub(crate) async fn remove(State(edge): State<Edge>, uri: Uri) -> Result<Response, Failure> {
    change(&edge, &uri, MemberAction::Remove).await
}

/// `POST /api/cluster/members/{name}/promote`.
pub(crate) async fn promote(State(edge): State<Edge>, uri: Uri) -> Result<Response, Failure> {
    change(&edge, &uri, MemberAction::Promote).await
}

async fn change(edge: &Edge, uri: &Uri, action: MemberAction) -> Result<Response, Failure> {
    let mut params = Params::parse(uri.query())?;
    let dry_run = params.is_on("dry_run")?;
    // `force` does not apply to a promotion.
    let force = action == MemberAction::Remove && params.is_on("force")?;
    let id = params.take_number("id")?;
    params.finish()?;
    let name = member_name(uri.path())?;
    let request = |dry_run| ChangeRequest {
        action,
        target: id.map_or_else(|| MemberRef::Name(name.clone()), MemberRef::Id),
        force,
        dry_run,
    };
    // An id keeps its name and is never used again, so this check stays true.
    if let Some(id) = id
        && edge.change_member(request(true)).await?.node != name
    {
        return Err(Failure::new(
            ErrorCode::MemberNotFound,
            format!("no member `{name}` has the id {id}"),
        ));
    }
    let plan = edge.change_member(request(dry_run)).await?;
    render::json(StatusCode::OK, &plan)
}

fn member_name(path: &str) -> Result<String, Failure> {
    let rest = path.strip_prefix(MEMBERS).unwrap_or_default();
    let name = decode_path(rest.strip_suffix("/promote").unwrap_or(rest))?;
    if name.is_empty() || name.len() > limits::NODE_NAME_BYTES {
        let most = limits::NODE_NAME_BYTES;
        return Err(Failure::invalid(format!(
            "a node name must be 1 to {most} bytes long"
        )));
    }
    Ok(name.into_owned())
}

/// `POST /api/cluster/transfer`, optionally `{"to":"<name>"}`.
pub(crate) async fn transfer(
    State(edge): State<Edge>,
    request: Request,
) -> Result<Response, Failure> {
    let (parts, body) = request.into_parts();
    let mut params = Params::parse(parts.uri.query())?;
    let from = params.take("from")?;
    params.finish()?;
    let transfer: TransferRequest = body::read_optional_json(&edge, &parts.headers, body).await?;
    if transfer
        .to
        .as_ref()
        .is_some_and(|name| name.len() > limits::NODE_NAME_BYTES)
    {
        return Err(Failure::invalid("`to` is longer than a node name can be"));
    }
    let admin = edge.admin().await?;
    if let Some(from) = from
        && edge.status_view()?.status().known_leader() != Some(&*from)
    {
        return Err(Failure::new(
            ErrorCode::MembershipConflict,
            format!("`{from}` is not the leader"),
        ));
    }
    let leader = admin.transfer_leader(transfer.to).await?;
    render::json(StatusCode::OK, &TransferResult { leader })
}

/// `POST /api/cluster/snapshot`: builds a snapshot of this node's state now.
pub(crate) async fn snapshot(State(edge): State<Edge>, uri: Uri) -> Result<Response, Failure> {
    Params::parse(uri.query())?.finish()?;
    let snapshot_index = edge.snapshot().await?;
    render::json(StatusCode::OK, &SnapshotResult { snapshot_index })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_members_name_is_the_rest_of_the_path() {
        let name = |path: &str| member_name(&format!("{MEMBERS}{path}")).ok();
        assert_eq!(name("n1").as_deref(), Some("n1"));
        assert_eq!(
            name("localhost%3A12000/promote").as_deref(),
            Some("localhost:12000")
        );
        assert_eq!(name("a%2Fb").as_deref(), Some("a/b"));
        for path in ["", "/promote", "%ff", &"n".repeat(129)] {
            assert_eq!(name(path), None, "{path}");
        }
    }
}
