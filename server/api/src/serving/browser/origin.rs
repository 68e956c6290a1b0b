//! Whether a request comes from a browser, and whether its page is served by this cluster.

use http::header::{HOST, USER_AGENT};
use http::{HeaderMap, HeaderName, HeaderValue};

use crate::gateway::Gateway;

/// Loopback host names. A browser treats each as a separate origin.
const OWN_MACHINE: [&str; 3] = ["localhost", "127.0.0.1", "[::1]"];

/// Detects a browser by headers that tools such as curl do not send. The `Sec-Fetch-*` headers are
/// not enough, because browsers send them only to `localhost` or over TLS.
pub(crate) fn is_from_a_browser(headers: &HeaderMap) -> bool {
    let is_telling = |name: &HeaderName| {
        let name = name.as_str();
        // Every WebSocket client sends `Sec-WebSocket-*`. A browser adds `Origin`.
        (name.starts_with("sec-") && !name.starts_with("sec-websocket-"))
            || matches!(name, "referer" | "origin" | "accept-language")
    };
    let agent = headers.get(USER_AGENT).map(HeaderValue::as_bytes);
    headers.keys().any(is_telling) || agent.is_some_and(|name| name.starts_with(b"Mozilla/"))
}

/// Returns the `Host` header, or an empty string.
pub(super) fn host(headers: &HeaderMap) -> &str {
    headers
        .get(HOST)
        .and_then(|host| host.to_str().ok())
        .unwrap_or_default()
}

/// Returns true when `origin` is the address that the request was sent to, or a member's address.
pub(crate) fn is_ours(
    gateway: &Gateway,
    own_address: &str,
    headers: &HeaderMap,
    origin: &str,
) -> bool {
    let Some(page) = Authority::of_origin(origin) else {
        return false;
    };
    // Behind a proxy that terminates TLS, a `Host` without a port means 443.
    let serves_page = |address: &str| {
        Authority::of(address, default_port(origin)).is_some_and(|at| at.is_same(page))
    };
    serves_page(host(headers))
        || serves_page(own_address)
        || gateway.status().is_ok_and(|status| {
            status
                .members
                .iter()
                .any(|member| serves_page(&member.http))
        })
}

fn default_port(origin: &str) -> &'static str {
    if origin.starts_with("https:") {
        "443"
    } else {
        "80"
    }
}

/// The host and port of an origin or of a node's address.
#[derive(Debug, Clone, Copy)]
pub(super) struct Authority<'a> {
    pub(super) host: &'a str,
    pub(super) port: &'a str,
}

impl<'a> Authority<'a> {
    /// Parses an `Origin` header, in which browsers omit the scheme's default port.
    fn of_origin(origin: &'a str) -> Option<Self> {
        let address = origin
            .strip_prefix("http://")
            .or_else(|| origin.strip_prefix("https://"))?;
        Self::of(address, default_port(origin))
    }

    pub(super) fn of(address: &'a str, usual_port: &'a str) -> Option<Self> {
        let (host, port) = match address.rsplit_once(':') {
            Some((host, port)) if !port.ends_with(']') => (host, port),
            _ => (address, usual_port),
        };
        (!host.is_empty()).then_some(Self { host, port })
    }

    /// Compares host and port. All loopback names count as one host, because a node binds every
    /// address of `localhost`.
    fn is_same(self, other: Authority<'_>) -> bool {
        let is_own = |host: &str| OWN_MACHINE.iter().any(|own| own.eq_ignore_ascii_case(host));
        self.port == other.port
            && (self.host.eq_ignore_ascii_case(other.host)
                || (is_own(self.host) && is_own(other.host)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_one_machine_are_one_origin() {
        let is_same = |origin: &str, address: &str| {
            let (page, node) = (Authority::of_origin(origin), Authority::of(address, "80"));
            node.unwrap().is_same(page.unwrap())
        };
        assert!(is_same("http://127.0.0.1:11001", "localhost:11001"));
        assert!(is_same("http://[::1]:11001", "localhost:11001"));
        assert!(is_same("http://LOCALHOST:11001", "[::1]:11001"));
        assert!(is_same("http://node1", "node1:80"));
        assert!(is_same("http://[::1]", "[::1]:80"));
        assert!(!is_same("http://127.0.0.1:11001", "localhost:11002"));
        assert!(!is_same("http://127.0.0.1:11001", "node1:11001"));
        assert!(!is_same("https://node1", "node1:80"));
        assert!(Authority::of("", "80").is_none());
    }
}
