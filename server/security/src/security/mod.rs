//! The cluster secret and everything derived from it: node certificates, TLS and access tokens.
//!
//! The secret is a certificate authority. Each node signs its own certificate with it, and tokens
//! are signed with a key derived from it, so nothing about security is replicated except the
//! revoked token names. This module does not depend on HTTP, Raft or the state.

mod authority;
mod certificate;
mod certificate_fields;
mod client_certificate;
mod credentials;
mod crypto;
mod custom;
mod etcd_tls;
mod files;
mod listed_clients;
mod record;
mod refusal;
mod secret;
mod sources;
#[cfg(test)]
mod tests;
mod tls;
mod token;
mod web_tls;

pub use authority::AuthorityFile;
pub use certificate::{certificate_names, missing_from_certificate, was_secured};
pub use credentials::{Credentials, read_certificates};
pub use custom::{CustomCertificate, EXPIRY_WARNING_S};
pub use etcd_tls::EtcdTls;
pub use files::read_text;
pub use listed_clients::{AllowedName, CertificateAccess, client_name};
pub use record::{KnownRecord, RecordLink, TokenRecord, record_key, token_records};
pub use secret::{SECRET_FILE, Secret, SecretFileError};
pub use sources::{OpenTo, public_refusal, securing_refusal};
pub use tls::{
    MaybeTls, NEEDS_SECRET, NodeSecurity, is_other_protocol, is_refused_certificate,
    is_secret_mismatch, name_refused_secret, socket_of, starts_with_tls,
};
pub use token::{
    TOKEN_NAME_BYTES, TokenCache, TokenKey, TokenText, VerifiedToken, check_limits,
    check_not_login_name, chosen_name, fits_in_token, mentions_token, revocation_key,
    revocation_keys, token_name,
};
pub(crate) use web_tls::WebTls;
