//! The algorithms and trust anchors that TLS and the checks of certificates share.

use std::sync::Arc;

use rustls::RootCertStore;
use rustls::crypto::ring::kx_group::{SECP256R1, X25519};
use rustls::crypto::{CryptoProvider, ring};
use rustls_pki_types::CertificateDer;

#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange, but builds much faster than aws-lc"
)]
pub(super) fn provider() -> Arc<CryptoProvider> {
    Arc::new(CryptoProvider {
        // P-384 is left out, because a rustls server picks it regardless of this order. It is slow
        // and costs most clients an extra round trip, and every election waits for new connections.
        kx_groups: vec![X25519, SECP256R1],
        ..ring::default_provider()
    })
}

pub(super) fn trusting(
    certificates: impl IntoIterator<Item = CertificateDer<'static>>,
) -> RootCertStore {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates);
    roots
}
