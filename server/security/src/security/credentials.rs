//! What a node or a tool needs to call a secured node over HTTPS.

use std::io;
use std::path::Path;
use std::sync::Arc;

use conclave_shared::api::access::TOKEN_PREFIX;
use rustls::ClientConfig;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;
use tokio::net::TcpStream;

use super::files::{invalid, read_text};
use super::tls::{self, MaybeTls};
use super::{Secret, TokenText, crypto};

/// The token that allows everything, and the CA that a node's certificate must be signed by.
#[derive(Debug, Clone)]
pub struct Credentials {
    pub token: TokenText,
    config: Arc<ClientConfig>,
    /// Describes where the CA came from, for error messages.
    source: String,
}

impl Credentials {
    /// Returns the credentials with which a node calls the others.
    #[must_use]
    pub fn root(secret: &Secret) -> Self {
        let roots = crypto::trusting(secret.trusted());
        let mut config = tls::client(roots).with_no_client_auth();
        config.alpn_protocols = vec![tls::HTTP.to_vec()];
        Self {
            token: secret.token_key().root(),
            config: Arc::new(config),
            source: format!("this node, which has {}", secret.ids().join(" and ")),
        }
    }

    /// Performs the TLS handshake with the node that was dialled as `address`.
    ///
    /// # Errors
    ///
    /// The handshake fails. See [`is_secret_mismatch`](super::is_secret_mismatch).
    pub async fn connect(
        &self,
        stream: TcpStream,
        address: &str,
    ) -> io::Result<MaybeTls<TcpStream>> {
        tls::connect(&self.config, stream, address, &self.source).await
    }
}

/// Reads a file of PEM certificates.
///
/// # Errors
///
/// The file cannot be read or contains no certificate.
pub fn read_certificates(path: &Path) -> io::Result<String> {
    let text = read_text(path)?;
    let all =
        crypto::trusting(CertificateDer::pem_slice_iter(text.as_bytes()).map_while(Result::ok));
    match all.is_empty() {
        true => Err(invalid(
            "the file contains no certificate; create it with conclave secret certificate",
        )),
        false => Ok(text),
    }
}

impl TokenText {
    /// Reads a token from a file or a pipe.
    ///
    /// # Errors
    ///
    /// The file cannot be read or contains no token.
    pub fn read(path: &Path) -> io::Result<Self> {
        let text = read_text(path)?.trim().to_owned();
        match text.starts_with(TOKEN_PREFIX) && text.bytes().all(|byte| byte.is_ascii_graphic()) {
            true => Ok(Self(text)),
            false => Err(invalid(
                "the file must contain only the output of conclave token create",
            )),
        }
    }
}
