//! Finds the public address behind a request: that of its connection, or one that a proxy reports.
//!
//! A client can forge a proxy's header, so a header only ever counts against a request. Every hop
//! counts, because a proxy appends its client to what that client has sent.

use std::net::IpAddr;

use conclave_base::runtime::clock;
use conclave_security::security::{OpenTo, public_refusal};
use conclave_shared::ErrorCode;
use http::HeaderMap;

use super::{Edge, RequestRefusal};

impl Edge {
    /// Returns the address because of which a request from `peer` is not admitted without
    /// credentials.
    pub(crate) fn public_caller(&self, peer: IpAddr, headers: &HeaderMap) -> Option<IpAddr> {
        first_refused(self.options().open_to, peer, headers)
    }

    /// Counts and logs that an open node refuses a public address.
    pub(crate) fn refuse_public(&self, address: IpAddr) -> RequestRefusal {
        let reason = public_refusal(address);
        self.metrics().refused(ErrorCode::Forbidden);
        if self.open_clients().is_due(address, clock::now()) {
            tracing::warn!("refused a client: {reason}");
        }
        // Nodes of every version know this code, so a joining node shows the reason.
        RequestRefusal::new(ErrorCode::Forbidden, reason)
    }
}

fn first_refused(open_to: OpenTo, peer: IpAddr, headers: &HeaderMap) -> Option<IpAddr> {
    if !open_to.admits(peer) {
        return Some(peer);
    }
    // One pass over a request's few headers costs less than a look-up for each name.
    headers.iter().find_map(|(name, value)| {
        let client_of: fn(&str) -> Option<&str> = match name.as_str() {
            "forwarded" => for_parameter,
            "x-forwarded-for" | "x-real-ip" => |hop| Some(hop),
            _ => return None,
        };
        // Quotes do not group here: an open quote of the client would hide the hops after it.
        let text = String::from_utf8_lossy(value.as_bytes());
        let clients = text.split([',', ';']).filter_map(client_of);
        let mut addresses = clients.flat_map(str::split_whitespace).filter_map(address);
        addresses.find(|address| !open_to.admits(*address))
    })
}

/// Returns the client in a parameter of `Forwarded` (RFC 7239). `by` and `host` name the proxy.
fn for_parameter(pair: &str) -> Option<&str> {
    let (name, value) = pair.split_once('=')?;
    name.trim().eq_ignore_ascii_case("for").then_some(value)
}

/// Parses one hop, with or without quotes, brackets, a zone and a port. Returns `None` if the proxy
/// has no address to report, as in `unknown`, `_hidden`, `unix:` and `0.0.0.0`.
fn address(hop: &str) -> Option<IpAddr> {
    let bare = hop.trim_start_matches(['"', '\\', '[']);
    let host = bare.split(['"', '\\', ']', '%']).next()?;
    let without_port = || host.rsplit_once(':')?.0.parse().ok();
    let address: IpAddr = host.parse().ok().or_else(without_port)?;
    (!address.is_unspecified()).then_some(address)
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    const PROXY: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 1));

    fn refused(name: &'static str, lines: &[&[u8]]) -> Option<String> {
        let mut headers = HeaderMap::new();
        for line in lines {
            headers.append(name, HeaderValue::from_bytes(line).unwrap());
        }
        assert_eq!(first_refused(OpenTo::Everybody, PROXY, &headers), None);
        first_refused(OpenTo::PrivateAddresses, PROXY, &headers).map(|it| it.to_string())
    }

    /// Returns the verdicts on a hop in each header, and in each position.
    fn verdicts(hop: &str) -> Vec<Option<String>> {
        let list = format!("10.0.0.2, {hop},unknown");
        let element = format!("for=10.0.0.2, proto=http; For={hop};by=_proxy");
        vec![
            refused("x-forwarded-for", &[hop.as_bytes()]),
            refused("x-forwarded-for", &[b"10.0.0.3", list.as_bytes(), b"::1"]),
            refused("x-real-ip", &[hop.as_bytes()]),
            refused("forwarded", &[format!("for={hop}").as_bytes()]),
            refused("forwarded", &[b"for=10.0.0.3", element.as_bytes()]),
        ]
    }

    #[test]
    fn a_public_hop_is_found_in_every_spelling() {
        let v4 = r#"203.0.113.7 203.0.113.7:80 "203.0.113.7" "203.0.113.7:_port" [203.0.113.7]"#;
        let v6 = r#"2001:db8::7 [2001:DB8::7] "[2001:db8::7]:80" 2001:db8::7:54321 2001:db8::7%1"#;
        let mapped = r#"::ffff:203.0.113.7 ::ffff:203.0.113.7:80 "[::ffff:cb00:7107]:80""#;
        for (hops, address) in [
            (v4, "203.0.113.7"),
            (v6, "2001:db8::7"),
            (mapped, "::ffff:203.0.113.7"),
        ] {
            for hop in hops.split(' ') {
                assert_eq!(verdicts(hop), vec![Some(address.to_owned()); 5], "{hop}");
            }
        }
    }

    #[test]
    fn private_and_unnamed_hops_are_admitted() {
        let hops = r#"10.0.0.7:80 "[fd00::7]:80" fe80::1%eth0 ::1 ::ffff:10.0.0.7 unknown _hidden unix: 0.0.0.0 """#;
        for hop in hops.split(' ') {
            assert_eq!(verdicts(hop), vec![None; 5], "{hop}");
        }
        let proxy_is_public = b"for=10.0.0.7;by=203.0.113.1;host=203.0.113.1";
        assert_eq!(refused("forwarded", &[proxy_is_public]), None);
    }

    #[test]
    fn what_a_client_sends_hides_no_later_hop() {
        for start in [&b"for=\""[..], b"\xff", b"[", b"for=10.0.0.7;x=\"\\"] {
            let line = |hop: &[u8]| [start, hop].concat();
            assert!(refused("forwarded", &[&line(b", for=203.0.113.7")]).is_some());
            assert!(refused("x-forwarded-for", &[&line(b", 203.0.113.7")]).is_some());
        }
    }

    #[test]
    fn no_header_makes_a_public_connection_private() {
        let mut headers = HeaderMap::new();
        headers.insert("x-forwarded-for", HeaderValue::from_static("127.0.0.1"));
        let peer = IpAddr::from([203, 0, 113, 7]);
        let found = first_refused(OpenTo::PrivateAddresses, peer, &headers);
        assert_eq!(found, Some(peer));
    }
}
