//! Says in words why a client certificate was refused.
//!
//! The texts of rustls are debug dumps, or have the current time, which would make each a new warning.

use rustls::CertificateError;

const MALFORMED: &str = "it or its chain is malformed, or uses an unsupported feature of X.509";

pub(super) fn reason(error: &CertificateError) -> &'static str {
    match error {
        CertificateError::UnknownIssuer => "its authority is not in -etcd-client-ca",
        CertificateError::BadSignature
        | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            "it is of another authority with the same name, or its key is wrong, or a key in its \
             chain is not RSA from 2048 bits, P-256, P-384 or Ed25519"
        }
        CertificateError::UnsupportedSignatureAlgorithmContext { .. } => {
            "it or its chain has an unsupported signature, such as SHA-1, or ECDSA with SHA-512; \
             sign it again with SHA-256 or SHA-384"
        }
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => "it has expired",
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "it is not valid yet"
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "its extended key usage lacks clientAuth; \"any usage\" does not count"
        }
        CertificateError::Other(other) => other.0.downcast_ref().map_or(MALFORMED, of_chain),
        _ => MALFORMED,
    }
}

const fn of_chain(error: &webpki::Error) -> &'static str {
    match error {
        webpki::Error::UnsupportedCriticalExtension => {
            "it or its chain has an unsupported critical extension, such as a certificate policy; \
             issue it again without `critical` there"
        }
        webpki::Error::CaUsedAsEndEntity => "it has CA:TRUE, and is not itself in -etcd-client-ca",
        webpki::Error::EndEntityUsedAsCa => "its issuer lacks CA:TRUE",
        webpki::Error::NameConstraintViolation => "its authority may not sign one of its names",
        webpki::Error::PathLenConstraintViolated | webpki::Error::MaximumPathDepthExceeded => {
            "its chain has more intermediates than are allowed"
        }
        _ => MALFORMED,
    }
}
