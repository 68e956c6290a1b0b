//! TLS on all ports of a secured node: mutual TLS 1.3 between nodes, and TLS 1.2 or 1.3 for
//! clients.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::{fmt, io};

use parking_lot::Mutex;
use rustls::client::{Resumption, WantsClientCert};
use rustls::server::{Acceptor, WebPkiClientVerifier};
use rustls::sign::SingleCertAndKey;
use rustls::version::TLS13;
use rustls::{
    AlertDescription, ClientConfig, ConfigBuilder, InvalidMessage, RootCertStore, ServerConfig,
};
use rustls_pki_types::{CertificateDer, ServerName};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::{LazyConfigAcceptor, TlsAcceptor, TlsConnector, TlsStream};
use tokio_util::either::Either;

use super::certificate::{self, INTERNAL_NAME};
use super::crypto::{provider, trusting};
use super::custom::CertificateChoice;
use super::{Credentials, CustomCertificate, Secret, TokenKey};

/// The ALPN protocol names of the two ports.
pub(super) const HTTP: &[u8] = b"http/1.1";
const PEER: &[u8] = b"conclave";
/// Maximum number of distinct warnings logged per kind. Without a limit, anybody who can reach a
/// port could flood the log.
const WARNINGS: usize = 16;

/// The error shown to a node without a secret when it contacts a secured node.
pub const NEEDS_SECRET: &str = "its cluster has a secret: copy the file `secret` from a member's data directory, and start with -secret";

/// A plain (`Left`) or encrypted (`Right`) stream. TLS buffers its output, so every write needs a
/// flush.
pub type MaybeTls<S> = Either<S, Box<TlsStream<S>>>;

/// Returns the underlying TCP socket.
#[must_use]
pub fn socket_of(stream: &MaybeTls<TcpStream>) -> &TcpStream {
    match stream {
        Either::Left(socket) => socket,
        Either::Right(tls) => tls.get_ref().0,
    }
}

/// Waits for the first byte without consuming it, and returns true if it begins a TLS handshake.
///
/// # Errors
///
/// The connection fails.
pub async fn starts_with_tls(stream: &TcpStream) -> io::Result<bool> {
    let mut first = [0];
    stream.peek(&mut first).await?;
    Ok(first == [0x16])
}

/// The keys and TLS settings of a secured node.
pub struct NodeSecurity {
    pub secret_id: String,
    pub token_key: TokenKey,
    /// For this node's HTTPS requests to other nodes.
    pub credentials: Credentials,
    certificate: CertificateDer<'static>,
    choice: Arc<CertificateChoice>,
    https: Arc<ServerConfig>,
    etcd: Arc<ServerConfig>,
    peer_server: Arc<ServerConfig>,
    peer_client: Arc<ClientConfig>,
    unknown_names: LoggedOnce,
    other_secrets: LoggedOnce,
}

impl fmt::Debug for NodeSecurity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

impl NodeSecurity {
    /// Loads or issues the node's certificate for `names`.
    ///
    /// # Errors
    ///
    /// The certificate cannot be issued.
    pub fn new(
        secret: &Secret,
        names: &BTreeSet<String>,
        directory: Option<&Path>,
    ) -> io::Result<Self> {
        let pair = certificate::load_or_issue(secret, names, directory)?;
        let own = Arc::new(certificate::verified(secret, &pair).map_err(io::Error::other)?);
        let choice = Arc::new(CertificateChoice::new(own.clone()));
        let own = Arc::new(SingleCertAndKey::from(own));
        let roots = trusting([secret.certificate().clone()]);
        let server = |versions| {
            ServerConfig::builder_with_provider(provider())
                .with_protocol_versions(versions)
                .map_err(io::Error::other)
        };

        let mut https = server(rustls::ALL_VERSIONS)?
            .with_no_client_auth()
            .with_cert_resolver(choice.clone());
        // `curl --http1.0` offers only `http/1.0` in ALPN.
        https.alpn_protocols = vec![HTTP.to_vec(), b"http/1.0".to_vec()];

        let members =
            WebPkiClientVerifier::builder_with_provider(Arc::new(roots.clone()), provider());
        let optional = members.clone().allow_unauthenticated().build();
        let mut etcd = server(rustls::ALL_VERSIONS)?
            .with_client_cert_verifier(optional.map_err(io::Error::other)?)
            .with_cert_resolver(choice.clone());
        etcd.alpn_protocols = vec![b"h2".to_vec(), HTTP.to_vec()];

        let only_newest = [&TLS13];
        let mut peer_server = server(&only_newest)?
            .with_client_cert_verifier(members.build().map_err(io::Error::other)?)
            .with_cert_resolver(own.clone());
        peer_server.alpn_protocols = vec![PEER.to_vec()];
        // Disable session resumption. All nodes have the same TLS name, so a ticket would often be
        // offered to the wrong node.
        peer_server.send_tls13_tickets = 0;

        let mut peer_client = client(roots).with_client_cert_resolver(own);
        peer_client.alpn_protocols = vec![PEER.to_vec()];
        peer_client.resumption = Resumption::disabled();

        Ok(Self {
            secret_id: secret.id().to_owned(),
            token_key: secret.token_key(),
            credentials: Credentials::root(secret),
            certificate: pair.certificate,
            choice,
            https: Arc::new(https),
            etcd: Arc::new(etcd),
            peer_server: Arc::new(peer_server),
            peer_client: Arc::new(peer_client),
            unknown_names: LoggedOnce::default(),
            other_secrets: LoggedOnce::default(),
        })
    }

    /// Shows clients another certificate on new connections.
    pub fn show(&self, custom: &CustomCertificate) {
        self.choice.show(custom);
    }

    /// Performs the TLS handshake with the Raft port at `address`.
    ///
    /// # Errors
    ///
    /// The handshake fails. See [`is_secret_mismatch`].
    pub async fn connect_peer(
        &self,
        stream: TcpStream,
        address: &str,
    ) -> io::Result<MaybeTls<TcpStream>> {
        connect(&self.peer_client, stream, address, &self.holder()).await
    }

    /// Performs the TLS handshake on the Raft port.
    ///
    /// # Errors
    ///
    /// The handshake fails, or the other side is not a node with this secret.
    pub async fn accept_peer(
        &self,
        stream: TcpStream,
        from: IpAddr,
    ) -> io::Result<MaybeTls<TcpStream>> {
        let accepted = Box::pin(TlsAcceptor::from(self.peer_server.clone()).accept(stream)).await;
        let stream = accepted.inspect_err(|error| self.report_other_secret(error, from))?;
        match stream.get_ref().1.peer_certificates() {
            Some([first, ..]) if certificate::has_name(first, INTERNAL_NAME) => {
                Ok(Either::Right(Box::new(stream.into())))
            }
            _ => Err(io::Error::other(
                "the certificate does not belong to a node",
            )),
        }
    }

    /// Performs the TLS handshake on the HTTP port.
    ///
    /// # Errors
    ///
    /// The handshake fails.
    pub async fn accept_client<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: S,
        from: IpAddr,
    ) -> io::Result<MaybeTls<S>> {
        self.accept_with(&self.https, stream, from).await
    }

    /// Performs the TLS handshake on the etcd port, where a client may show a certificate.
    ///
    /// # Errors
    ///
    /// The handshake fails, or the secret has not signed the client's certificate.
    pub async fn accept_etcd_client<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: S,
        from: IpAddr,
    ) -> io::Result<MaybeTls<S>> {
        self.accept_with(&self.etcd, stream, from).await
    }

    async fn accept_with<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        config: &Arc<ServerConfig>,
        stream: S,
        from: IpAddr,
    ) -> io::Result<MaybeTls<S>> {
        let start = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
        let name = start.client_hello().server_name().map(str::to_owned);
        if let Some(name) = name.as_ref().filter(|name| {
            !self.choice.has_custom() && !certificate::has_name(&self.certificate, name)
        }) {
            self.unknown_names.warn(format!(
                "a client asked for {name}, which is not in this node's certificate: add it to -hosts"
            ));
        }
        let accepted = start.into_stream(config.clone()).await;
        if let (Err(error), Some(INTERNAL_NAME)) = (&accepted, name.as_deref()) {
            self.report_other_secret(error, from);
        }
        Ok(Either::Right(Box::new(accepted?.into())))
    }

    fn holder(&self) -> String {
        format!("this node, which has {}", self.secret_id)
    }

    fn report_other_secret(&self, error: &io::Error, from: IpAddr) {
        if let Some(
            rustls::Error::AlertReceived(AlertDescription::UnknownCA)
            | rustls::Error::InvalidCertificate(_),
        ) = tls_error(error)
        {
            self.other_secrets
                .warn(format!("{from} has another secret than {}", self.holder()));
        }
    }
}

/// Remembers warnings, so that each is logged only once.
#[derive(Default)]
struct LoggedOnce(Mutex<BTreeSet<String>>);

impl LoggedOnce {
    fn warn(&self, text: String) {
        let mut logged = self.0.lock();
        if logged.len() < WARNINGS && !logged.contains(&text) {
            tracing::warn!("{text}");
            logged.insert(text);
        }
    }
}

pub(super) fn client(roots: RootCertStore) -> ConfigBuilder<ClientConfig, WantsClientCert> {
    ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .expect("ring supports TLS 1.3")
        .with_root_certificates(roots)
}

#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct SecretMismatch(String);

/// Performs a client's handshake. `holder` describes the caller's own secret in error messages.
pub(super) async fn connect(
    config: &Arc<ClientConfig>,
    stream: TcpStream,
    address: &str,
    holder: &str,
) -> io::Result<MaybeTls<TcpStream>> {
    let name = ServerName::try_from(INTERNAL_NAME).map_err(io::Error::other)?;
    let error = match Box::pin(TlsConnector::from(config.clone()).connect(name, stream)).await {
        Ok(stream) => return Ok(Either::Right(Box::new(stream.into()))),
        Err(error) => error,
    };
    let text = match tls_error(&error) {
        Some(rustls::Error::InvalidCertificate(_)) => {
            format!("{address} has another secret than {holder}")
        }
        Some(rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType)) => {
            format!("{address} has no secret: it answered without TLS")
        }
        _ => return Err(error),
    };
    Err(io::Error::other(SecretMismatch(text)))
}

/// Returns true when a handshake failed because the other node has another secret or none. A retry
/// cannot help.
#[must_use]
pub fn is_secret_mismatch(error: &io::Error) -> bool {
    error
        .get_ref()
        .is_some_and(|cause| cause.is::<SecretMismatch>())
}

/// Returns true when a handshake failed because it reached the Raft port instead of the HTTP port,
/// or the reverse.
#[must_use]
pub fn is_other_protocol(error: &io::Error) -> bool {
    tls_error(error)
        == Some(&rustls::Error::AlertReceived(
            AlertDescription::NoApplicationProtocol,
        ))
}

fn tls_error(error: &io::Error) -> Option<&rustls::Error> {
    error.get_ref()?.downcast_ref()
}
