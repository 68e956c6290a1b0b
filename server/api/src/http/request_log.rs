//! The span and the log line of a request, at debug level.
//!
//! Query strings are never logged, because they can contain the values of keys.

use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use futures::TryFutureExt as _;
use http::Request;
use tower::{Service as _, ServiceBuilder};
use tower_http::trace::TraceLayer;
use tracing::field::Empty;
use tracing::{Level, Span};

use super::routing::ResponseFuture;

pub(super) fn is_enabled() -> bool {
    tracing::enabled!(Level::DEBUG)
}

/// Runs `handler` and its response's body in a span. `node` records `request_id` for a write, and
/// `network` records `call_id` for whatever it forwards.
pub(super) fn traced(
    request: Request<Body>,
    handler: impl FnMut(Request<Body>) -> ResponseFuture,
) -> ResponseFuture {
    let (method, path) = (request.method().clone(), request.uri().path().to_owned());
    let span = tracing::debug_span!("request", %method, path, request_id = Empty, call_id = Empty);
    let log = move |response: &Response, took: Duration, _: &Span| {
        let status = response.status().as_u16();
        tracing::debug!(
            { http.method = %method, http.path = path, http.status = status, duration_us = took.as_micros() as u64 },
            "answered {method} {path} with {status}",
        );
    };
    // A 503 is an ordinary answer here, and `Failure::internal` has logged the cause of a 500.
    let layer = TraceLayer::new_for_http()
        .make_span_with(span)
        .on_request(())
        .on_response(log)
        .on_eos(())
        .on_failure(());
    let mut service = ServiceBuilder::new().layer(layer).service_fn(handler);
    Box::pin(
        service
            .call(request)
            .map_ok(|response| response.map(Body::new)),
    )
}
