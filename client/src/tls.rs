//! Verifies servers: nodes by the certificate of their secret, and proxies by their host name.

use std::io;
use std::sync::Arc;

use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{AlertDescription, CertificateError, ClientConfig, InvalidMessage, RootCertStore};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::address::Address;
use crate::{Error, ErrorCause, ErrorKind, Result};

/// The name in every node's certificate, whatever address the node is reached at.
const NODE_NAME: &str = "conclave.internal";

/// One way to verify a server. Each needs a connection of its own.
#[derive(Debug)]
pub(crate) struct Verifier {
    config: Arc<ClientConfig>,
    is_of_secret: bool,
}

impl Verifier {
    /// Returns a verifier for the certificates of secrets in `pem`, and one for the others.
    pub(crate) fn all_of(pem: &[u8]) -> Result<Vec<Self>> {
        let mut all = RootCertStore::empty();
        all.add_parsable_certificates(CertificateDer::pem_slice_iter(pem).map_while(|it| it.ok()));
        if all.is_empty() {
            let text = "no certificate was found; create one with conclave secret certificate";
            return Err(Error::new(ErrorKind::Invalid, text));
        }
        let (secrets, others): (Vec<_>, Vec<_>) =
            (all.roots.into_iter()).partition(|root| is_of_secret(&root.subject));
        let kinds = [(secrets, true), (others, false)].into_iter();
        let kinds = kinds.filter(|(roots, _)| !roots.is_empty());
        Ok(kinds
            .map(|(roots, is_of_secret)| Self::new(RootCertStore { roots }, is_of_secret))
            .collect())
    }

    fn new(roots: RootCertStore, is_of_secret: bool) -> Self {
        #[expect(deprecated, reason = "the server uses ring too")]
        let provider = CryptoProvider {
            kx_groups: vec![ring::kx_group::X25519, ring::kx_group::SECP256R1],
            ..ring::default_provider()
        };
        let mut config = ClientConfig::builder_with_provider(Arc::new(provider))
            .with_safe_default_protocol_versions()
            .expect("ring supports TLS 1.2 and 1.3")
            .with_root_certificates(roots)
            .with_no_client_auth();
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        Self {
            config: Arc::new(config),
            is_of_secret,
        }
    }

    /// Performs the handshake. The error is `Denied` if another attempt cannot help.
    pub(crate) async fn connect(
        &self,
        stream: TcpStream,
        address: &Address,
    ) -> Result<TlsStream<TcpStream>> {
        let name = if self.is_of_secret {
            NODE_NAME
        } else {
            address.host()
        };
        let name = ServerName::try_from(name.to_owned())
            .map_err(|error| Error::new(ErrorKind::Denied, format!("{address}: {error}")))?;
        let connector = TlsConnector::from(self.config.clone());
        let connected = Box::pin(connector.connect(name, stream)).await;
        connected.map_err(|error| self.explain(&error, address))
    }

    fn explain(&self, error: &io::Error, address: &Address) -> Error {
        let denied = |text: String| Error::new(ErrorKind::Denied, text);
        match error.get_ref().and_then(|cause| cause.downcast_ref()) {
            Some(rustls::Error::InvalidCertificate(_)) if self.is_of_secret => denied(format!(
                "{address} has another secret, or is a proxy whose certificate is not trusted"
            ))
            .caused_by(ErrorCause::OtherSecret),
            Some(rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {
                denied(format!(
                    "the certificate of {address} cannot be verified: its authority is not trusted. \
                 Trust that authority, or the output of conclave secret certificate; commands take it as --cacert"
                ))
            }
            Some(rustls::Error::InvalidCertificate(reason)) => denied(format!(
                "the certificate of {address} cannot be verified: {reason}"
            )),
            Some(rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType)) => {
                denied(format!("{address} has no secret: it answered without TLS"))
            }
            Some(rustls::Error::AlertReceived(AlertDescription::NoApplicationProtocol)) => denied(
                format!("{address} is a Raft port, which does not speak HTTP"),
            )
            .caused_by(ErrorCause::RaftPort),
            _ => Error::unavailable(format!("{address}: {error}")),
        }
    }
}

/// Recognises the subject of a secret's certificate: `conclave` and 16 hexadecimal digits.
fn is_of_secret(subject: &[u8]) -> bool {
    subject.split_last_chunk::<16>().is_some_and(|(start, id)| {
        start.ends_with(b"conclave ") && id.iter().all(u8::is_ascii_hexdigit)
    })
}
