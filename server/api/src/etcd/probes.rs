//! What monitors ask: `/version`, `/health`, `/livez`, `/readyz`, `/metrics` and gRPC's health check.

use conclave_core::metrics::old_text;
use futures::{StreamExt as _, stream};
use http::header::CONTENT_TYPE;
use http::request::Parts;
use http::{HeaderValue, Method, Response, StatusCode};
use serde_json::json;
use tonic::body::Body;
use tonic::{Code, Status};

use super::call::{EncodedReply, EtcdCall, ReplyStream, RequestStream};
use super::json::whole;
use super::messages::cluster::{HealthCheckRequest, HealthCheckResponse};
use super::{cluster, error};
use crate::gateway::{GatewayError, Need};
use crate::serving::Edge;

const SERVING: i32 = 1;
const SERVICE_UNKNOWN: i32 = 3;

/// A check by etcd's name, and why it fails.
type ProbeCheck = (&'static str, Option<&'static str>);

/// Returns true for the paths that answer everybody, because load balancers may probe from public
/// addresses.
pub(super) fn is_health_check(path: &str) -> bool {
    matches!(path.split('/').nth(1), Some("health" | "livez" | "readyz"))
}

/// Returns `None` if the request is no probe.
pub(super) fn answer(edge: &Edge, request: &Parts) -> Option<Result<Response<Body>, Status>> {
    if !matches!(request.method, Method::GET | Method::HEAD) {
        return None;
    }
    let query: Vec<_> = request.uri.query().unwrap_or_default().split('&').collect();
    let stale_obstacle = edge.stale_read_obstacle();
    let path = request.uri.path().strip_prefix('/')?;
    Some(Ok(match path.split_once('/').unwrap_or((path, "")) {
        ("version", "") => {
            let versions =
                json!({"etcdserver": cluster::VERSION, "etcdcluster": cluster::CLUSTER_VERSION});
            whole(StatusCode::OK, versions.to_string().into())
        }
        ("health", "") if query.contains(&"serializable=true") => health(stale_obstacle),
        ("health", "") => health(edge.etcd_obstacle()),
        // A node that waits for its cluster is alive: a restart would not help it.
        ("livez", only) => report(&[("serializable_read", None)], only, &query)?,
        ("readyz", only) => {
            let checks = [
                ("serializable_read", stale_obstacle),
                ("linearizable_read", edge.etcd_obstacle()),
            ];
            report(&checks, only, &query)?
        }
        ("metrics", "") => return Some(metrics(edge)),
        _ => return None,
    }))
}

fn health(obstacle: Option<&str>) -> Response<Body> {
    let (status, body) = match obstacle {
        None => (StatusCode::OK, json!({"health": "true"})),
        Some(reason) => (
            StatusCode::SERVICE_UNAVAILABLE,
            json!({"health": "false", "reason": reason}),
        ),
    };
    whole(status, body.to_string().into())
}

/// Reports all checks, or the one named `only`. Returns `None` if there is no such check.
fn report(checks: &[ProbeCheck], only: &str, query: &[&str]) -> Option<Response<Body>> {
    let mut named = checks
        .iter()
        .filter(|(name, _)| only.is_empty() || *name == only)
        .peekable();
    named.peek()?;
    let is_excluded = |name| {
        query
            .iter()
            .any(|it| it.strip_prefix("exclude=") == Some(name))
    };
    let (mut status, mut lines) = (StatusCode::OK, String::new());
    for (name, failure) in named.filter(|(name, _)| !is_excluded(*name)) {
        if let Some(reason) = failure {
            status = StatusCode::SERVICE_UNAVAILABLE;
            lines += &format!("[-]{name} failed: {reason}\n");
        } else if query.iter().any(|it| it.starts_with("verbose")) {
            lines += &format!("[+]{name} ok\n");
        }
    }
    if status == StatusCode::OK {
        lines += "ok\n";
    }
    Some(text(status, lines, "text/plain; charset=utf-8"))
}

fn metrics(edge: &Edge) -> Result<Response<Body>, Status> {
    edge.authorize(Need::Status).map_err(|error| match error {
        GatewayError::NoToken => error::own(
            Code::Unauthenticated,
            "/metrics needs a valid token or client certificate",
        ),
        other => other.into(),
    })?;
    let page = edge.metrics_text().map_err(error::internal)?;
    Ok(text(
        StatusCode::OK,
        old_text::convert(&page),
        old_text::CONTENT_TYPE,
    ))
}

fn text(status: StatusCode, body: String, content_type: &'static str) -> Response<Body> {
    let mut response = whole(status, body.into());
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

/// As in etcd, a node that takes calls is serving, with or without a leader.
pub(super) fn check(call: &EtcdCall, request: &HealthCheckRequest) -> Result<EncodedReply, Status> {
    if !request.service.is_empty() {
        return Err(Status::not_found("unknown service"));
    }
    call.reply(&HealthCheckResponse { status: SERVING })
}

/// Sends the status, which lasts until the node stops.
pub(super) fn watch(call: &EtcdCall, requests: RequestStream) -> Result<ReplyStream, Status> {
    let (call, closing) = (call.clone(), call.connection.closing.clone());
    let status = async move {
        let HealthCheckRequest { service } = call.only_request(requests).await?;
        let status = if service.is_empty() {
            SERVING
        } else {
            SERVICE_UNKNOWN
        };
        call.reply(&HealthCheckResponse { status })
    };
    let end = async move {
        closing.cancelled().await;
        Err(error::stopped())
    };
    Ok(stream::once(status).chain(stream::once(end)).boxed())
}
