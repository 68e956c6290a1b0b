//! CORS: lets another member's dashboard read from this node.
//!
//! The dashboard queries each member directly, so it can show members that its own node cannot
//! reach. Only reads of a few routes are allowed, and only from members' origins. `cross_site`
//! checks cross-origin writes.
//!
//! tower-http's layer is not used: it answers every `OPTIONS` itself, which breaks `OPTIONS /readyz`.

use axum::body::Body;
use axum::response::Response;
use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_METHOD,
    HeaderName, ORIGIN, VARY,
};
use http::{HeaderMap, HeaderValue, Method, Request, StatusCode};

use crate::http::routes::ROUTER;
use crate::serving::Edge;
use crate::serving::browser::origin;

const TIMING_ALLOW_ORIGIN: HeaderName = HeaderName::from_static("timing-allow-origin");
const METHODS: &str = "GET, HEAD";
/// Request headers allowed in addition to the safelisted ones.
const ALLOWED_HEADERS: &str = "cache-control, conclave-client, if-none-match";
/// Response headers exposed in addition to the safelisted ones.
const EXPOSED_HEADERS: &str = "conclave-applied-index, conclave-consistency, conclave-context, \
    conclave-create-revision, conclave-forwarded, conclave-known-leader, conclave-last-contact, \
    conclave-leader, conclave-peers, conclave-replayed, conclave-request-id, conclave-revision, \
    conclave-served-by, conclave-term, conclave-ttl-ms, conclave-values, conclave-version, etag, link, retry-after, server-timing";
/// Seconds that a browser caches a preflight response. Short, because a member may be removed.
const MAX_AGE_S: &str = "60";

/// The origin of an allowed cross-origin read or preflight.
#[derive(Debug)]
pub(crate) struct MemberOrigin(HeaderValue);

impl MemberOrigin {
    /// Returns `None` unless the request is an allowed read or preflight from a member's origin.
    pub(crate) fn of<B>(edge: &Edge, request: &Request<B>) -> Option<Self> {
        let headers = request.headers();
        let origin = headers.get(ORIGIN)?;
        let is_read = match *request.method() {
            Method::GET | Method::HEAD => true,
            Method::OPTIONS => headers
                .get(ACCESS_CONTROL_REQUEST_METHOD)
                .is_some_and(|method| method == "GET" || method == "HEAD"),
            _ => false,
        };
        if !is_read || !ROUTER.allows_cors(request.uri().path()) {
            return None;
        }
        origin::is_ours(edge, edge.http_address(), headers, origin.to_str().ok()?)
            .then(|| Self(origin.clone()))
    }

    /// Responds to a preflight request. `takes_tokens` allows the `Authorization` header; otherwise
    /// the browser blocks every request that carries a token.
    pub(crate) fn preflight(self, takes_tokens: bool) -> Response {
        let mut response = Response::new(Body::empty());
        *response.status_mut() = StatusCode::NO_CONTENT;
        let headers = response.headers_mut();
        for (name, value) in [
            (ACCESS_CONTROL_ALLOW_METHODS, METHODS),
            (ACCESS_CONTROL_ALLOW_HEADERS, ALLOWED_HEADERS),
            (ACCESS_CONTROL_MAX_AGE, MAX_AGE_S),
        ] {
            headers.insert(name, HeaderValue::from_static(value));
        }
        if takes_tokens {
            headers.append(
                ACCESS_CONTROL_ALLOW_HEADERS,
                HeaderValue::from_static("authorization"),
            );
        }
        self.admit(headers);
        response
    }

    /// Adds the CORS headers to a response.
    pub(crate) fn admit(self, headers: &mut HeaderMap) {
        headers.append(VARY, HeaderValue::from_static("origin"));
        headers.insert(
            ACCESS_CONTROL_EXPOSE_HEADERS,
            HeaderValue::from_static(EXPOSED_HEADERS),
        );
        headers.insert(TIMING_ALLOW_ORIGIN, self.0.clone());
        headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, self.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::headers::every_name;
    use crate::serving::HttpOptions;

    const PAGE: &str = "http://node0.example:11000";

    fn reader(method: &str, path: &str, headers: &[(&str, &str)]) -> Option<MemberOrigin> {
        let edge = Edge::new(HttpOptions::default(), "node0.example:11000");
        let mut request = Request::builder().method(method).uri(path);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        MemberOrigin::of(&edge, &request.body(()).unwrap())
    }

    #[test]
    fn a_members_page_reads_a_few_routes() {
        for path in [
            "/api/status",
            "/api/cluster",
            "/api/keys",
            "/api/keys/a/b?level=stale",
            "/api/metrics/series?range=5m",
            "/livez",
            "/readyz",
        ] {
            for method in ["GET", "HEAD"] {
                assert!(
                    reader(method, path, &[("origin", PAGE)]).is_some(),
                    "{path}"
                );
            }
            assert!(reader("GET", path, &[]).is_none(), "no Origin header");
        }
        for path in [
            "/api/locks/a",
            "/api/locks",
            "/api/events",
            "/api/cluster/snapshot",
            "/api/keysandmore",
            "/metrics",
            "/ui/",
            "/a",
        ] {
            assert!(reader("GET", path, &[("origin", PAGE)]).is_none(), "{path}");
        }
    }

    #[test]
    fn nobody_else_reads() {
        for origin in [
            "http://evil.example:11000",
            "http://node0.example:11001",
            "http://node0.example",
            "http://node0.example:11000.evil.example:11000",
            "http://evil.example:1@node0.example:11000",
            "null",
            "",
            "http://",
            "node0.example:11000",
        ] {
            let read = reader("GET", "/api/status", &[("origin", origin)]);
            assert!(read.is_none(), "{origin}");
        }
    }

    #[test]
    fn a_page_may_ask_for_reads_only() {
        for (method, asks, is_read) in [
            ("OPTIONS", "GET", true),
            ("OPTIONS", "HEAD", true),
            ("OPTIONS", "PUT", false),
            ("OPTIONS", "", false),
            ("PUT", "GET", false),
            ("DELETE", "GET", false),
            ("POST", "GET", false),
        ] {
            let headers = [("origin", PAGE), ("access-control-request-method", asks)];
            let found = reader(method, "/api/keys/a", &headers).is_some();
            assert_eq!(found, is_read, "{method} {asks}");
        }
        let response = MemberOrigin(HeaderValue::from_static(PAGE)).preflight(false);
        assert_eq!(response.status(), StatusCode::NO_CONTENT);
        assert_eq!(response.headers()[ACCESS_CONTROL_ALLOW_ORIGIN], PAGE);
        assert_eq!(
            response.headers()[ACCESS_CONTROL_ALLOW_METHODS],
            "GET, HEAD"
        );
        assert_eq!(response.headers()[VARY], "origin");
    }

    #[test]
    fn an_answer_keeps_what_it_varies_by() {
        let mut headers = HeaderMap::new();
        headers.insert(VARY, HeaderValue::from_static("accept"));
        MemberOrigin(HeaderValue::from_static(PAGE)).admit(&mut headers);
        assert_eq!(headers.get_all(VARY).iter().count(), 2);
        assert_eq!(headers[TIMING_ALLOW_ORIGIN], PAGE);
    }

    #[test]
    fn a_page_sees_every_header_that_says_something_of_an_answer() {
        let shown: Vec<_> = EXPOSED_HEADERS.split(", ").collect();
        assert!(shown.is_sorted(), "{shown:?}");
        for name in every_name() {
            // `cache-control` is safelisted.
            let is_shown = name == "cache-control" || shown.contains(&name.as_str());
            assert!(is_shown, "{name}");
        }
    }
}
