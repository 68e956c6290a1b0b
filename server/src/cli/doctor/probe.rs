//! Sends a request of `conclave doctor` to one node, and classifies its failure.

use std::io;
use std::time::Duration;

use conclave_base::platform::connection_advice;
use conclave_client::{Conclave, Error, ErrorCause, ErrorKind, Response};
use conclave_security::security::Secret;

use crate::config::HostPort;

/// Logs in with the node's secret, if it has one.
#[derive(Default)]
pub(super) struct MemberProbe {
    pub(super) secret: Option<Box<Secret>>,
    /// The node also works with open members.
    pub(super) is_securing: bool,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum ProbeFailure {
    #[error("{0}")]
    NoResponse(String),
    /// A node or a proxy responded, but not with the wanted answer.
    #[error("{0}")]
    BadResponse(String),
    /// A node responded with an error, as it does until it is a member.
    #[error("{0}")]
    Refused(String),
    #[error("{0}")]
    RaftPort(String),
    /// The two sides have different secrets, or only one has a secret.
    #[error("{0}")]
    Secret(String),
}

impl MemberProbe {
    pub(super) async fn get(
        &self,
        node: &HostPort,
        path: &str,
        timeout: Duration,
    ) -> Result<Response, ProbeFailure> {
        let send = async |secret: Option<&Secret>| {
            let mut builder = Conclave::builder(&node.to_string())
                .direct()
                .timeout(timeout);
            if let Some(secret) = secret {
                builder = builder.token(secret.token_key().root().expose());
                builder = builder.certificates(secret.certificate_pem());
            }
            builder.build()?.request("GET", path).send().await
        };
        let may_be_open = |error: &Error| {
            error.kind() == ErrorKind::Denied
                && error.known_cause().is_none()
                && error.code().is_none()
        };
        let sent = match send(self.secret.as_deref()).await {
            Err(error) if self.is_securing && may_be_open(&error) => send(None).await,
            sent => sent,
        };
        sent.map_err(|error| self.classify(node, &error))
    }

    fn classify(&self, node: &HostPort, error: &Error) -> ProbeFailure {
        // The finding already names the address.
        let mut text = error.to_string().replacen(&format!("{node}: "), "", 1);
        if let Some((status, code)) = error.status().zip(error.code()) {
            text = format!("{status} {code}: {text}");
        }
        match (error.known_cause(), error.code(), &self.secret) {
            (Some(ErrorCause::RaftPort), ..) => ProbeFailure::RaftPort(text),
            (Some(ErrorCause::OtherSecret), _, Some(own)) => ProbeFailure::Secret(format!(
                "{node} has another secret than this node, which has {}",
                own.ids().join(" and ")
            )),
            (_, Some("unauthenticated"), Some(own)) => ProbeFailure::Secret(format!(
                "{node} does not trust the secret {}: add a new secret on every node before you put it first",
                own.id()
            )),
            (_, Some("unauthenticated" | "tls_required"), None) => ProbeFailure::Secret(format!(
                "{node} is secured, and no secret or token was given"
            )),
            (Some(ErrorCause::NotANode), ..) => ProbeFailure::BadResponse(text),
            (Some(ErrorCause::HostUnreachable), ..) => {
                ProbeFailure::NoResponse(text + connection_advice(io::ErrorKind::HostUnreachable))
            }
            (_, Some(_), _) => ProbeFailure::Refused(text),
            _ if error.kind() == ErrorKind::Denied => ProbeFailure::Secret(text),
            _ => ProbeFailure::NoResponse(text),
        }
    }
}
