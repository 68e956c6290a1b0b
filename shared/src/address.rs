//! Facts about `host:port` addresses that need no lookup.

use std::net::Ipv4Addr;

/// Returns true for `localhost` and loopback IP addresses, with or without a port.
#[must_use]
pub fn is_loopback(address: &str) -> bool {
    let host = match address.rsplit_once(':') {
        Some((host, port)) if port.bytes().all(|digit| digit.is_ascii_digit()) => host,
        _ => address,
    };
    matches!(host, "localhost" | "[::1]") || host.parse().is_ok_and(|ip: Ipv4Addr| ip.is_loopback())
}
