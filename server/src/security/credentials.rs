//! What a node or a tool needs to call a secured node over HTTPS.

use std::io;
use std::path::Path;
use std::sync::Arc;

use conclave_shared::api::access::TOKEN_PREFIX;
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;
use tokio::net::TcpStream;

use super::files::{invalid, read_text};
use super::tls::{self, MaybeTls};
use super::{Secret, TokenText};

/// A token, and the CA that a node's certificate must be signed by.
#[derive(Debug, Clone)]
pub struct Credentials {
    pub token: TokenText,
    config: Arc<ClientConfig>,
    /// Describes where the CA came from, for the error shown when a node has a different secret.
    source: String,
}

impl Credentials {
    /// Returns credentials that allow everything. `holder` names the node or file that has the
    /// secret, for error messages.
    #[must_use]
    pub fn root(secret: &Secret, holder: &str) -> Self {
        let roots = tls::trusting([secret.certificate().clone()]);
        Self::new(
            secret.token_key().root(),
            roots,
            format!("{holder}, which has {}", secret.id()),
        )
    }

    /// Combines a token with the CA certificates in a PEM file.
    ///
    /// # Errors
    ///
    /// The file cannot be read or contains no certificate.
    pub fn with_token(token: TokenText, ca_file: &Path) -> io::Result<Self> {
        let roots = tls::trusting(
            CertificateDer::pem_slice_iter(read_text(ca_file)?.as_bytes()).map_while(Result::ok),
        );
        if roots.is_empty() {
            return Err(invalid(
                "the file contains no certificate; create it with conclave secret certificate",
            ));
        }
        Ok(Self::new(
            token,
            roots,
            format!("the one that `{}` was made from", ca_file.display()),
        ))
    }

    fn new(token: TokenText, roots: RootCertStore, source: String) -> Self {
        let mut config = tls::client(roots).with_no_client_auth();
        config.alpn_protocols = vec![tls::HTTP.to_vec()];
        Self {
            token,
            config: Arc::new(config),
            source,
        }
    }

    /// Performs the TLS handshake with the node at `address`.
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
