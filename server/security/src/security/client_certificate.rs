//! Client certificates for the etcd API, for programs that cannot send a token.
//!
//! A URI name in the certificate holds a token's claims. It never holds the token, because
//! certificates are public. Without a DNS name, the certificate cannot pass for a node's.

use std::io;
use std::path::Path;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use conclave_shared::api::access::TokenClaims;
use rcgen::{ExtendedKeyUsagePurpose, SanType};
use rustls_pki_types::CertificateDer;

use super::{Secret, VerifiedToken, certificate, files};

const CLAIMS_URI: &str = "conclave:claims:";

impl Secret {
    /// Writes a new key and its certificate to a new private file.
    ///
    /// # Errors
    ///
    /// The file exists or cannot be written.
    pub fn write_client_certificate(&self, claims: &TokenClaims, path: &Path) -> io::Result<()> {
        let uri = format!("{CLAIMS_URI}{}", BASE64.encode(serde_json::to_vec(claims)?));
        let mut params = certificate::never_expiring(&claims.name);
        params.subject_alt_names = vec![SanType::URI(uri.try_into().map_err(io::Error::other)?)];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        files::create_private(path, certificate::sign(self, params)?.to_pem().as_bytes())
    }
}

/// Returns the claims in a certificate. The caller has checked that the secret signed it.
pub(super) fn claims_in(shown: &CertificateDer<'_>) -> Option<VerifiedToken> {
    let parsed = webpki::EndEntityCert::try_from(shown).ok()?;
    let claims = parsed
        .valid_uri_names()
        .find_map(|uri| uri.strip_prefix(CLAIMS_URI))?;
    VerifiedToken::of_signed(&BASE64.decode(claims).ok()?).ok()
}
