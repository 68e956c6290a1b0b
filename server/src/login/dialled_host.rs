//! Binds the proof of `conclave login` to the host that the command has dialled.
//!
//! All clusters share the command's redirect address. So a node could offer the client id of another
//! cluster, and redeem the person's code there. The verifier therefore ends with a mark of the host.
//! Nobody can change the verifier, because the ID token's nonce follows from it.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use sha2::{Digest as _, Sha256};
use url::{Host, Url};

/// Returns the end of a verifier for a URL or `host:port`; `None` if the address is neither.
pub(crate) fn host_mark(address: &str) -> Option<String> {
    let rest = address.split_once("://").map_or(address, |(_, rest)| rest);
    let url = Url::parse(&format!("https://{rest}")).ok()?;
    let host = match url.host()? {
        Host::Ipv4(ip) if ip.is_loopback() => "localhost",
        Host::Ipv6(ip) if ip.is_loopback() => "localhost",
        _ => url.host_str()?,
    };
    let digest = BASE64_URL_SAFE_NO_PAD.encode(Sha256::digest(host));
    Some(format!("~{digest}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_host_counts() {
        let mark = |address| host_mark(address).unwrap();
        assert_eq!(mark("https://KV.example/ui/"), mark("kv.example:11000"));
        assert_eq!(mark("[::1]:1"), mark("http://127.0.0.2"));
        assert_ne!(mark("kv.example:1"), mark("staging.kv.example:1"));
    }
}
