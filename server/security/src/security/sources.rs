//! The addresses from which a node admits callers without credentials.
//!
//! This stops exposure by accident, and is no authentication: behind source NAT, or a proxy that
//! does not name its client, every caller looks private.

use std::net::IpAddr;

/// Who may use a node without credentials, if the node is open or runs with `-securing`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OpenTo {
    PrivateAddresses,
    /// `-insecure`.
    Everybody,
}

impl OpenTo {
    #[must_use]
    pub fn admits(self, address: IpAddr) -> bool {
        self == Self::Everybody || is_private(address)
    }
}

fn is_private(address: IpAddr) -> bool {
    // A listener on `[::]` sees IPv4 callers under mapped addresses.
    match address.to_canonical() {
        IpAddr::V4(ip) => {
            // 100.64.0.0/10 (RFC 6598), which VPNs and pod networks use.
            let is_shared = matches!(ip.octets(), [100, 64..=127, ..]);
            ip.is_loopback() || ip.is_private() || ip.is_link_local() || is_shared
        }
        IpAddr::V6(ip) => ip.is_loopback() || ip.is_unique_local() || ip.is_unicast_link_local(),
    }
}

/// Returns what an open node tells a client or a node with a public address.
#[must_use]
pub fn public_refusal(address: IpAddr) -> String {
    format!(
        "{} is a public address, and a node without a secret admits only private ones: start all \
         nodes with -secret FILE, or with -insecure to admit everybody",
        address.to_canonical()
    )
}

/// Returns what a node with `-securing` tells a caller with a public address and no credentials.
#[must_use]
pub fn securing_refusal(address: IpAddr, step: &str) -> String {
    format!(
        "{} is a public address, and -securing admits only private ones without credentials: {step}",
        address.to_canonical()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn private_ranges_end_where_their_standards_say() {
        let private = "127.0.0.1 127.255.0.9 10.0.0.0 10.255.255.255 172.16.0.0 172.31.255.255 \
            192.168.0.1 169.254.0.1 100.64.0.0 100.127.255.255 ::1 fc00:: fdff::1 fe80::1 febf::1 \
            ::ffff:10.0.0.1 ::ffff:127.0.0.1";
        let public = "9.255.255.255 11.0.0.0 172.15.255.255 172.32.0.0 192.169.0.1 100.63.255.255 \
            100.128.0.0 203.0.113.7 2001:db8::1 fbff::1 fe00::1 fec0::1 ::ffff:203.0.113.7 \
            64:ff9b::10.0.0.1 2002:a00:1::1";
        for (addresses, is_admitted) in [(private, true), (public, false)] {
            for text in addresses.split_whitespace() {
                let ip = text.parse().unwrap();
                assert_eq!(OpenTo::PrivateAddresses.admits(ip), is_admitted, "{ip}");
                assert!(OpenTo::Everybody.admits(ip), "{ip}");
            }
        }
    }
}
