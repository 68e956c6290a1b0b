//! Parses and resolves `host:port` addresses.

use std::fmt;
use std::net::SocketAddr;

use conclave_base::util::hosts;
use conclave_base::util::text::escape_controls;

/// `host:port`; an empty host means `localhost`, as in `-join :11000`.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct HostPort {
    pub host: String,
    pub port: u16,
}

/// A string that is not a valid `host:port`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("address `{text}` is not host:port")]
pub(crate) struct InvalidAddress {
    text: String,
}

impl std::str::FromStr for HostPort {
    type Err = InvalidAddress;

    fn from_str(text: &str) -> Result<Self, InvalidAddress> {
        let invalid = || InvalidAddress {
            text: escape_controls(text),
        };
        let bare = text
            .strip_prefix("http://")
            .or_else(|| text.strip_prefix("https://"))
            .unwrap_or(text)
            .trim_end_matches('/');
        let (host, port) = bare.rsplit_once(':').ok_or_else(invalid)?;
        let port = port.parse().map_err(|_not_a_port| invalid())?;
        let unbracketed = host
            .strip_prefix('[')
            .and_then(|host| host.strip_suffix(']'));
        let host = match (host, unbracketed) {
            ("", _) => "localhost",
            _ if host.contains(char::is_control) => return Err(invalid()),
            (_, Some(host)) => host,
            (host, None) if host.contains([':', '/', ' ']) => return Err(invalid()),
            (host, None) => host,
        };
        Ok(Self {
            host: host.to_owned(),
            port,
        })
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.contains(':') {
            true => write!(f, "[{}]:{}", self.host, self.port),
            false => write!(f, "{}:{}", self.host, self.port),
        }
    }
}

impl HostPort {
    /// Returns true for `0.0.0.0` and `::`, which cannot be dialled.
    #[must_use]
    pub(crate) fn is_unspecified(&self) -> bool {
        self.host
            .parse::<std::net::IpAddr>()
            .is_ok_and(|ip| ip.is_unspecified())
    }

    /// Returns true for `localhost` and loopback addresses, which other machines cannot reach.
    #[must_use]
    pub(crate) fn is_loopback(&self) -> bool {
        let ip = self.host.parse::<std::net::IpAddr>();
        ip.map_or(self.host == "localhost", |ip| ip.is_loopback())
    }

    /// Resolves the host to every address it has.
    ///
    /// # Errors
    ///
    /// The host name cannot be resolved.
    pub(crate) async fn resolve(&self) -> std::io::Result<Vec<SocketAddr>> {
        let mut found = hosts::look_up(&self.host, self.port).await?;
        found.sort_unstable();
        found.dedup();
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_of_the_projects_parse() {
        for (text, shown) in [
            (":11000", "localhost:11000"),
            ("localhost:11001", "localhost:11001"),
            ("raft-cluster-host-01:8091", "raft-cluster-host-01:8091"),
            ("http://localhost:4000", "localhost:4000"),
            ("http://localhost:4000/", "localhost:4000"),
            ("https://n0:11000", "n0:11000"),
            ("[::1]:80", "[::1]:80"),
        ] {
            assert_eq!(text.parse::<HostPort>().unwrap().to_string(), shown);
        }
    }

    #[test]
    fn what_is_no_address_is_refused() {
        for text in [
            "",
            "11000",
            "a:b",
            "a:70000",
            "::1:80",
            "a b:80",
            "ftp://a:80",
        ] {
            assert!(text.parse::<HostPort>().is_err(), "{text}");
        }
    }

    #[test]
    fn unspecified_addresses_are_noticed() {
        assert!("0.0.0.0:1".parse::<HostPort>().unwrap().is_unspecified());
        assert!("[::]:1".parse::<HostPort>().unwrap().is_unspecified());
        assert!(!"localhost:1".parse::<HostPort>().unwrap().is_unspecified());
    }
}
