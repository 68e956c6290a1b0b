//! Reusable connections for the requests that steer a campaign.
//!
//! Every track polls all nodes while it waits for a leader. With a new connection for each poll,
//! TLS handshakes would take CPU time from the nodes whose recovery is being measured.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use crate::http::{Client, Request, Response, SendFailure};

/// Idle clients, at most one for each track and node. Clones share them.
#[derive(Debug, Clone, Default)]
pub(super) struct ClientPool(Arc<Mutex<Vec<Client>>>);

impl ClientPool {
    pub(super) async fn send(
        &self,
        address: &str,
        request: &Request,
        timeout: Duration,
    ) -> Result<Response, SendFailure> {
        let idle = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let client = idle()
            .extract_if(.., |client| client.address() == address)
            .next();
        let mut client = client
            .unwrap_or_else(|| Client::new(address))
            .with_timeout(timeout);
        let response = client.send(request).await;
        idle().push(client);
        response
    }
}
