//! The start of a connection to the Raft port: performs the TLS handshake, or refuses a caller with
//! the wrong protocol.

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::net::TcpStream;

use super::stray_http;
use crate::network::wire::{Connection, HelloAck, framed, send, set_socket_options};
use crate::raft::NodeId;
use crate::security::{MaybeTls, NEEDS_SECRET, NodeSecurity, starts_with_tls};

/// Maximum size of the set of logged refusals. The set is cleared when full.
const REFUSALS: usize = 256;

pub(super) struct PeerAdmission {
    security: Option<Arc<NodeSecurity>>,
    /// Named in the error for HTTP clients that connect to this port by mistake.
    http_address: String,
    /// Refusals already logged, so that retries do not log them again.
    refusals: Mutex<BTreeSet<(NodeId, String)>>,
}

impl PeerAdmission {
    pub(in crate::network) fn new(http_address: &str, security: Option<Arc<NodeSecurity>>) -> Self {
        Self {
            security,
            http_address: http_address.to_owned(),
            refusals: Mutex::default(),
        }
    }

    /// Returns the connection, or `None` if the caller was refused. A secured node decodes no frame
    /// from a caller without the secret, unless it runs with `-securing`.
    pub(in crate::network) async fn admit(
        &self,
        stream: TcpStream,
        from: IpAddr,
    ) -> io::Result<Option<Connection>> {
        // TCP health checks close the connection without sending anything.
        if stream.peek(&mut [0]).await? == 0 {
            return Ok(None);
        }
        if stray_http::looks_like_http(&stream).await? {
            return self.refuse_http(stream, from).await.map(|()| None);
        }
        set_socket_options(&stream)?;
        let (warning, reason) = match (&self.security, starts_with_tls(&stream).await?) {
            (None, false) => return Ok(Some(framed(MaybeTls::Left(stream)))),
            (Some(security), true) => {
                return Ok(Some(framed(security.accept_peer(stream, from).await?)));
            }
            (Some(security), false) if security.is_securing => {
                return Ok(Some(framed(MaybeTls::Left(stream))));
            }
            (Some(_), false) => ("it has no secret, and this node has one", NEEDS_SECRET),
            (None, true) => (
                "it has a secret, and this node has none",
                "it has no secret",
            ),
        };
        self.warn_once(&format!(
            "refused a node at {from}: {warning}; start all nodes with the same -secret. \
             Only a node with -securing works with both kinds"
        ));
        let mut connection = framed(MaybeTls::Left(stream));
        send(&mut connection, &HelloAck::Refused(reason.to_owned())).await?;
        // Closing with unread input would reset the connection, and the caller could lose the
        // refusal.
        tokio::io::copy(connection.get_mut(), &mut tokio::io::sink()).await?;
        Ok(None)
    }

    async fn refuse_http(&self, mut stream: TcpStream, from: IpAddr) -> io::Result<()> {
        let Some(method) = stray_http::read_method(&mut stream).await? else {
            return Ok(());
        };
        let http = &self.http_address;
        self.warn_once(&format!(
            "{from} sent an HTTP request to the Raft port; the HTTP address is {http}"
        ));
        let scheme = if self.security.is_some() {
            "https"
        } else {
            "http"
        };
        stray_http::refuse(stream, &method, &format!("{scheme}://{http}")).await
    }

    fn warn_once(&self, text: &str) {
        if self.is_first(0, text) {
            tracing::warn!("{text}");
        }
    }

    /// Returns true the first time that node `from` is refused for `reason`, so that the refusal is
    /// logged only once.
    pub(in crate::network) fn is_first(&self, from: NodeId, reason: &str) -> bool {
        let mut refusals = self.refusals.lock();
        if refusals.len() >= REFUSALS {
            refusals.clear();
        }
        refusals.insert((from, reason.to_owned()))
    }
}
