//! Direct requests to members, and membership changes.
//!
//! Membership changes have no request ids, and a repeated change is refused. So each is sent once;
//! if its outcome is unknown, the member list shows whether it was applied.

use std::sync::Arc;

use conclave_shared::{
    MetricsSeries, NodeStatus,
    api::cluster::{MemberPlan, TransferRequest, TransferResult},
};
use gloo_net::http::Method;
use serde::Serialize;

use super::http::FetchRequest;
use crate::{
    browser::{monotonic_ms, now_ms},
    model::{
        address::escape,
        failure::ApiError,
        nodes::{
            MemberCommand, Probe, ProbeResult,
            probe::{LIMIT_MS, micros},
        },
    },
};

/// Longest wait for a change: the leader may wait for another change, and for an election.
const CHANGE_MS: u32 = 25_000;

/// Fetches a member's own status. Without `address`, queries the serving node.
pub(super) async fn probe(address: Option<&str>, page_ms: impl Fn() -> u64) -> Probe {
    let (begun, begun_wall) = (monotonic_ms(), now_ms());
    let answer = to(FetchRequest::get("/api/status"), address)
        .timeout(LIMIT_MS)
        .send()
        .await;
    let took_ms = monotonic_ms() - begun;
    let was_reached = !matches!(
        answer,
        Err(ApiError::Unreachable(_) | ApiError::TimedOut(_))
    );
    let mut raw = Arc::from("");
    let read = answer.and_then(|answer| {
        raw = String::from_utf8_lossy(&answer.body).into();
        answer.json::<NodeStatus>()
    });
    let mut offset_ms = 0;
    let word = match read {
        Ok(status) => {
            offset_ms = offset(status.now_ms, begun_wall + took_ms / 2.0);
            ProbeResult::Answered(Arc::new(status))
        }
        Err(failure) => ProbeResult::Silent(silence(&failure)),
    };
    Probe {
        misses: u32::from(matches!(word, ProbeResult::Silent(_))),
        was_reached,
        word,
        at_ms: page_ms(),
        took_us: micros(took_ms),
        offset_ms,
        raw,
    }
}

/// Fetches the leader and membership changes ("marks") of the last 15 minutes from a member's
/// metrics. Without `address`, queries the serving node.
///
/// # Errors
///
/// If the request fails.
pub(crate) async fn marks(address: Option<&str>) -> Result<MetricsSeries, ApiError> {
    let target = "/api/metrics/series?range=15m&step=60s";
    to(FetchRequest::get(target), address)
        .timeout(LIMIT_MS)
        .json()
        .await
}

/// Requests a dry run of a removal or promotion.
///
/// # Errors
///
/// If the member does not exist or there is no leader.
pub(crate) async fn plan(action: MemberCommand, node: &str) -> Result<MemberPlan, ApiError> {
    change_request(action, node, "?dry_run=true").json().await
}

/// Removes or promotes a member.
///
/// # Errors
///
/// If the leader refuses or the outcome is unknown; see [`ApiError::may_be_applied`].
pub(crate) async fn change(action: MemberCommand, node: &str) -> Result<MemberPlan, ApiError> {
    change_request(action, node, "").json().await
}

/// Removes a member even if the cluster loses its quorum as a result.
///
/// # Errors
///
/// As [`change`].
pub(crate) async fn remove_by_force(node: &str) -> Result<MemberPlan, ApiError> {
    change_request(MemberCommand::Remove, node, "?force=true")
        .json()
        .await
}

/// Transfers leadership to `to`, or to the voter that can take over soonest. Returns the new
/// leader.
///
/// # Errors
///
/// If the leadership transfer fails.
pub(crate) async fn hand_over(to: Option<&str>) -> Result<String, ApiError> {
    let body = to_json(&TransferRequest {
        to: to.map(str::to_owned),
    });
    let request = FetchRequest::new(Method::POST, "/api/cluster/transfer").timeout(CHANGE_MS);
    let answer = request.text(&body).send().await?;
    Ok(answer.json::<TransferResult>()?.leader)
}

fn change_request(action: MemberCommand, node: &str, query: &str) -> FetchRequest {
    let node = escape(node);
    let (method, rest) = match action {
        MemberCommand::Promote => (Method::POST, "/promote"),
        _ => (Method::DELETE, ""),
    };
    FetchRequest::new(method, format!("/api/cluster/members/{node}{rest}{query}"))
        .timeout(CHANGE_MS)
}

fn to(request: FetchRequest, address: Option<&str>) -> FetchRequest {
    match address {
        Some(address) => request.at(address),
        None => request,
    }
}

/// Describes a failed probe briefly, for a table cell.
fn silence(failure: &ApiError) -> String {
    match failure {
        ApiError::TimedOut(_) => "No response in 2 s".to_owned(),
        ApiError::Refused { status: 401, .. } => "Token refused".to_owned(),
        _ if failure.code() == Some(conclave_shared::ErrorCode::TlsRequired) => {
            "Needs HTTPS".to_owned()
        }
        ApiError::Refused { status, .. } => format!("HTTP {status}"),
        ApiError::Malformed(_) => "Invalid response".to_owned(),
        _ => "Unreachable".to_owned(),
    }
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_precision_loss,
    reason = "milliseconds since 1970 fit for 285,000 years"
)]
fn offset(node_ms: u64, browser_ms: f64) -> i64 {
    (node_ms as f64 - browser_ms) as i64
}

fn to_json(body: &impl Serialize) -> String {
    serde_json::to_string(body).unwrap_or_default()
}
