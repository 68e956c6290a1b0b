//! The start of a connection to the Raft port: performs the TLS handshake, or refuses a caller with
//! the wrong protocol, or with a public address and no secret.

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use conclave_core::node::Reason;
use conclave_core::raft::NodeId;
use conclave_security::security::{
    MaybeTls, NEEDS_SECRET, NodeSecurity, OpenTo, public_refusal, securing_refusal, starts_with_tls,
};
use conclave_shared::api::cause::Cause;
use parking_lot::Mutex;
use tokio::net::TcpStream;

use super::stray_http;
use crate::network::wire::{Connection, HelloAck, framed, send, set_socket_options};

/// Maximum size of the set of logged refusals. The set is cleared when full.
const MAX_LOGGED_REFUSALS: usize = 256;

pub(super) struct PeerAdmission {
    security: Option<Arc<NodeSecurity>>,
    open_to: OpenTo,
    /// Named in the error for HTTP clients that connect to this port by mistake.
    http_address: String,
    /// Refusals already logged, so that retries do not log them again.
    refusals: Mutex<BTreeSet<(NodeId, String)>>,
}

impl PeerAdmission {
    pub(in crate::network) fn new(
        http_address: &str,
        security: Option<Arc<NodeSecurity>>,
        open_to: OpenTo,
    ) -> Self {
        Self {
            security,
            open_to,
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
            (Some(security), true) => {
                return Ok(Some(framed(security.accept_peer(stream, from).await?)));
            }
            (Some(security), false) if !security.is_securing => (
                other_kind("it has no secret, and this node has one"),
                Reason::new(Cause::OtherSecret, NEEDS_SECRET),
            ),
            (None, true) => (
                other_kind("it has a secret, and this node has none"),
                Reason::new(Cause::OtherSecret, "it has no secret"),
            ),
            (_, false) if self.open_to.admits(from) => {
                return Ok(Some(framed(MaybeTls::Left(stream))));
            }
            (Some(_), false) => {
                let reason = securing_refusal(from, "start that node with the cluster's -secret");
                (reason.clone(), reason.into())
            }
            (None, false) => (public_refusal(from), public_refusal(from).into()),
        };
        self.warn_once(&format!("refused a node at {from}: {warning}"));
        let mut connection = framed(MaybeTls::Left(stream));
        send(&mut connection, &HelloAck::Refused(reason)).await?;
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
        if refusals.len() >= MAX_LOGGED_REFUSALS {
            refusals.clear();
        }
        refusals.insert((from, reason.to_owned()))
    }
}

/// Returns the warning about a caller of which only one side has a secret.
fn other_kind(difference: &str) -> String {
    format!(
        "{difference}; start all nodes with the same -secret. Only a node with -securing works \
         with both kinds"
    )
}
