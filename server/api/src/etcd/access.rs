//! Identifies the caller on a secured node: by the token in a header, else by the client certificate.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use conclave_base::runtime::clock;
use conclave_security::security::{
    CertificateAccess, MaybeTls, NodeSecurity, TokenCache, VerifiedToken, mentions_token,
    securing_refusal,
};
use conclave_shared::ErrorCode;
use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderValue};
use parking_lot::Mutex;
use tonic::{Code, Status};

use super::error::{self, StatusCause};
use crate::gateway::{Caller, GatewayError};
use crate::serving::{Edge, OpenClient};

/// Longest wait before the wall clock is read again, because it may have been set.
const CLOCK_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// One client connection of a secured node. Its calls may have different tokens.
#[derive(Debug)]
pub(super) struct EtcdClient {
    security: Arc<NodeSecurity>,
    address: IpAddr,
    is_tls: bool,
    certificate: CertificateAccess,
    last_token: Mutex<TokenCache>,
    open: OpenClient,
}

impl EtcdClient {
    pub(super) fn new<S>(
        security: Arc<NodeSecurity>,
        address: IpAddr,
        stream: &MaybeTls<S>,
    ) -> Self {
        Self {
            certificate: security.certificate_access(stream),
            security,
            address: address.to_canonical(),
            is_tls: matches!(stream, MaybeTls::Right(_)),
            last_token: Mutex::default(),
            open: OpenClient::default(),
        }
    }

    /// Returns the caller, and an error if it has no token with a valid signature.
    pub(super) fn identify(
        &self,
        edge: &Edge,
        headers: &HeaderMap,
    ) -> (Caller, Result<(), Status>) {
        let token = if self.security.is_securing && !self.has_credentials(headers) {
            let Some(public) = edge.public_caller(self.address, headers) else {
                return (Caller::open(self.address, self.is_tls), Ok(()));
            };
            let step = "use https:// with a token or a client certificate";
            let reason = securing_refusal(public, step);
            Err(error::own(Code::Unauthenticated, reason))
        } else {
            self.token(headers)
        };
        let caller = Caller::new(self.address, self.is_tls, token.as_ref().ok().cloned());
        (caller, token.map(drop))
    }

    fn has_credentials(&self, headers: &HeaderMap) -> bool {
        !matches!(self.certificate, CertificateAccess::Anonymous)
            || token_header(headers).is_some_and(|it| mentions_token(it.as_bytes()))
    }

    /// Reports a call that needs credentials and has none that count: `-securing` admits it, or its
    /// certificate's name is not listed.
    pub(super) fn report_missing_credentials(&self, edge: &Edge, headers: &HeaderMap) {
        if edge.caller().is_some_and(|caller| caller.is_open) {
            self.open.report(edge, self.address, headers);
        } else if let CertificateAccess::Unlisted(name) = &self.certificate
            && token_header(headers).is_none()
        {
            self.security.report_unlisted(name);
        }
    }

    /// Returns true if a log-in with this password gets the answer of an open node.
    pub(super) fn ignores_password(&self, password: &str) -> bool {
        self.security.is_securing && !mentions_token(password.as_bytes())
    }

    /// Returns true if the client must use TLS for the other members. Clients take their endpoints
    /// from the member list, so a plain client of a node with `-securing` needs plain addresses.
    pub(super) fn needs_https(&self) -> bool {
        self.is_tls || !self.security.is_securing
    }

    fn token(&self, headers: &HeaderMap) -> Result<Arc<VerifiedToken>, Status> {
        self.check_private()?;
        let Some(value) = token_header(headers) else {
            return match &self.certificate {
                CertificateAccess::Claims(token) | CertificateAccess::Listed(token) => {
                    Ok(token.clone())
                }
                CertificateAccess::Anonymous => Err(GatewayError::NoToken.into()),
                CertificateAccess::Unlisted(_) => Err(error::denied()),
            };
        };
        let text = value.to_str().unwrap_or_default();
        let bare = text
            .split_once(' ')
            .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
        self.verify(bare.map_or(text, |(_, token)| token))
    }

    /// Checks a token's signature.
    pub(super) fn verify(&self, text: &str) -> Result<Arc<VerifiedToken>, Status> {
        let verified = self
            .last_token
            .lock()
            .verify(&self.security.token_key, text.trim());
        verified.map_err(|_reason| error::bad_token())
    }

    /// Refuses a connection that others could read.
    pub(super) fn check_private(&self) -> Result<(), Status> {
        if self.is_tls || self.address.is_loopback() {
            Ok(())
        } else {
            Err(error::tls_required())
        }
    }
}

fn token_header(headers: &HeaderMap) -> Option<&HeaderValue> {
    headers.get("token").or_else(|| headers.get(AUTHORIZATION))
}

/// Completes in the last second of a listed certificate. Its connection must then be closed: a client
/// shows a renewed certificate only on a new connection, and a refusal does not make it open one.
pub(super) fn certificate_end(client: Option<&EtcdClient>) -> impl Future<Output = ()> + use<> {
    let expires = match client.map(|it| &it.certificate) {
        Some(CertificateAccess::Listed(token)) => token.claims.expires,
        _ => None,
    };
    async move {
        let Some(end_ms) = expires.map(|seconds| (seconds - 1) * 1_000) else {
            return std::future::pending().await;
        };
        while let Some(left_ms) = end_ms.checked_sub(clock::wall_ms()) {
            tokio::time::sleep(Duration::from_millis(left_ms).min(CLOCK_CHECK_INTERVAL)).await;
        }
    }
}

/// Returns the code under which the audit log and the metrics count a refusal of access.
pub(super) fn refusal_code(status: &Status) -> Option<ErrorCode> {
    match StatusCause::of(status) {
        Some(StatusCause::AccessRefused(code)) => Some(code),
        _ => (status.code() == Code::Unauthenticated).then_some(ErrorCode::Unauthenticated),
    }
}

#[cfg(test)]
mod tests {
    use conclave_core::node::ServiceError;

    use super::*;

    #[test]
    fn a_refusal_is_audited_by_its_cause_and_not_by_its_text() {
        for (status, code) in [
            (
                Status::from(GatewayError::NoToken),
                Some(ErrorCode::Unauthenticated),
            ),
            (error::bad_token(), Some(ErrorCode::Unauthenticated)),
            (error::bad_password(), Some(ErrorCode::Unauthenticated)),
            (error::denied(), Some(ErrorCode::Forbidden)),
            (error::tls_required(), Some(ErrorCode::TlsRequired)),
            (error::of_service(ServiceError::ReadOnly), None),
            (error::invalid("a client's text: user name is empty"), None),
        ] {
            assert_eq!(refusal_code(&status), code, "{status}");
        }
    }
}
