//! The cluster secret and everything derived from it: node certificates, TLS and access tokens.
//!
//! The secret is a certificate authority. Each node signs its own certificate with it, and tokens
//! are signed with a key derived from it, so nothing about security is replicated except the
//! revoked token names. This module does not depend on HTTP, Raft or the state.

mod certificate;
mod client_certificate;
mod credentials;
mod crypto;
mod custom;
mod files;
mod secret;
#[cfg(test)]
mod tests;
mod tls;
mod token;

pub use certificate::{certificate_names, missing_from_certificate};
pub use client_certificate::client_token;
pub use credentials::{Credentials, read_certificates};
pub use custom::CustomCertificate;
pub use files::{keep_new_files_private, read_text};
pub use secret::{SECRET_FILE, Secret};
pub use tls::{
    MaybeTls, NEEDS_SECRET, NodeSecurity, is_other_protocol, is_secret_mismatch, socket_of,
    starts_with_tls,
};
pub use token::{TokenCache, TokenKey, TokenText, VerifiedToken, revocation_key, token_name};
