//! TLS for connections to HTTPS servers outside the cluster, such as S3-compatible storage.

use std::io;
use std::path::Path;
use std::sync::Arc;

use conclave_base::platform::SYSTEM_AUTHORITIES;
use rustls::{CertificateError, ClientConfig, Error, RootCertStore};
use rustls_pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;

use super::authority::AuthorityVerifier;
use super::tls::tls_error;
use super::{AuthorityFile, MaybeTls, crypto};

/// Whom a client of such a server trusts.
#[derive(Debug)]
pub(crate) struct WebTls(Arc<ClientConfig>);

impl WebTls {
    /// Trusts the authorities in `bundle`, or else the system's. A system without a file of them, such
    /// as the container image, gets a built-in list. Blocks.
    ///
    /// # Errors
    ///
    /// The bundle cannot be read, or has no authority.
    pub(crate) fn trusting(bundle: Option<&Path>) -> io::Result<Self> {
        let read = |path: &Path| AuthorityFile::read(path).and_then(AuthorityVerifier::new);
        let verifier = match bundle {
            Some(path) => Some(read(path)?),
            None => SYSTEM_AUTHORITIES
                .into_iter()
                .find_map(|path| read(Path::new(path)).ok()),
        };
        let builder = ClientConfig::builder_with_provider(crypto::web_provider())
            .with_safe_default_protocol_versions()
            .map_err(io::Error::other)?;
        let builder = match verifier {
            Some(verifier) => builder
                .dangerous()
                .with_custom_certificate_verifier(verifier),
            None => {
                let built_in = webpki_roots::TLS_SERVER_ROOTS.iter().cloned();
                builder.with_root_certificates(RootCertStore::from_iter(built_in))
            }
        };
        Ok(Self(Arc::new(builder.with_no_client_auth())))
    }

    /// Performs the handshake with a server that must have a certificate for `host`.
    ///
    /// # Errors
    ///
    /// `InvalidInput` for a malformed name, `InvalidData` if TLS fails, or the stream's error.
    pub(crate) async fn connect<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: S,
        host: &str,
    ) -> io::Result<MaybeTls<S>> {
        let name = ServerName::try_from(host.to_owned())
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;
        let connector = TlsConnector::from(self.0.clone());
        let stream = Box::pin(connector.connect(name, stream)).await?;
        Ok(MaybeTls::Right(Box::new(stream.into())))
    }

    /// Returns true if a handshake has failed because no trusted authority has signed the certificate.
    #[must_use]
    pub(crate) fn is_unknown_authority(error: &io::Error) -> bool {
        let Some(Error::InvalidCertificate(refusal)) = tls_error(error) else {
            return false;
        };
        match refusal {
            // A bad signature is that of another authority with a trusted one's name.
            CertificateError::UnknownIssuer | CertificateError::BadSignature => true,
            // The self-signed certificates of `openssl req -x509` fail in this way.
            CertificateError::Other(other) => {
                other.0.downcast_ref() == Some(&webpki::Error::CaUsedAsEndEntity)
            }
            _ => false,
        }
    }
}
