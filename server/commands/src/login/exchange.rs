//! The requests to `/api/login`. They always use TLS, and have no credentials.

use std::path::Path;
use std::time::Duration;

use conclave_base::runtime::clock;
use conclave_client::{Conclave, Error, ErrorKind};
use conclave_security::login::command_redirect;
use conclave_shared::api::login::{LoginGrant, LoginOffer, LoginRequest};
use tokio::time::sleep;

use crate::credentials::trusted_certificates;
use crate::tool::{Status, ToolError};

const ROUTE: &str = "/api/login";
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

pub(super) struct LoginClient {
    nodes: Conclave,
    timeout: Duration,
}

impl LoginClient {
    pub(super) fn new(
        addresses: &str,
        cacert: Option<&Path>,
        timeout: Duration,
    ) -> Result<Self, ToolError> {
        // Without a token, the other members cannot be learned.
        let builder = Conclave::builder(addresses).unguarded().direct();
        let builder = builder.certificates(trusted_certificates(cacert)?);
        let nodes = builder.timeout(timeout).build()?;
        Ok(Self { nodes, timeout })
    }

    /// Returns the address at which a person's code for these nodes must arrive.
    pub(super) fn redirect(&self) -> Result<String, ToolError> {
        let first = self.nodes.addresses().into_iter().next();
        let redirect = first.as_deref().and_then(command_redirect);
        redirect.ok_or_else(|| ToolError::new(Status::Usage, "--addr has no valid host"))
    }

    /// Returns the time for an attempt that can be repeated. A silent server leaves time for another.
    pub(super) fn attempt_timeout(&self) -> Duration {
        self.timeout / 2
    }

    pub(super) async fn offer(&self) -> Result<LoginOffer, ToolError> {
        let request = self.nodes.request("GET", ROUTE);
        let request = request.timeout(self.attempt_timeout());
        Ok(request.send().await.map_err(explain)?.json()?)
    }

    /// Exchanges a proof for a token, in one attempt for each address.
    pub(super) async fn exchange(&self, proof: &LoginRequest) -> Result<LoginGrant, ToolError> {
        let body = serde_json::to_vec(proof).expect("a request has only text");
        // A person's code works only once.
        let timeout = if proof.code.is_some() {
            self.timeout
        } else {
            self.attempt_timeout()
        };
        let request = self.nodes.request("POST", ROUTE).timeout(timeout);
        let request = request.header("content-type", "application/json");
        Ok(request.body(body).send().await.map_err(explain)?.json()?)
    }

    /// Repeats `attempt` while a server is unavailable. No attempt begins after the timeout.
    pub(super) async fn repeat<T>(
        &self,
        attempt: impl AsyncFn() -> Result<T, ToolError>,
    ) -> Result<T, ToolError> {
        let began = clock::now();
        loop {
            let result = attempt().await;
            let is_outage = matches!(&result, Err(error) if error.status == Status::Unavailable);
            if !is_outage || clock::since(began) + RETRY_INTERVAL >= self.timeout {
                return result;
            }
            sleep(RETRY_INTERVAL).await;
        }
    }
}

/// A log-in stores nothing, so its outcome is never unknown. Nor would other credentials help.
fn explain(error: Error) -> ToolError {
    let status = match error.kind() {
        ErrorKind::Denied => Status::Denied,
        ErrorKind::OutcomeUnknown => Status::Unavailable,
        _ => return error.into(),
    };
    ToolError::new(status, format!("cannot log in: {error}"))
}
