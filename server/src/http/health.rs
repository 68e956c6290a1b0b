//! `/livez`, `/readyz` and `/metrics`. Probes respond immediately and contact no other node.

use std::fmt::Write as _;

use axum::extract::State;
use axum::response::Response;
use conclave_shared::{NodeStatus, ReadLevel, Role};
use http::header::{ACCEPT, RETRY_AFTER};
use http::{HeaderMap, HeaderValue, StatusCode, Uri};

use super::error::Failure;
use super::render;
use super::request::extract::read_level;
use super::request::params::Params;
use crate::gateway::Need;
use crate::metrics::{CONTENT_TYPE, old_text};
use crate::serving::Edge;

/// Returns 200 whenever the process can respond, even during startup or without a quorum.
pub(crate) async fn livez(State(edge): State<Edge>, uri: Uri) -> Result<Response, Failure> {
    answer(&edge, &uri, &[HealthCheck::passed("process")])
}

/// Returns 200 when this node can serve all requests. With `?level=stale`, being able to serve
/// `stale` reads is enough.
pub(crate) async fn readyz(State(edge): State<Edge>, uri: Uri) -> Result<Response, Failure> {
    let is_stale = read_level(&mut Params::parse(uri.query())?)? == ReadLevel::Stale;
    let mut checks = Vec::with_capacity(6);
    checks.push(if edge.is_draining() {
        HealthCheck::failed("accepting", "the node is stopping")
    } else {
        HealthCheck::passed("accepting")
    });
    match edge.status() {
        Err(error) => checks.push(HealthCheck::failed("started", error.to_string())),
        Ok(status) => {
            checks.push(match edge.suspension() {
                None => HealthCheck::passed("started"),
                Some(reason) => HealthCheck::failed("started", reason),
            });
            if is_stale {
                checks.push(member(&status));
            } else {
                checks.extend(of_status(&status, edge.waiting(Some(&status))));
                checks.push(match edge.catching_up() {
                    None => HealthCheck::passed("caught-up"),
                    Some(why) => HealthCheck::failed("caught-up", why),
                });
                checks.push(disk(&status));
            }
        }
    }
    answer(&edge, &uri, &checks)
}

/// The node's metrics for Prometheus. During startup, only process metrics are available.
pub(crate) async fn metrics(
    State(edge): State<Edge>,
    headers: HeaderMap,
) -> Result<Response, Failure> {
    let status = edge.status().ok();
    let text = edge.metrics().exposition(status);
    let text = text.map_err(|error| Failure::internal(&error))?;
    let accepts = |kind: &str| {
        let mut lines = headers.get_all(ACCEPT).iter();
        lines.any(|line| line.to_str().is_ok_and(|line| line.contains(kind)))
    };
    let (text, format) = match accepts(render::PLAIN) && !accepts("openmetrics") {
        true => (old_text::convert(&text), old_text::CONTENT_TYPE),
        false => (text, CONTENT_TYPE),
    };
    let mut response = render::text(StatusCode::OK, text);
    let format = HeaderValue::from_static(format);
    response
        .headers_mut()
        .insert(http::header::CONTENT_TYPE, format);
    Ok(response)
}

#[derive(Debug)]
struct HealthCheck {
    name: &'static str,
    failure: Option<String>,
}

impl HealthCheck {
    const fn passed(name: &'static str) -> Self {
        Self {
            name,
            failure: None,
        }
    }

    fn failed(name: &'static str, why: impl Into<String>) -> Self {
        Self {
            name,
            failure: Some(why.into()),
        }
    }
}

fn of_status(status: &NodeStatus, waiting: Option<String>) -> [HealthCheck; 2] {
    let leader = match waiting {
        None => HealthCheck::passed("leader"),
        Some(why) => HealthCheck::failed("leader", why),
    };
    let role = match status.role {
        Role::Candidate => HealthCheck::failed("role", "an election is under way"),
        _ => member(status),
    };
    [leader, role]
}

fn disk(status: &NodeStatus) -> HealthCheck {
    match status.disk_stalled_ms {
        None => HealthCheck::passed("disk"),
        Some(ms) => HealthCheck::failed(
            "disk",
            format!("syncing or applying the log has been stalled for {ms} ms"),
        ),
    }
}

fn member(status: &NodeStatus) -> HealthCheck {
    match status.role {
        Role::Removed => {
            HealthCheck::failed("role", "the node is no longer a member of its cluster")
        }
        Role::Leader | Role::Follower | Role::Learner | Role::Candidate => {
            HealthCheck::passed("role")
        }
    }
}

fn answer(edge: &Edge, uri: &Uri, checks: &[HealthCheck]) -> Result<Response, Failure> {
    let is_verbose =
        edge.authorize(Need::Status).is_ok() && Params::parse(uri.query())?.is_on("verbose")?;
    let is_fine = checks.iter().all(|check| check.failure.is_none());
    if is_fine && !is_verbose {
        return Ok(render::text(StatusCode::OK, "ok\n"));
    }
    let mut text = String::new();
    for check in checks {
        let line = match &check.failure {
            None => writeln!(text, "[+]{} ok", check.name),
            Some(why) => writeln!(text, "[-]{} failed: {why}", check.name),
        };
        debug_assert!(line.is_ok(), "writing to a String cannot fail");
    }
    if is_fine {
        return Ok(render::text(StatusCode::OK, text));
    }
    let mut response = render::text(StatusCode::SERVICE_UNAVAILABLE, text);
    response
        .headers_mut()
        .insert(RETRY_AFTER, HeaderValue::from_static("1"));
    Ok(response)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readiness_says_which_check_failed() {
        let edge = Edge::new(crate::serving::HttpOptions::default(), "localhost:11000");
        let uri = "/readyz?verbose".parse().unwrap();
        let fine = answer(&edge, &uri, &[HealthCheck::passed("a")]).unwrap();
        assert_eq!(fine.status(), 200);
        let failed = [HealthCheck::passed("a"), HealthCheck::failed("b", "why")];
        let response = answer(&edge, &uri, &failed).unwrap();
        assert_eq!(
            (response.status().as_u16(), &response.headers()[RETRY_AFTER]),
            (503, &"1".parse().unwrap())
        );
        assert!(answer(&edge, &"/livez?verbose=maybe".parse().unwrap(), &[]).is_err());
    }
}
