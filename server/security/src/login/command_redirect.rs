//! The address at which `conclave login` receives a person's code. Its path names the cluster's host.
//!
//! With one address for all clusters, a node could start a log-in for another cluster, and use the
//! code there. The command takes a code only at the address of the host that it calls, and a node
//! redeems a code only with the address of one of its own hosts.

use conclave_shared::api::login::COMMAND_REDIRECT;
use url::{Host, Url};

/// Returns the redirect address for a cluster at a URL or `host:port`; `None` if it is neither.
pub fn command_redirect(address: &str) -> Option<String> {
    let rest = address.split_once("://").map_or(address, |(_, rest)| rest);
    let url = Url::parse(&format!("https://{rest}")).ok()?;
    let (is_loopback, host) = match url.host()? {
        Host::Domain(name) => (name == "localhost", name.to_owned()),
        Host::Ipv4(ip) => (ip.is_loopback(), ip.to_string()),
        Host::Ipv6(ip) => (ip.is_loopback(), ip.to_string()),
    };
    Some(match is_loopback {
        true => COMMAND_REDIRECT.to_owned(),
        false => format!("{COMMAND_REDIRECT}/{host}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_host_counts() {
        for address in ["https://KV.example/ui/", "kv.example:11000"] {
            let expected = "http://localhost:11900/callback/kv.example";
            assert_eq!(command_redirect(address).unwrap(), expected);
        }
        for address in ["[::1]:1", "http://127.0.0.2", "localhost:11000"] {
            assert_eq!(command_redirect(address).unwrap(), COMMAND_REDIRECT);
        }
    }
}
