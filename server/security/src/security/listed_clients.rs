//! Clients whose certificates the authority of `-etcd-client-ca` has signed.
//!
//! Only the common name of such a certificate counts. The authority can write anything into it, so
//! claims are read only from certificates that the secret has signed.

use std::sync::Arc;

use conclave_shared::api::access::{Permission, TOKEN_PREFIX, TokenClaims};
use conclave_shared::api::tokens::TokenKind;
use rustls::server::danger::ClientCertVerifier as _;
use rustls_pki_types::{CertificateDer, UnixTime};

use super::VerifiedToken;
use super::authority::AuthorityVerifier;
use super::certificate_fields::{CertificateFields, first_to_expire};

/// RFC 5280 allows 64 characters, but Go's tools also sign whole host names.
const NAME_BYTES: usize = 255;

/// Checks the name of a token, or the common name of a certificate.
///
/// # Errors
///
/// The text cannot be a name.
pub fn client_name(name: &str) -> Result<String, &'static str> {
    // `eyJ` is the start of a JSON object in base64.
    if name
        .strip_prefix(TOKEN_PREFIX)
        .is_some_and(|rest| rest.starts_with("eyJ"))
    {
        Err("this is a token; give the token's name")
    } else if !(1..=NAME_BYTES).contains(&name.len()) || name.contains(char::is_control) {
        Err("a name must have 1 to 255 bytes and no control characters")
    } else {
        Ok(name.to_owned())
    }
}

/// One entry of `-etcd-client-allow`. The entries of one name add up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AllowedName {
    pub name: String,
    pub allow: Vec<Permission>,
}

/// What a client's certificate is worth.
#[derive(Debug)]
pub enum CertificateAccess {
    /// There is no certificate, or one of the secret without claims.
    Anonymous,
    /// The secret has signed these claims.
    Claims(Arc<VerifiedToken>),
    /// The permissions of the common name, until the certificate expires.
    Listed(Arc<VerifiedToken>),
    /// This common name has no permissions.
    Unlisted(String),
}

pub(super) struct ListedClients {
    pub(super) secret: Arc<AuthorityVerifier>,
    pub(super) names: Vec<AllowedName>,
}

impl ListedClients {
    /// Judges a certificate that the handshake has accepted; `None` if the secret has signed it.
    pub(super) fn access(
        &self,
        shown: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
    ) -> Option<CertificateAccess> {
        if self
            .secret
            .verify_client_cert(shown, &[], UnixTime::now())
            .is_ok()
        {
            return None;
        }
        let (name, last_second) = CertificateFields::of(shown)
            .and_then(|it| Some((it.common_name?, it.validity.1)))
            .unwrap_or_default();
        let entries = self.names.iter().filter(|entry| entry.name == name);
        let allow: Vec<_> = entries.flat_map(|entry| entry.allow.clone()).collect();
        if allow.is_empty() {
            return Some(CertificateAccess::Unlisted(name));
        }
        let claims = TokenClaims {
            name,
            allow,
            expires: Some(last_second + 1),
        };
        Some(CertificateAccess::Listed(Arc::new(VerifiedToken {
            issuers_expire: first_to_expire(issuers).map(|it| it.validity.1 + 1),
            // A revocation also counts for `root`, the usual name of etcd's administrator.
            ..VerifiedToken::new(claims, TokenKind::Certificate)
        })))
    }
}
