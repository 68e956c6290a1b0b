//! The certificate of `-tls-cert`, which clients see instead of the node's own.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::server::{ClientHello, ParsedCertificate, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{CertificateError, RootCertStore};
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, UnixTime};

use super::certificate::INTERNAL_NAME;
use super::{crypto, files};

/// The time before the end of a certificate from which there is a warning, in seconds.
const WARNING_S: u64 = 14 * DAY_S;
const DAY_S: u64 = 24 * 60 * 60;

/// A certificate chain with its matching key.
#[derive(Debug, Clone)]
pub struct CustomCertificate {
    key: Arc<CertifiedKey>,
    /// The end of its validity, seconds since 1970.
    pub expires: u64,
}

impl PartialEq for CustomCertificate {
    fn eq(&self, other: &Self) -> bool {
        self.key.cert == other.key.cert
    }
}

impl CustomCertificate {
    /// Reads both files, which may be the same one. Blocks.
    ///
    /// # Errors
    ///
    /// A file is unreadable or incomplete, or the key belongs to another certificate. The text
    /// names the file, and never quotes its content.
    pub fn read(certificate: &Path, key: &Path) -> Result<Self, String> {
        let read = |path: &Path| {
            files::read_text(path)
                .map_err(|error| format!("cannot read `{}`: {error}", path.display()))
        };
        let (chain_text, key_text) = (read(certificate)?, read(key)?);
        let (certificate, key) = (certificate.display(), key.display());
        let chain: Result<Vec<_>, _> =
            CertificateDer::pem_slice_iter(chain_text.as_bytes()).collect();
        let chain = chain.unwrap_or_default();
        let expires = chain.first().and_then(end_of);
        let expires = expires.ok_or_else(|| {
            format!("`{certificate}` contains no complete X.509 version 3 certificate as PEM")
        })?;
        let private = PrivateKeyDer::from_pem_slice(key_text.as_bytes()).map_err(|_error| {
            format!("`{key}` contains no complete private key as PEM without a password")
        })?;
        let pair = CertifiedKey::from_der(chain, private, &crypto::provider()).map_err(|error| {
            format!(
                "the key in `{key}` does not fit the first certificate in `{certificate}`: {error}"
            )
        })?;
        Ok(Self {
            key: Arc::new(pair),
            expires,
        })
    }

    /// Returns a warning if the certificate has expired at `now_s`, or expires within 14 days.
    #[must_use]
    pub fn expiry_warning(&self, now_s: u64) -> Option<String> {
        let when = match self.expires.checked_sub(now_s) {
            None => "has expired".to_owned(),
            Some(left) if left <= WARNING_S => {
                format!("expires within {} days", left.div_ceil(DAY_S))
            }
            Some(_) => return None,
        };
        Some(format!(
            "the certificate of -tls-cert {when}: replace both files; no restart is needed"
        ))
    }
}

/// Returns the end of a certificate's validity. rustls reports it only in the error for an expired
/// certificate, so this verifies at a time after the year 9999.
fn end_of(certificate: &CertificateDer<'_>) -> Option<u64> {
    let verified = verify_server_cert_signed_by_trust_anchor(
        &ParsedCertificate::try_from(certificate).ok()?,
        &RootCertStore::empty(),
        &[],
        UnixTime::since_unix_epoch(Duration::from_secs(1 << 40)),
        &[],
    );
    match verified.err()? {
        rustls::Error::InvalidCertificate(CertificateError::ExpiredContext {
            not_after, ..
        }) => Some(not_after.as_secs()),
        _ => None,
    }
}

/// Chooses the certificate for a connection to the HTTP port.
#[derive(Debug)]
pub(super) struct CertificateChoice {
    own: Arc<CertifiedKey>,
    custom: ArcSwapOption<CertifiedKey>,
}

impl CertificateChoice {
    pub(super) fn new(own: Arc<CertifiedKey>) -> Self {
        Self {
            own,
            custom: ArcSwapOption::empty(),
        }
    }

    pub(super) fn show(&self, custom: &CustomCertificate) {
        self.custom.store(Some(custom.key.clone()));
    }

    pub(super) fn has_custom(&self) -> bool {
        self.custom.load().is_some()
    }
}

impl ResolvesServerCert for CertificateChoice {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        // Members and tools ask for the internal name, and trust only the secret.
        let custom = self
            .custom
            .load_full()
            .filter(|_| hello.server_name() != Some(INTERNAL_NAME));
        Some(custom.unwrap_or_else(|| self.own.clone()))
    }
}
