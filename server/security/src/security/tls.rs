//! TLS on all ports of a secured node: mutual TLS 1.3 between nodes, and TLS 1.2 or 1.3 for
//! clients.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::{fmt, io};

use conclave_shared::api::access::SecurityMode;
use parking_lot::Mutex;
use rustls::client::{Resumption, WantsClientCert};
use rustls::server::danger::ClientCertVerifier;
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

use super::authority::AuthorityVerifier;
use super::certificate::{self, INTERNAL_NAME};
use super::client_certificate::claims_in;
use super::crypto::{provider, trusting};
use super::custom::CertificateChoice;
use super::listed_clients::ListedClients;
use super::{
    AllowedName, AuthorityFile, CertificateAccess, Credentials, CustomCertificate, Secret, TokenKey,
};

/// The ALPN protocol names of the two ports.
pub(super) const HTTP: &[u8] = b"http/1.1";
const PEER: &[u8] = b"conclave";
/// Maximum number of distinct warnings logged per kind. Without a limit, anybody who can reach a
/// port could flood the log.
const MAX_WARNINGS: usize = 16;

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
    /// The first one signs.
    pub secret_ids: Vec<String>,
    /// The node also admits peers and clients without credentials.
    pub is_securing: bool,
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
    refused_clients: LoggedOnce,
    /// `None` without `-etcd-client-ca`.
    listed: Option<ListedClients>,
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
        mode: SecurityMode,
    ) -> io::Result<Self> {
        let pair = certificate::load_or_issue(secret, names, directory, mode)?;
        let own = Arc::new(certificate::verified(secret, &pair).map_err(io::Error::other)?);
        let choice = Arc::new(CertificateChoice::new(own.clone()));
        let own = Arc::new(SingleCertAndKey::from(own));
        let roots = trusting(secret.trusted());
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
        let etcd = etcd_server(optional.map_err(io::Error::other)?, &choice)?;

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
            secret_ids: secret.ids(),
            is_securing: mode == SecurityMode::Securing,
            token_key: secret.token_key(),
            credentials: Credentials::root(secret),
            certificate: pair.certificate,
            choice,
            https: Arc::new(https),
            etcd,
            peer_server: Arc::new(peer_server),
            peer_client: Arc::new(peer_client),
            unknown_names: LoggedOnce::default(),
            other_secrets: LoggedOnce::default(),
            refused_clients: LoggedOnce::default(),
            listed: None,
        })
    }

    /// Lets the etcd port, and no other, also accept the client certificates of `authority`.
    ///
    /// # Errors
    ///
    /// No certificate can be an authority.
    pub fn admit_etcd_clients(
        &mut self,
        secret: &Secret,
        mut authority: AuthorityFile,
        names: Vec<AllowedName>,
    ) -> io::Result<()> {
        authority.0.extend(secret.trusted());
        self.etcd = etcd_server(AuthorityVerifier::for_clients(authority)?, &self.choice)?;
        let secret = AuthorityVerifier::new(AuthorityFile(secret.trusted().collect()))?;
        self.listed = Some(ListedClients { secret, names });
        Ok(())
    }

    /// Judges the certificate that a client of the etcd port has shown in its handshake.
    pub fn certificate_access<S>(&self, stream: &MaybeTls<S>) -> CertificateAccess {
        let Either::Right(tls) = stream else {
            return CertificateAccess::Anonymous;
        };
        let Some([shown, issuers @ ..]) = tls.get_ref().1.peer_certificates() else {
            return CertificateAccess::Anonymous;
        };
        let listed = self
            .listed
            .as_ref()
            .and_then(|it| it.access(shown, issuers));
        listed
            .or_else(|| Some(CertificateAccess::Claims(Arc::new(claims_in(shown)?))))
            .unwrap_or(CertificateAccess::Anonymous)
    }

    /// Logs once that a common name has no permissions.
    pub fn report_unlisted(&self, name: &str) {
        self.refused_clients.warn(format!(
            "refused a client whose certificate has the common name {name:?}: to admit it, add the name to -etcd-client-allow"
        ));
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

    /// Returns true if this node must dial again without TLS after this failure of a handshake. An
    /// open node answers without TLS.
    #[must_use]
    pub fn falls_back_after(&self, error: &io::Error) -> bool {
        let cause = error.get_ref().and_then(|it| it.downcast_ref());
        self.is_securing && matches!(cause, Some(SecretMismatch::Open(_)))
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
    /// The handshake fails, or no trusted authority has signed the client's certificate.
    pub async fn accept_etcd_client<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: S,
        from: IpAddr,
        prefers_http1: bool,
    ) -> io::Result<MaybeTls<S>> {
        let mut config = self.etcd.clone();
        if prefers_http1 {
            Arc::make_mut(&mut config).alpn_protocols.reverse();
        }
        let accepted = self.accept_with(&config, stream, from).await;
        // Clients of etcd report only a timeout.
        if let Err(Some(rustls::Error::InvalidCertificate(reason))) =
            accepted.as_ref().map_err(tls_error)
        {
            let reason = super::refusal::reason(reason);
            self.refused_clients.warn(format!(
                "refused the client certificate of {from}: {reason}"
            ));
        }
        accepted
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
        format!("this node, which has {}", self.secret_ids.join(" and "))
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
        if logged.len() < MAX_WARNINGS && !logged.contains(&text) {
            tracing::warn!("{text}");
            logged.insert(text);
        }
    }
}

fn etcd_server(
    clients: Arc<dyn ClientCertVerifier>,
    choice: &Arc<CertificateChoice>,
) -> io::Result<Arc<ServerConfig>> {
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(rustls::ALL_VERSIONS)
        .map_err(io::Error::other)?
        .with_client_cert_verifier(clients)
        .with_cert_resolver(choice.clone());
    config.alpn_protocols = vec![b"h2".to_vec(), HTTP.to_vec()];
    Ok(Arc::new(config))
}

pub(super) fn client(roots: RootCertStore) -> ConfigBuilder<ClientConfig, WantsClientCert> {
    ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .expect("ring supports TLS 1.3")
        .with_root_certificates(roots)
}

/// Why a handshake has failed on a secret.
#[derive(Debug, thiserror::Error)]
enum SecretMismatch {
    #[error("{0} has another secret than {1}")]
    Other(String, String),
    #[error("{0} has no secret: it answered without TLS")]
    Open(String),
    #[error(
        "{0} does not trust the first secret of this node: add a new secret on every node before you put it first"
    )]
    NotTrusted(String),
}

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
    let mismatch = match tls_error(&error) {
        Some(rustls::Error::InvalidCertificate(_)) => {
            SecretMismatch::Other(address.to_owned(), holder.to_owned())
        }
        Some(rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType)) => {
            SecretMismatch::Open(address.to_owned())
        }
        _ => return Err(error),
    };
    Err(io::Error::other(mismatch))
}

/// Explains the error of a connection's first read. In TLS 1.3, only that read tells the caller that
/// its own certificate was refused.
#[must_use]
pub fn name_refused_secret(error: io::Error, address: &str) -> io::Error {
    match tls_error(&error) {
        Some(rustls::Error::AlertReceived(AlertDescription::UnknownCA)) => {
            io::Error::other(SecretMismatch::NotTrusted(address.to_owned()))
        }
        _ => error,
    }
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

/// Returns true when a handshake failed because this node refused the other side's certificate.
#[must_use]
pub fn is_refused_certificate(error: &io::Error) -> bool {
    matches!(tls_error(error), Some(rustls::Error::InvalidCertificate(_)))
}

pub(super) fn tls_error(error: &io::Error) -> Option<&rustls::Error> {
    error.get_ref()?.downcast_ref()
}
