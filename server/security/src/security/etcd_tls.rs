//! TLS for connections to a real etcd, with the files that `etcdctl` takes.

use std::io;
use std::sync::Arc;

use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{AlertDescription, CertificateError, ClientConfig, InconsistentKeys};
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{PrivateKeyDer, ServerName};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::authority::{AuthorityVerifier, certificates_in};
use super::files::invalid;
use super::tls::tls_error;
use super::{AuthorityFile, MaybeTls, crypto};

/// Whom a client of etcd trusts, and the certificate that it shows.
#[derive(Debug, Clone)]
pub struct EtcdTls(ClientConfig);

impl EtcdTls {
    /// Returns the settings of a client without a certificate.
    ///
    /// # Errors
    ///
    /// None of the certificates can be an authority.
    pub fn trusting(authority: AuthorityFile) -> io::Result<Self> {
        let mut config = ClientConfig::builder_with_provider(crypto::provider())
            .with_safe_default_protocol_versions()
            .map_err(io::Error::other)?
            .dangerous()
            .with_custom_certificate_verifier(AuthorityVerifier::new(authority)?)
            .with_no_client_auth();
        config.alpn_protocols = vec![b"h2".to_vec()];
        Ok(Self(config))
    }

    /// Adds a client certificate.
    ///
    /// # Errors
    ///
    /// A text is incomplete, or the key belongs to another certificate. The error never quotes them.
    pub fn show(&mut self, chain_pem: &str, key_pem: &str) -> io::Result<()> {
        let keys = self.0.crypto_provider().key_provider;
        let key = PrivateKeyDer::from_pem_slice(key_pem.as_bytes())
            .map_err(|_error| invalid("the key must be PEM, without a password"))?;
        let key = keys.load_private_key(key).map_err(io::Error::other)?;
        let pair = CertifiedKey::new(certificates_in(chain_pem)?, key);
        // Other errors mean that rustls cannot read the certificate, which etcd may still accept.
        if pair.keys_match() == Err(InconsistentKeys::KeyMismatch.into()) {
            return Err(invalid("the key belongs to another certificate"));
        }
        self.0.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(pair));
        Ok(())
    }

    /// Performs the handshake with a server that must have a certificate for `host`.
    ///
    /// # Errors
    ///
    /// The handshake fails.
    pub async fn connect(&self, stream: TcpStream, host: &str) -> io::Result<MaybeTls<TcpStream>> {
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let connector = TlsConnector::from(Arc::new(self.0.clone()));
        let stream = Box::pin(connector.connect(name, stream)).await?;
        Ok(MaybeTls::Right(Box::new(stream.into())))
    }

    /// Returns true if [`Self::connect`] has probably failed for lack of an algorithm. A server whose
    /// own key fits none of the offered algorithms names no reason.
    #[must_use]
    pub fn lacks_algorithm(error: &io::Error) -> bool {
        matches!(
            tls_error(error),
            Some(
                rustls::Error::AlertReceived(AlertDescription::HandshakeFailure)
                    | rustls::Error::InvalidCertificate(
                        CertificateError::UnsupportedSignatureAlgorithmContext { .. }
                            | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. }
                    )
            )
        )
    }
}
