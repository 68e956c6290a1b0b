//! The address of a node, or of a proxy in front of nodes.

use std::fmt;

use http::Uri;

use crate::{Error, ErrorKind, Result};

const DEFAULT_PORT: u16 = 11_000;
/// The start of a token, of a private key, and of a PEM file in Base64.
const CREDENTIAL_MARKS: [&str; 3] = ["conclave_eyJ", "PRIVATE KEY-----", "LS0tLS1CRUdJTi"];

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Address {
    /// As in a URL: an IPv6 address has brackets.
    host: String,
    pub(crate) port: u16,
    /// The path below which a proxy serves the API, without a final slash.
    pub(crate) base: String,
    pub(crate) needs_tls: bool,
}

impl Address {
    /// Parses addresses that are separated by commas or white space.
    pub(crate) fn list(text: &str) -> Result<Vec<Self>> {
        // It would reach messages, the name server, or a proxy's log.
        if CREDENTIAL_MARKS.iter().any(|mark| text.contains(mark)) {
            let text = "an address contains a token or a secret; give the token separately";
            return Err(Error::new(ErrorKind::Invalid, text));
        }
        let words = text.split(|c: char| c == ',' || c.is_whitespace());
        let words: Vec<_> = words.filter(|word| !word.is_empty()).collect();
        if words.is_empty() {
            return Err(Error::new(ErrorKind::Invalid, "no address was given"));
        }
        let invalid = |word: &str| {
            // A password may stand before `@`, or after `?`.
            if word.contains(['@', '?']) {
                "an address is not host:port or a URL: it has a user or a query".to_owned()
            } else {
                format!("address `{word}` is not host:port or a URL")
            }
        };
        words
            .into_iter()
            .map(|word| {
                Self::parse(word).ok_or_else(|| Error::new(ErrorKind::Invalid, invalid(word)))
            })
            .collect()
    }

    /// Parses `host:port`, `host`, `:port` or a URL.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (rest, default_port) = match text.split_once("://") {
            None => (text, DEFAULT_PORT),
            Some(("http", rest)) => (rest, 80),
            Some(("https", rest)) => (rest, 443),
            Some(_) => return None,
        };
        let host = if rest.starts_with(':') {
            "localhost"
        } else {
            ""
        };
        let uri: Uri = format!("http://{host}{rest}").parse().ok()?;
        let host = uri.host()?;
        let port = match uri.authority()?.as_str().strip_prefix(host)? {
            "" => default_port,
            _ => uri.port_u16()?,
        };
        // A bare number is a port without its colon, which the resolver would take for an address.
        let is_number = host.bytes().all(|byte| byte.is_ascii_digit());
        (!is_number && uri.query().is_none()).then(|| Self {
            host: host.to_owned(),
            port,
            base: uri.path().trim_end_matches('/').to_owned(),
            needs_tls: text.starts_with("https://"),
        })
    }

    pub(crate) fn host(&self) -> &str {
        self.host.trim_matches(['[', ']'])
    }

    /// Returns the `Host` header. It omits the scheme's own port, because proxies route by the name.
    pub(crate) fn host_header(&self) -> String {
        match (self.needs_tls, self.port) {
            (true, 443) | (false, 80) => self.host.clone(),
            _ => self.to_string(),
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_read_as_people_write_them() {
        for (text, shown) in [
            (":11001", "localhost:11001"),
            ("n0", "n0:11000"),
            ("my_node:1", "my_node:1"),
            ("[::1]:80", "[::1]:80"),
            ("http://n0:4000/", "n0:4000"),
            (
                "https://kv.example.com/conclave/",
                "kv.example.com:443/conclave",
            ),
        ] {
            let address = Address::parse(text).unwrap();
            assert_eq!(format!("{address}{}", address.base), shown);
        }
        assert_eq!(Address::list("a:1, b:2,\r\n").unwrap().len(), 2);
        for text in ["", "11000", "a:b", "a:70000", "ftp://a", "me@a:1", "a:1?b"] {
            assert!(Address::list(text).is_err(), "{text}");
        }
    }

    #[test]
    fn the_host_header_omits_only_the_port_of_the_scheme() {
        for (text, header) in [
            ("https://kv.example.com/conclave", "kv.example.com"),
            ("http://[::1]", "[::1]"),
            ("http://n0:443", "n0:443"),
            ("n0", "n0:11000"),
        ] {
            assert_eq!(Address::parse(text).unwrap().host_header(), header);
        }
    }

    #[test]
    fn credentials_in_an_address_are_refused_and_not_repeated() {
        for text in [
            "conclave_eyJhidden.hidden",
            "a:1,https://a/conclave_eyJhidden.hidden",
            "https://me:hidden@a",
            "a:1?token=hidden",
            "-----BEGIN PRIVATE KEY-----\nhidden=",
        ] {
            let message = Address::list(text).unwrap_err().to_string();
            assert!(!message.contains("hidden"), "{message}");
            let shown = format!("{:?}", crate::Conclave::builder(text));
            assert!(!shown.contains("hidden"), "{shown}");
        }
    }
}
