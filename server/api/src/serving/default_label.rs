//! Names a client that has no token and sends no label, such as `curl at 10.0.0.5`.

use std::net::IpAddr;
use std::sync::Arc;

use conclave_shared::limits::CLIENT_LABEL_BYTES;
use http::header::USER_AGENT;
use http::{HeaderMap, HeaderValue};
use parking_lot::Mutex;

/// Only this much of a `User-Agent` is read and kept.
const AGENT_BYTES: usize = 256;

/// The programs whose `User-Agent` starts with `Mozilla`. The first match counts, because Edge also
/// names Chrome, and Chrome also names Safari.
const BROWSERS: [(&str, &str); 6] = [
    ("PowerShell/", "PowerShell"),
    ("Edg/", "Edge"),
    ("OPR/", "Opera"),
    ("Firefox/", "Firefox"),
    ("Chrome/", "Chrome"),
    ("Safari/", "Safari"),
];

/// The label of one connection's writes.
#[derive(Debug)]
pub(crate) struct DefaultLabel {
    address: IpAddr,
    /// The last `User-Agent` with its label. A proxy sends several on one connection.
    last: Mutex<Option<(Vec<u8>, Arc<str>)>>,
}

impl DefaultLabel {
    pub(crate) fn new(address: IpAddr) -> Self {
        Self {
            address: address.to_canonical(),
            last: Mutex::default(),
        }
    }

    pub(crate) fn of(&self, headers: &HeaderMap) -> Arc<str> {
        let agent = headers
            .get(USER_AGENT)
            .map_or(&[][..], HeaderValue::as_bytes);
        let agent = &agent[..agent.len().min(AGENT_BYTES)];
        let mut last = self.last.lock();
        match &*last {
            Some((known, label)) if known == agent => label.clone(),
            _ => {
                let end = format!(" at {}", self.address);
                let (text, room) = (
                    String::from_utf8_lossy(agent),
                    CLIENT_LABEL_BYTES - end.len(),
                );
                let label = format!("{:.room$}{end}", program(&text));
                last.insert((agent.to_vec(), label.into())).1.clone()
            }
        }
    }
}

/// Returns the program's name without its version. The name is ASCII.
fn program(agent: &str) -> &str {
    let mut words = agent.split(|it: char| !it.is_ascii_alphanumeric() && !"-_.+".contains(it));
    match words.find(|word| !word.is_empty()) {
        None => "client",
        Some("Mozilla") => {
            let known = BROWSERS.iter().find(|(mark, _)| agent.contains(mark));
            known.map_or("browser", |(_, name)| name)
        }
        Some(name) => name,
    }
}
