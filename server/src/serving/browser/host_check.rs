//! Protects a node on `localhost` from DNS rebinding.
//!
//! A site can point its own name at 127.0.0.1. Its pages are then same-origin with the node, and
//! only the `Host` header reveals their real origin.

use std::net::IpAddr;

use conclave_shared::ErrorCode;
use http::HeaderMap;

use super::origin::{self, Authority};
use crate::serving::RequestRefusal;

/// The names under which browsers may reach a node that listens on loopback addresses only.
#[derive(Debug, Clone)]
pub struct HostCheck {
    /// The ports of the client listeners. A `Host` with another port has come through a proxy, and is not
    /// checked.
    pub ports: Vec<u16>,
    /// Entries of `-hosts`, in lower case.
    pub names: Vec<String>,
}

impl HostCheck {
    /// Refuses a browser request whose `Host` header has a name that is not allowed.
    pub(crate) fn check(&self, headers: &HeaderMap) -> Result<(), RequestRefusal> {
        if !origin::is_from_a_browser(headers) {
            return Ok(());
        }
        let Some(Authority { host, port }) = Authority::of(origin::host(headers), "80") else {
            return Ok(());
        };
        let name = host.trim_end_matches('.').to_ascii_lowercase();
        if !port.parse().is_ok_and(|port| self.ports.contains(&port)) || self.allows(&name) {
            return Ok(());
        }
        let detail = format!(
            "browsers may not reach this node as `{name:.255}`; use localhost, or start the node with -hosts {name:.255}"
        );
        Err(RequestRefusal::new(ErrorCode::UnknownHost, detail))
    }

    fn allows(&self, name: &str) -> bool {
        let matches = |entry: &String| match entry.strip_prefix('*') {
            Some(suffix) => name.ends_with(suffix),
            None => name == entry,
        };
        !name.contains('.')
            || name.ends_with(".localhost")
            || name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
            || self.names.iter().any(matches)
    }
}
