//! Direct requests to members, and membership changes.
//!
//! Membership changes have no request ids, and a repeated change is refused. So each is sent once;
//! if its outcome is unknown, the member list shows whether it was applied.

use std::sync::Arc;

use conclave_shared::api::{
    cluster::{MemberPlan, TransferRequest, TransferResult},
    timeline::ClusterTimeline,
};
use gloo_net::http::Method;

use super::{Live, http::FetchRequest, same_node};
use crate::model::{
    address::escape,
    failure::ApiError,
    nodes::{MemberCommand, Probe, probe::TIMEOUT_MS},
};

/// Longest wait for a change: the leader may wait for another change, and for an election.
const CHANGE_TIMEOUT_MS: u32 = 25_000;

/// Fetches a member's own status. Without `address`, queries the serving node.
pub(super) async fn probe(address: Option<&str>) -> Probe {
    let answer = to(FetchRequest::get("/api/status"), address)
        .timeout(TIMEOUT_MS)
        .send()
        .await;
    Probe {
        was_reached: !matches!(
            answer,
            Err(ApiError::Unreachable(_) | ApiError::TimedOut(_))
        ),
        status: answer.and_then(|it| it.json()).ok().map(Arc::new),
        ..Probe::default()
    }
}

/// Requests a dry run of a removal or promotion.
///
/// # Errors
///
/// If the member does not exist or there is no leader.
pub(crate) async fn plan(action: MemberCommand, node: &str) -> Result<MemberPlan, ApiError> {
    change_request(action, node, "?dry_run=true").json().await
}

/// Removes or promotes the member of a dry run, and no later one of the same name. `is_forced` removes
/// it even if the cluster loses its quorum.
///
/// # Errors
///
/// If the leader refuses or the outcome is unknown; see [`ApiError::may_be_applied`].
pub(crate) async fn change(
    action: MemberCommand,
    shown: &MemberPlan,
    is_forced: bool,
) -> Result<MemberPlan, ApiError> {
    let (node, force) = (&shown.node, if is_forced { "&force=true" } else { "" });
    let query = format!("?id={}{force}", shown.id);
    change_request(action, node, &query).json().await
}

/// Transfers leadership to `node`, or with `steps_down` away from it. Returns the new leader.
///
/// # Errors
///
/// If the leadership transfer fails.
pub(crate) async fn hand_over(node: &str, steps_down: bool) -> Result<String, ApiError> {
    let body = TransferRequest {
        to: (!steps_down).then(|| node.to_owned()),
    };
    let query = if steps_down {
        format!("?from={}", escape(node))
    } else {
        String::new()
    };
    let answer = FetchRequest::new(Method::POST, format!("/api/cluster/transfer{query}"))
        .timeout(CHANGE_TIMEOUT_MS)
        .json_body(&body)
        .send()
        .await;
    Ok(answer?.json::<TransferResult>()?.leader)
}

fn change_request(action: MemberCommand, node: &str, query: &str) -> FetchRequest {
    let node = escape(node);
    let (method, rest) = match action {
        MemberCommand::Promote => (Method::POST, "/promote"),
        _ => (Method::DELETE, ""),
    };
    FetchRequest::new(method, format!("/api/cluster/members/{node}{rest}{query}"))
        .timeout(CHANGE_TIMEOUT_MS)
}

fn to(request: FetchRequest, address: Option<&str>) -> FetchRequest {
    match address {
        Some(address) => request.at(address),
        None => request,
    }
}

/// Reads the changes of leader, quorum and members that one node has seen.
///
/// # Errors
///
/// If there is no response.
pub(crate) async fn timeline(live: Live) -> Result<ClusterTimeline, ApiError> {
    same_node::read(live, "/api/cluster/changes", |it: &ClusterTimeline| {
        &it.node
    })
    .await
}
