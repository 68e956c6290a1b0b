//! The certificate of `-tls-cert`, which clients see instead of the node's own.

use std::path::Path;
use std::sync::Arc;

use arc_swap::ArcSwapOption;
use conclave_shared::api::cluster::CertificateValidity;
use rustls::server::{ClientHello, ParsedCertificate, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};

use super::certificate::INTERNAL_NAME;
use super::certificate_fields::{CertificateFields, first_to_expire};
use super::{crypto, files};

/// The time before the end of a certificate or token from which there is a warning, in seconds.
pub const EXPIRY_WARNING_S: u64 = 14 * DAY_S;
const DAY_S: u64 = 24 * 60 * 60;

/// A certificate chain with its matching key.
#[derive(Debug, Clone)]
pub struct CustomCertificate {
    key: Arc<CertifiedKey>,
    /// The first and the last second of the node's certificate, since 1970.
    validity: (u64, u64),
    /// The earliest end in the chain, seconds since 1970.
    pub expires: u64,
    /// The name of the issuer whose certificate ends then, if that is before the node's own.
    expiring_issuer: Option<String>,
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
        let leaf = chain
            .first()
            .filter(|it| ParsedCertificate::try_from(*it).is_ok());
        let leaf = leaf
            .and_then(|it| CertificateFields::of(it))
            .ok_or_else(|| {
                format!("`{certificate}` contains no complete X.509 version 3 certificate as PEM")
            })?;
        let issuer = first_to_expire(&chain).filter(|it| it.validity.1 < leaf.validity.1);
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
            validity: leaf.validity,
            expires: issuer.as_ref().unwrap_or(&leaf).validity.1,
            expiring_issuer: issuer.map(|it| it.common_name.unwrap_or_default()),
        })
    }

    /// Returns when the node's certificate is valid. Its issuers do not count.
    #[must_use]
    pub const fn validity(&self) -> CertificateValidity {
        CertificateValidity {
            not_before_ms: self.validity.0 * 1_000,
            not_after_ms: self.validity.1 * 1_000 + 999,
        }
    }

    /// Returns why all clients refuse the certificate at `now_s`. Its issuers do not count, because a
    /// client may have another chain.
    #[must_use]
    pub fn invalidity(&self, now_s: u64) -> Option<&'static str> {
        match self.validity {
            (first, _) if now_s < first => Some(
                "the certificate of -tls-cert is not valid yet: wait, or check this machine's clock",
            ),
            (_, last) if now_s > last => Some(
                "the certificate of -tls-cert has expired: replace both files; no restart is needed",
            ),
            _ => None,
        }
    }

    /// Returns a warning if a certificate of the chain has expired at `now_s`, or expires within 14 days.
    #[must_use]
    pub fn expiry_warning(&self, now_s: u64) -> Option<String> {
        // An expired issuer that no client needs must not hide the end of the node's certificate.
        let (expires, issuer) = match self.validity.1 {
            own if own <= now_s + EXPIRY_WARNING_S && self.expires < now_s => (own, &None),
            _ => (self.expires, &self.expiring_issuer),
        };
        let when = match expires.checked_sub(now_s) {
            None => "has expired".to_owned(),
            Some(left) if left <= EXPIRY_WARNING_S => {
                format!("expires within {} days", left.div_ceil(DAY_S))
            }
            Some(_) => return None,
        };
        let problem = match issuer {
            None => format!("the certificate of -tls-cert {when}: replace both files"),
            Some(name) => format!(
                "the certificate {name:?} in the chain of -tls-cert {when}: replace it, or remove it if no client needs it"
            ),
        };
        Some(format!("{problem}; no restart is needed"))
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
