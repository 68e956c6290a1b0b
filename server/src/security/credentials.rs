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
use super::{Secret, TokenText, crypto};

/// A token, and the CAs that a server's certificate must be signed by.
#[derive(Debug, Clone)]
pub struct Credentials {
    pub token: TokenText,
    /// The ways to verify the server, in the order in which to try them; never empty.
    verifications: Vec<Verification>,
}

/// One way to verify a server.
#[derive(Debug, Clone)]
pub struct Verification {
    config: Arc<ClientConfig>,
    /// The server is a node with its own certificate. Otherwise the certificate must have the
    /// server's host name.
    is_node: bool,
    /// Describes where the CA came from, for error messages.
    source: String,
}

impl Credentials {
    /// Returns credentials that allow everything. `holder` names the node or file that has the
    /// secret, for error messages.
    #[must_use]
    pub fn root(secret: &Secret, holder: &str) -> Self {
        let roots = crypto::trusting([secret.certificate().clone()]);
        let source = format!("{holder}, which has {}", secret.id());
        Self {
            token: secret.token_key().root(),
            verifications: vec![Verification::new(roots, true, source)],
        }
    }

    /// Adds a second possible cause to the error for another secret.
    #[must_use]
    pub fn with_proxy_advice(mut self) -> Self {
        for verification in &mut self.verifications {
            verification.source +=
                "; if it is a proxy with a certificate of its own, add -cacert FILE";
        }
        self
    }

    /// Combines a token with the CA certificates in a PEM file: those of secrets, of other
    /// authorities, or both.
    ///
    /// # Errors
    ///
    /// The file cannot be read or contains no certificate.
    pub fn with_token(token: TokenText, ca_file: &Path) -> io::Result<Self> {
        let all = crypto::trusting(
            CertificateDer::pem_slice_iter(read_text(ca_file)?.as_bytes()).map_while(Result::ok),
        );
        let (secrets, others): (Vec<_>, Vec<_>) = all
            .roots
            .into_iter()
            .partition(|root| is_of_secret(&root.subject));
        let file = ca_file.display();
        let kinds = [
            (
                secrets,
                true,
                format!("the one that `{file}` was made from"),
            ),
            (others, false, format!("`{file}`")),
        ];
        let kinds = kinds.into_iter().filter(|(roots, ..)| !roots.is_empty());
        let verifications: Vec<_> = kinds
            .map(|(roots, is_node, source)| {
                Verification::new(RootCertStore { roots }, is_node, source)
            })
            .collect();
        if verifications.is_empty() {
            return Err(invalid(
                "the file contains no certificate; create it with conclave secret certificate",
            ));
        }
        Ok(Self {
            token,
            verifications,
        })
    }

    /// Returns the ways to verify a server. Each needs a connection of its own.
    #[must_use]
    pub fn verifications(&self) -> &[Verification] {
        &self.verifications
    }
}

/// Recognises the subject of a secret's certificate: `conclave` and 16 hexadecimal digits.
fn is_of_secret(subject: &[u8]) -> bool {
    subject.split_last_chunk::<16>().is_some_and(|(start, id)| {
        start.ends_with(b"conclave ") && id.iter().all(u8::is_ascii_hexdigit)
    })
}

impl Verification {
    fn new(roots: RootCertStore, is_node: bool, source: String) -> Self {
        let mut config = tls::client_with(rustls::ALL_VERSIONS, roots).with_no_client_auth();
        config.alpn_protocols = vec![tls::HTTP.to_vec()];
        Self {
            config: Arc::new(config),
            is_node,
            source,
        }
    }

    /// Performs the TLS handshake with the server `host`, which was dialled as `address`.
    ///
    /// # Errors
    ///
    /// The handshake fails. See [`is_secret_mismatch`](super::is_secret_mismatch).
    pub async fn connect(
        &self,
        stream: TcpStream,
        host: &str,
        address: &str,
    ) -> io::Result<MaybeTls<TcpStream>> {
        match self.is_node {
            true => tls::connect(&self.config, stream, address, &self.source).await,
            false => tls::connect_by_name(&self.config, stream, host, &self.source).await,
        }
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
