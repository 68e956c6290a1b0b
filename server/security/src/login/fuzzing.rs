//! Feeds arbitrary bytes to all that a log-in reads: the request, a provider's keys and claims, and
//! the file. Used by `tests/fuzz`.

use std::path::Path;
use std::sync::Arc;

use arc_swap::ArcSwap;
use conclave_shared::api::login::{LoginRequest, split_login_name};
use tokio::runtime::{Builder, Runtime};

use super::keys::ProviderKeys;
use super::provider::{DiscoveryDocument, IdentityProvider, ProviderMetadata};
use super::{Login, LoginFile, LoginProof, LoginState, ProviderClaims};
use crate::security::token_name;

pub(super) const RULES: &str = include_str!("../../../../tests/fuzz/seeds/login/rules");
/// The private key is lost. It has signed only the two seeds `rs256` and `ps256`.
pub(super) const KEYS: &str = include_str!("../../../../tests/fuzz/seeds/login/keys");

/// Returns a log-in that calls nobody: its machines have [`KEYS`], and its people no endpoints.
pub(super) fn offline() -> Login {
    let file = LoginFile::parse(RULES, Path::new("")).expect("a valid file");
    let with_keys = |settings| {
        let provider = IdentityProvider::new(settings);
        let discovery = DiscoveryDocument::default();
        provider.record(ProviderMetadata::new(discovery, KEYS.as_bytes()));
        Arc::new(provider)
    };
    let providers = file.providers.iter().cloned().map(with_keys).collect();
    let file = Ok(file);
    Login(ArcSwap::from_pointee(LoginState { file, providers }))
}

/// Reads the bytes as the body of `POST /api/login`, and as each document.
///
/// # Panics
///
/// If the input exposes a bug, or logs in as somebody for whom nothing was signed.
pub fn login(bytes: &[u8]) {
    thread_local! {
        static LOGIN: (Runtime, Login) = (
            Builder::new_current_thread().enable_time().build().expect("a runtime"),
            offline(),
        );
    }
    drop(ProviderKeys::parse(bytes));
    drop(LoginFile::parse(
        &String::from_utf8_lossy(bytes),
        Path::new(""),
    ));
    LOGIN.with(|(runtime, login)| {
        if let Ok(request) = serde_json::from_slice::<LoginRequest>(bytes)
            && let Ok(proof) = LoginProof::try_from(request)
            && let Ok(admitted) = runtime.block_on(login.admit(&proof, &[]))
        {
            assert_eq!(admitted.subject, "job");
            assert_eq!(admitted.rules, ["jobs"]);
        }
        if let Ok(claims) = serde_json::from_slice::<ProviderClaims>(bytes)
            && let Ok(file) = &login.0.load().file
            && let Ok(admitted) = file.try_claims(&claims)
        {
            assert!(token_name(&admitted.name).is_ok(), "{admitted:?}");
            assert!(split_login_name(&admitted.name).is_some(), "{admitted:?}");
        }
    });
}

#[cfg(test)]
mod tests {
    #[test]
    fn no_login_input_causes_a_panic() {
        conclave_test_support::fuzzing::assert_survives("login", super::login);
    }
}
