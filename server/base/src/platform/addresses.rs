//! The IP addresses under which other machines may reach this one.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

use if_addrs::Interface;

/// Returns the addresses of the connected interfaces, sorted, without loopback and link-local ones.
#[must_use]
pub fn network_addresses() -> Vec<IpAddr> {
    let all = if_addrs::get_if_addrs().unwrap_or_default();
    // The loopback interface may have further addresses, as in WSL. Their labels are `lo` or `lo:N`.
    let is_on_loopback = |interface: &Interface| {
        let name = interface.name.split(':').next();
        all.iter()
            .any(|it| it.is_loopback() && Some(it.name.as_str()) == name)
    };
    let usable = all.iter().filter(|it| {
        it.is_oper_up() && !it.is_link_local() && !it.is_loopback() && !is_on_loopback(it)
    });
    let mut addresses: Vec<_> = usable.map(Interface::ip).collect();
    addresses.sort_unstable();
    addresses.dedup();
    addresses
}

/// Returns the address that packets to `peer` would come from. Nothing is sent.
#[must_use]
pub fn source_address_for(peer: SocketAddr) -> Option<IpAddr> {
    let any: IpAddr = if peer.is_ipv4() {
        Ipv4Addr::UNSPECIFIED.into()
    } else {
        Ipv6Addr::UNSPECIFIED.into()
    };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect(peer).ok()?;
    Some(socket.local_addr().ok()?.ip())
}
