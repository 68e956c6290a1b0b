//! Secured clusters in tests. The harness's clients use HTTPS and an `admin` token for every port
//! that has a secret.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, LazyLock, PoisonError, RwLock};

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, RootCertStore};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_util::either::Either;

use crate::cluster::{TestNode, conclave};
use crate::settings;

/// The secrets of clusters built with `Builder::secured`, keyed by each node's HTTP port.
static BY_PORT: RwLock<BTreeMap<u16, Arc<TestSecret>>> = RwLock::new(BTreeMap::new());
/// The default secret for every node, from `CONCLAVE_TEST_SECRET`.
static OF_ALL: LazyLock<Option<Arc<TestSecret>>> =
    LazyLock::new(|| settings::secret().map(|file| TestSecret::open(conclave(), &file)));

/// A plain or encrypted connection to a node's HTTP port.
pub type NodeStream = Either<TcpStream, Box<TlsStream<TcpStream>>>;

/// A cluster secret file, with the admin token and TLS configuration derived from it.
#[derive(Debug)]
pub struct TestSecret {
    pub file: PathBuf,
    /// The server that made the secret, and makes its tokens.
    binary: PathBuf,
    admin_token: String,
    tls: Arc<ClientConfig>,
}

impl TestSecret {
    /// Creates a secret with the server `binary`.
    pub(crate) fn create(binary: &Path, file: &Path) -> Arc<Self> {
        run_tool(binary, &["secret", "create"], file);
        Self::open(binary, file)
    }

    fn open(binary: &Path, file: &Path) -> Arc<Self> {
        let pem = run_tool(binary, &["secret", "certificate"], file);
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(CertificateDer::from_pem_slice(pem.as_bytes()));
        #[expect(deprecated, reason = "the server uses ring too")]
        let mut provider = rustls::crypto::ring::default_provider();
        // Use the same key exchange as curl, instead of the much slower P-384.
        provider.kx_groups = vec![rustls::crypto::ring::kx_group::X25519];
        let builder = ClientConfig::builder_with_provider(provider.into())
            .with_safe_default_protocol_versions()
            .expect("ring supports TLS 1.2 and 1.3");
        Arc::new(Self {
            file: file.to_owned(),
            binary: binary.to_owned(),
            admin_token: run_tool(
                binary,
                &["token", "create", "harness", "admin", "-secret"],
                file,
            ),
            tls: Arc::new(builder.with_root_certificates(roots).with_no_client_auth()),
        })
    }

    /// Runs `conclave token` with space-separated arguments and this secret, and returns its
    /// output.
    #[must_use]
    pub fn token(&self, arguments: &str) -> String {
        let line = format!("token {arguments} -secret");
        run_tool(&self.binary, &Vec::from_iter(line.split(' ')), &self.file)
    }
}

fn run_tool(binary: &Path, arguments: &[&str], file: &Path) -> String {
    let output = Command::new(binary)
        .args(arguments)
        .arg(file)
        .output()
        .expect("the binary starts");
    assert!(
        output.status.success(),
        "conclave {arguments:?}: {output:?}"
    );
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

/// Records whether the node on an HTTP port is secured.
pub(crate) fn register(port: u16, secret: Option<Arc<TestSecret>>) {
    let mut ports = BY_PORT.write().unwrap_or_else(PoisonError::into_inner);
    match secret {
        Some(secret) => ports.insert(port, secret),
        None => ports.remove(&port),
    };
}

/// Returns the secret of the node at an HTTP address; `None` for an unsecured node.
#[must_use]
pub fn secret_at(address: &str) -> Option<Arc<TestSecret>> {
    let port = address.rsplit_once(':')?.1.parse().ok()?;
    let own = BY_PORT
        .read()
        .unwrap_or_else(PoisonError::into_inner)
        .get(&port)
        .cloned();
    own.or_else(|| OF_ALL.clone())
}

/// Returns the whole `Authorization` header line for a secured node, else an empty string.
#[must_use]
pub fn authorization(address: &str) -> String {
    secret_at(address).map_or_else(String::new, |secret| {
        format!("Authorization: Bearer {}\r\n", secret.admin_token)
    })
}

/// Connects to a node's HTTP port, with TLS if the node is secured.
///
/// # Errors
///
/// The connection or the handshake fails.
pub async fn connect(address: &str) -> io::Result<NodeStream> {
    let stream = TcpStream::connect(address).await?;
    handshake(stream, address).await
}

/// As [`connect`], over an existing connection.
pub(crate) async fn handshake(stream: TcpStream, address: &str) -> io::Result<NodeStream> {
    stream.set_nodelay(true)?;
    let Some(secret) = secret_at(address) else {
        return Ok(Either::Left(stream));
    };
    start_tls(stream, secret.tls.clone()).await
}

/// Connects to a Raft port as the node `from`, with that node's certificate if it is secured.
///
/// # Errors
///
/// The certificate is unreadable, or the connection or the handshake fails.
pub async fn connect_as_peer(from: &TestNode, address: &str) -> anyhow::Result<NodeStream> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    let Some(secret) = secret_at(&from.http_address()) else {
        return Ok(Either::Left(stream));
    };
    let file = from.data_dir().join("certificate");
    let mut config = ClientConfig::clone(&secret.tls);
    let own = CertifiedKey::from_der(
        vec![CertificateDer::from_pem_file(&file)?],
        PrivateKeyDer::from_pem_file(&file)?,
        config.crypto_provider(),
    )?;
    config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(own));
    config.alpn_protocols = vec![b"conclave".to_vec()];
    Ok(start_tls(stream, Arc::new(config)).await?)
}

async fn start_tls(stream: TcpStream, config: Arc<ClientConfig>) -> io::Result<NodeStream> {
    let name = ServerName::try_from("conclave.internal").map_err(io::Error::other)?;
    let stream = Box::pin(TlsConnector::from(config).connect(name, stream)).await?;
    Ok(Either::Right(Box::new(stream)))
}
