//! TLS with a client certificate for gRPC, as Kubernetes speaks it. etcd and Conclave get the same
//! certificates, so that a comparison measures the same work.

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use anyhow::{Context as _, Result, ensure};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::cluster::Cluster;
use crate::secured::{NodeStream, secret_at};

static ENABLED: OnceLock<GrpcTls> = OnceLock::new();

#[derive(Debug)]
struct GrpcTls {
    client: Arc<ClientConfig>,
    /// A PEM file with the certificate that signed all others.
    authority: PathBuf,
    /// A PEM file with a node's certificate and key.
    member: PathBuf,
}

/// Makes all later gRPC clients and etcd members of this process use the certificates of `cluster`.
///
/// # Errors
///
/// The cluster is open, a certificate is unreadable, or TLS is enabled already.
pub fn enable(cluster: &Cluster) -> Result<()> {
    let secret = secret_at(&cluster[0].http_address()).context("the cluster has no secret")?;
    let file = cluster.folder().join("client.pem");
    drop(secret.token(&format!(
        "create bench write: -certificate {}",
        file.display()
    )));
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(&secret.file)?)?;
    #[expect(deprecated, reason = "the server uses ring too")]
    let provider = rustls::crypto::ring::default_provider();
    let mut client = ClientConfig::builder_with_provider(provider.into())
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_client_auth_cert(
            vec![CertificateDer::from_pem_file(&file)?],
            PrivateKeyDer::from_pem_file(&file)?,
        )?;
    client.alpn_protocols = vec![b"h2".to_vec()];
    // etcd refuses a file of authorities that also holds a key.
    let (text, authority) = (
        std::fs::read_to_string(&secret.file)?,
        cluster.folder().join("ca.pem"),
    );
    let certificate = text
        .split("-----BEGIN ")
        .find(|it| it.starts_with("CERTIFICATE"));
    std::fs::write(
        &authority,
        format!("-----BEGIN {}", certificate.unwrap_or_default()),
    )?;
    let tls = GrpcTls {
        client: Arc::new(client),
        authority,
        member: cluster[0].data_dir().join("certificate"),
    };
    ensure!(ENABLED.set(tls).is_ok(), "TLS is enabled already");
    Ok(())
}

/// Connects to a gRPC port, with TLS after [`enable`].
///
/// # Errors
///
/// The connection or the handshake fails.
pub async fn connect(address: &str) -> io::Result<NodeStream> {
    let socket = TcpStream::connect(address).await?;
    socket.set_nodelay(true)?;
    let Some(tls) = ENABLED.get() else {
        return Ok(NodeStream::Left(socket));
    };
    let name = ServerName::try_from("localhost").map_err(io::Error::other)?;
    let stream = Box::pin(TlsConnector::from(tls.client.clone()).connect(name, socket)).await?;
    Ok(NodeStream::Right(Box::new(stream)))
}

/// Returns the URL of an etcd member's port.
pub(super) fn url(port: u16) -> String {
    let scheme = ENABLED.get().map_or("http", |_| "https");
    format!("{scheme}://127.0.0.1:{port}")
}

/// Returns etcd's flags for TLS with clients and between members.
pub(super) fn member_flags(http_port: u16) -> Vec<String> {
    let Some(tls) = ENABLED.get() else {
        return Vec::new();
    };
    let (member, authority) = (tls.member.display(), tls.authority.display());
    let flags = ["--", "--peer-"].into_iter().flat_map(|side| {
        [
            format!("{side}cert-file={member}"),
            format!("{side}key-file={member}"),
            format!("{side}trusted-ca-file={authority}"),
            format!("{side}client-cert-auth"),
        ]
    });
    // Without a port for HTTP, etcd serves gRPC over TLS through its slower HTTP server.
    flags
        .chain([format!("--listen-client-http-urls={}", url(http_port))])
        .collect()
}
