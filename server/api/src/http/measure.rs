//! Metric labels of a request.

use std::time::{Duration, Instant};

use conclave_base::runtime::clock;
use conclave_core::metrics::{Level, Method, Metrics, RequestLabels, Route, Status};
use http::{Request, Response};

use super::headers;
use super::routes::ROUTER;

/// Times a request in progress.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RequestTimer {
    pub(crate) route: Route,
    method: Method,
    at: Instant,
}

impl RequestTimer {
    pub(crate) fn new<B>(request: &Request<B>) -> Self {
        Self {
            route: ROUTER.class_of(request.uri().path()),
            method: method(request.method()),
            at: clock::now(),
        }
    }

    /// Records the request's duration less `waited`, labelled with the response's status and read level.
    pub(crate) fn end<B>(self, metrics: &Metrics, response: &Response<B>, waited: Duration) {
        let labels = RequestLabels {
            route: self.route,
            method: self.method,
            level: Level::from(headers::level_of(response.headers())),
            status: Status::of(response.status().as_u16()),
        };
        metrics.request(labels, clock::since(self.at + waited));
    }
}

fn method(method: &http::Method) -> Method {
    match *method {
        http::Method::GET | http::Method::HEAD => Method::Read,
        http::Method::PUT | http::Method::POST | http::Method::PATCH | http::Method::DELETE => {
            Method::Write
        }
        _ => Method::Other,
    }
}
