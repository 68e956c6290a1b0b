//! Host name resolution.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

/// Resolves a host name. `localhost` works even without a resolver and without `/etc/hosts`, as in
/// an empty container (RFC 6761, section 6.3).
///
/// # Errors
///
/// The host name cannot be resolved.
pub async fn look_up(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    match tokio::net::lookup_host((host, port)).await {
        Ok(found) => Ok(found.collect()),
        Err(_) if host.eq_ignore_ascii_case("localhost") => Ok(loopback(port)),
        Err(error) => Err(error),
    }
}

fn loopback(port: u16) -> Vec<SocketAddr> {
    vec![
        (Ipv4Addr::LOCALHOST, port).into(),
        (Ipv6Addr::LOCALHOST, port).into(),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn localhost_is_this_machine_and_an_unknown_name_is_an_error() {
        let found = look_up("localhost", 7).await.unwrap();
        assert!(found.iter().all(|one| one.ip().is_loopback()), "{found:?}");
        assert!(loopback(7).iter().all(|one| one.ip().is_loopback()));
        assert!(look_up("no name", 7).await.is_err());
    }
}
