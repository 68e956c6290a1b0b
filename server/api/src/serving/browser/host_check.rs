//! Protects an open node from DNS rebinding.
//!
//! A site can point its own name at the node's address. Its pages are then same-origin with the node,
//! and only the `Host` header reveals their real origin.

use std::net::IpAddr;

use conclave_shared::ErrorCode;
use http::HeaderMap;
use http::header::{ACCEPT_LANGUAGE, USER_AGENT};

use super::origin::{self, Authority};
use crate::gateway::Gateway;
use crate::serving::RequestRefusal;

/// No public site can own a name with one of these endings.
const LOCAL_SUFFIXES: [&str; 4] = [".localhost", ".local", ".internal", ".home.arpa"];

/// The names under which browsers may reach an open node, besides those of the members.
#[derive(Debug, Clone)]
pub struct HostCheck {
    /// Entries of `-hosts`, and the hosts of this node's addresses.
    pub names: Vec<String>,
}

impl HostCheck {
    /// Refuses a browser request whose `Host` header has a name that is not allowed.
    pub fn check(&self, gateway: &Gateway, headers: &HeaderMap) -> Result<(), RequestRefusal> {
        if !origin::is_from_a_browser(headers) || only_resembles_a_browser(headers) {
            return Ok(());
        }
        // The port does not matter: a site can also aim at a proxy, a tunnel or a mapped port.
        let Some(Authority { host, .. }) = Authority::of(origin::host(headers), "80") else {
            return Ok(());
        };
        let name = normalized(host);
        if self.allows(&name) || names_a_member(gateway, &name) {
            return Ok(());
        }
        let detail = format!(
            "browsers may not reach this node as `{name:.255}`; use its IP address, or start the node with -hosts {name:.255}"
        );
        Err(RequestRefusal::new(ErrorCode::UnknownHost, detail))
    }

    fn allows(&self, name: &str) -> bool {
        let matches = |entry: &String| match entry.strip_prefix('*') {
            Some(suffix) => name.ends_with(suffix),
            None => name == normalized(entry),
        };
        !name.contains('.')
            || LOCAL_SUFFIXES.iter().any(|suffix| name.ends_with(suffix))
            || name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
            || self.names.iter().any(matches)
    }
}

fn normalized(host: &str) -> String {
    host.trim_end_matches('.').to_ascii_lowercase()
}

fn names_a_member(gateway: &Gateway, name: &str) -> bool {
    let Ok(status) = gateway.status() else {
        return false;
    };
    let addresses = status.members.iter().flat_map(|it| [&it.http, &it.raft]);
    addresses
        .filter_map(|address| Authority::of(address, "80"))
        .any(|address| normalized(address.host) == name)
}

/// Recognises programs that send some of a browser's headers, in a form that no page can produce.
fn only_resembles_a_browser(headers: &HeaderMap) -> bool {
    // `fetch` of Node.js. A browser sends both headers or neither, and a page can set none of them.
    if headers.contains_key("sec-fetch-mode") && !headers.contains_key("sec-fetch-site") {
        return true;
    }
    // PowerShell calls itself Mozilla. A page may do the reverse, but cannot drop `Accept-Language`.
    let agent = headers.get(USER_AGENT).and_then(|it| it.to_str().ok());
    agent.is_some_and(|it| it.contains("PowerShell/")) && !headers.contains_key(ACCEPT_LANGUAGE)
}
