//! `/livez`, `/readyz` and `/metrics`. Probes respond immediately and contact no other node.

use std::fmt::Write as _;

use axum::extract::State;
use axum::response::Response;
use conclave_core::metrics::{CONTENT_TYPE, old_text};
use http::header::{ACCEPT, RETRY_AFTER};
use http::{HeaderMap, HeaderValue, StatusCode, Uri};

use super::error::Failure;
use super::render;
use super::request::extract::read_level;
use super::request::params::Params;
use crate::gateway::{HealthCheck, Need};
use crate::serving::Edge;

/// Returns 200 whenever the process can respond, even during startup or without a quorum.
pub(crate) async fn livez(State(edge): State<Edge>, uri: Uri) -> Result<Response, Failure> {
    answer(&edge, &uri, &[HealthCheck::passed("process")])
}

/// Returns 200 when this node can serve all requests. With `?level=stale`, being able to serve
/// `stale` reads is enough.
pub(crate) async fn readyz(State(edge): State<Edge>, uri: Uri) -> Result<Response, Failure> {
    let level = read_level(&mut Params::parse(uri.query())?)?;
    answer(&edge, &uri, &edge.readiness(level))
}

/// The node's metrics for Prometheus. During startup, only process metrics are available.
pub(crate) async fn metrics(
    State(edge): State<Edge>,
    headers: HeaderMap,
) -> Result<Response, Failure> {
    let text = edge.metrics_text();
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
