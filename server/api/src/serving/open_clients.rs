//! Reports the clients that a node with `-securing` admits without credentials, so that the operator
//! sees who would be locked out.

use std::collections::HashSet;
use std::net::IpAddr;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use conclave_base::runtime::clock;
use conclave_core::metrics::Metrics;
use http::HeaderMap;
use http::header::USER_AGENT;
use parking_lot::Mutex;

use super::Edge;

/// Each address is logged once in this period.
const LOG_INTERVAL: Duration = Duration::from_secs(3_600);
/// Maximum number of addresses logged in one period. The metrics count all clients.
const MAX_ADDRESSES: usize = 4_096;

/// The addresses that were logged in the current period, and the start of that period. An open node
/// keeps the public addresses that it refuses here.
#[derive(Debug, Default)]
pub(super) struct OpenClientLog(Mutex<(HashSet<IpAddr>, Option<Instant>)>);

impl OpenClientLog {
    pub(super) fn is_due(&self, address: IpAddr, now: Instant) -> bool {
        let (logged, start) = &mut *self.0.lock();
        if start.is_none_or(|start| now.duration_since(start) >= LOG_INTERVAL) {
            logged.clear();
            *start = Some(now);
        }
        logged.len() < MAX_ADDRESSES && logged.insert(address)
    }
}

/// Counts a connection from its first request without credentials until it closes. A count of
/// requests alone would miss a watch that began long ago.
#[derive(Debug, Default)]
pub(crate) struct OpenClient(OnceLock<Metrics>);

impl OpenClient {
    /// Records a request that a secured node would refuse.
    pub(crate) fn report(&self, edge: &Edge, from: IpAddr, headers: &HeaderMap) {
        let metrics = self.0.get_or_init(|| {
            edge.metrics().open_clients_changed(1);
            edge.metrics().clone()
        });
        metrics.open_request();
        if edge.open_clients().is_due(from, clock::now()) {
            let program = headers.get(USER_AGENT).and_then(|it| it.to_str().ok());
            tracing::warn!(
                "admitted a client without credentials from {from} ({:.60}): give it a token before you remove -securing",
                program.unwrap_or("unknown program")
            );
        }
    }
}

impl Drop for OpenClient {
    fn drop(&mut self) {
        if let Some(metrics) = self.0.get() {
            metrics.open_clients_changed(-1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_logged_once_an_hour_and_their_number_is_limited() {
        let (log, start) = (OpenClientLog::default(), clock::now());
        let due = |count: u32, now| {
            (0..count)
                .filter(|number| log.is_due(number.to_be_bytes().into(), now))
                .count()
        };
        assert_eq!(due(2, start), 2);
        assert_eq!(due(3, start + LOG_INTERVAL / 2), 1);
        assert_eq!(due(10_000, start + LOG_INTERVAL), MAX_ADDRESSES);
    }
}
