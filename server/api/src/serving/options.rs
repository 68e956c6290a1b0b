//! Settings of both client ports.

use std::sync::Arc;
use std::time::Duration;

use conclave_security::security::{NodeSecurity, OpenTo};

use super::HostCheck;

/// Limits of the listener and its connections.
#[derive(Debug, Clone)]
pub struct HttpOptions {
    /// Maximum concurrent connections across all clients; further connections wait to be accepted.
    pub max_connections: usize,
    /// The node's limit of change streams. One HTTP/2 connection may carry all of them.
    pub max_streams: usize,
    /// Timeout for receiving a request's headers. It also closes idle connections.
    pub header_timeout: Duration,
    /// Maximum size of the request line and headers, in bytes. Larger requests get a 431.
    pub max_header_bytes: usize,
    /// Idle timeout while reading a request body. Exceeding it results in a 408.
    pub body_idle_timeout: Duration,
    /// Timeout for a client that stops reading a response.
    pub write_idle_timeout: Duration,
    /// Longest time that a request for a stream waits for a node that is starting.
    pub starting_wait: Duration,
    /// An event stream is closed after waiting this long for the node to start or for a leader.
    pub stream_wait: Duration,
    /// Interval of keep-alive comments on a waiting stream. Proxies close connections that idle for
    /// 30 to 60 s.
    pub stream_comment: Duration,
    /// Time that running requests get to finish when the node stops.
    pub stop_grace: Duration,
    /// Memory for all large requests in flight, in bytes; `None` for no limit.
    pub request_bytes: Option<u64>,
    /// Whether client writes are refused.
    pub read_only: bool,
    /// TLS settings and the token key; `None` for an open node (one without a secret).
    pub security: Option<Arc<NodeSecurity>>,
    pub open_to: OpenTo,
    /// Protection against DNS rebinding; `None` if every client needs credentials.
    pub host_check: Option<HostCheck>,
}

impl Default for HttpOptions {
    fn default() -> Self {
        Self {
            max_connections: 4_096,
            max_streams: 2_048,
            header_timeout: Duration::from_secs(10),
            max_header_bytes: 64 << 10,
            body_idle_timeout: Duration::from_secs(30),
            write_idle_timeout: Duration::from_secs(30),
            starting_wait: Duration::from_secs(20),
            stream_wait: Duration::from_secs(600),
            stream_comment: Duration::from_secs(5),
            stop_grace: Duration::from_secs(5),
            request_bytes: None,
            read_only: false,
            security: None,
            open_to: OpenTo::PrivateAddresses,
            host_check: None,
        }
    }
}
