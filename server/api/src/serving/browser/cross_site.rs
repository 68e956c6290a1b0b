//! Refuses changes that a browser sends on behalf of another site.
//!
//! A page on any site can make a browser POST to `localhost`. Browsers mark such requests with
//! `Sec-Fetch-Site` (Fetch Metadata) and `Origin` (RFC 6454); other clients send neither.

use conclave_shared::ErrorCode;
use http::header::{AUTHORIZATION, ORIGIN};
use http::{HeaderMap, HeaderValue, Method};

use super::origin;
use crate::serving::{Edge, RequestRefusal};

/// Refuses a state-changing request from another site.
pub(crate) fn check(
    edge: &Edge,
    method: &Method,
    headers: &HeaderMap,
) -> Result<(), RequestRefusal> {
    if matches!(
        *method,
        Method::GET | Method::HEAD | Method::OPTIONS | Method::TRACE
    ) {
        return Ok(());
    }
    check_claim(edge, headers)
}

/// Refuses a request from another site, whatever its method. Also used for the GET requests that
/// acquire a lock, build a backup or open a WebSocket.
pub(crate) fn check_claim(edge: &Edge, headers: &HeaderMap) -> Result<(), RequestRefusal> {
    // A browser never adds a token by itself, so the page that sent one is authorised. It does
    // add a client certificate by itself.
    let has_token_header = headers.contains_key(AUTHORIZATION) || headers.contains_key("token");
    if edge.token().is_some() && has_token_header {
        return Ok(());
    }
    match headers.get("sec-fetch-site").map(HeaderValue::as_bytes) {
        // Pages cannot forge this header, and it stays correct behind a proxy that changes `Host`.
        Some(b"same-origin") => return Ok(()),
        Some(b"cross-site") => {
            return Err(RequestRefusal::new(
                ErrorCode::CrossSite,
                "a page of another site sent this request",
            ));
        }
        _ => {}
    }
    let Some(page) = headers.get(ORIGIN) else {
        return Ok(());
    };
    let page = page.to_str().unwrap_or_default();
    if origin::is_ours(edge, edge.http_address(), headers, page) {
        return Ok(());
    }
    let host = origin::host(headers);
    let detail = format!(
        "the page's origin `{page:.300}` matches neither the Host header `{host:.300}` nor a member. \
         A proxy must pass on the browser's Host header with its port; in nginx: proxy_set_header Host $http_host"
    );
    Err(RequestRefusal::new(ErrorCode::CrossSite, detail))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::serving::HttpOptions;

    #[test]
    fn only_own_pages_and_plain_clients_may_change_state() {
        let edge = Edge::new(HttpOptions::default(), "node0.example:11000");
        let verdict = |method: Method, pairs: &[(&'static str, &str)]| {
            let mut headers = HeaderMap::new();
            for (name, value) in pairs {
                headers.insert(*name, value.parse().unwrap());
            }
            check(&edge, &method, &headers).is_ok()
        };
        let host = ("host", "localhost:11000");
        assert!(verdict(Method::POST, &[host]), "curl sends no origin");
        assert!(verdict(
            Method::POST,
            &[host, ("origin", "http://localhost:11000")]
        ));
        assert!(verdict(
            Method::PUT,
            &[host, ("origin", "http://NODE0.example:11000")]
        ));
        assert!(verdict(
            Method::PUT,
            &[host, ("sec-fetch-site", "same-origin")]
        ));
        assert!(
            verdict(Method::GET, &[host, ("sec-fetch-site", "cross-site")]),
            "cross-site reads are allowed"
        );
        let foreign = [
            "http://evil.example",
            "null",
            "",
            "http://",
            "http://localhost:11001",
        ];
        for origin in foreign {
            assert!(
                !verdict(Method::DELETE, &[host, ("origin", origin)]),
                "{origin}"
            );
        }
        assert!(!verdict(
            Method::POST,
            &[host, ("sec-fetch-site", "cross-site")]
        ));
        assert!(!verdict(
            Method::from_bytes(b"FOO").unwrap(),
            &[host, ("origin", "null")]
        ));
    }
}
