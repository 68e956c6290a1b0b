//! The algorithms and trust anchors that TLS and the checks of certificates share.

use std::sync::Arc;

use rustls::RootCertStore;
use rustls::crypto::ring::kx_group::{SECP256R1, SECP384R1, X25519};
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

/// As [`provider`], for a client of other people's servers. Some of them accept only P-384.
pub(super) fn web_provider() -> Arc<CryptoProvider> {
    let mut provider = Arc::unwrap_or_clone(provider());
    provider.kx_groups.push(SECP384R1);
    Arc::new(provider)
}

pub(super) fn trusting(
    certificates: impl IntoIterator<Item = CertificateDer<'static>>,
) -> RootCertStore {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates);
    roots
}
