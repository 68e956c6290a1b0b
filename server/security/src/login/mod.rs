//! Log-in by an identity provider: turns a provider's proof into a name and permissions.
//!
//! Providers and rules come only from the node's `-login` file, so no token can add an issuer. The
//! module stores nothing and signs nothing: the gateway makes the token. The only servers that it
//! calls are the file's issuers, and the addresses in their discovery documents.

mod calls;
mod claims;
mod command_redirect;
mod error;
mod file;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod keys;
mod people;
mod provider;
mod rule;
mod settings;
mod signatures;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use conclave_base::runtime::{self, Task};
use conclave_shared::MemberAddress;
use conclave_shared::api::login::{LoginOffer, LoginRequest, LoginRule, LoginStatus, PeopleLogin};

use self::people::CodeProof;
use self::provider::IdentityProvider;

pub use self::claims::ProviderClaims;
pub use self::command_redirect::command_redirect;
pub use self::error::LoginError;
pub use self::file::{Entitlement, LoginFile};

const RELOAD_INTERVAL: Duration = Duration::from_secs(10);
/// Longest JWT or code.
const PROOF_BYTES: usize = 64 << 10;

/// A request that has the form of a log-in.
pub struct LoginProof(ProofKind);

enum ProofKind {
    Machine(String),
    Person(CodeProof),
}

impl TryFrom<LoginRequest> for LoginProof {
    type Error = LoginError;

    fn try_from(request: LoginRequest) -> Result<Self, LoginError> {
        let invalid = |text: &str| Err(LoginError::Invalid(text.to_owned()));
        let mut proofs = request.jwt.iter().chain(&request.code);
        if proofs.any(|it| it.is_empty() || it.len() > PROOF_BYTES) {
            return invalid("`jwt` and `code` must have 1 to 65,536 bytes");
        }
        let of_person = (request.code, request.verifier, request.redirect_uri);
        match (request.jwt, of_person) {
            // A token from a file often ends in a line break.
            (Some(jwt), (None, None, None)) => Ok(Self(ProofKind::Machine(jwt.trim().to_owned()))),
            (None, (Some(code), Some(verifier), Some(redirect_uri))) => {
                Ok(Self(ProofKind::Person(CodeProof {
                    code,
                    verifier,
                    redirect_uri,
                })))
            }
            _ => invalid("send either `jwt`, or `code`, `verifier` and `redirect_uri`"),
        }
    }
}

/// The log-in of one node.
#[derive(Debug)]
pub struct Login(ArcSwap<LoginState>);

#[derive(Debug)]
struct LoginState {
    /// The error says why the file is unusable.
    file: Result<LoginFile, String>,
    /// Those of the last usable file, so that a mistake in the file does not cost their keys.
    providers: Vec<Arc<IdentityProvider>>,
}

impl LoginState {
    fn file(&self) -> Result<&LoginFile, LoginError> {
        let text = "this node's -login file is unusable; `conclave status` shows why";
        let file = self.file.as_ref();
        file.map_err(|_cause| LoginError::Unavailable(text.to_owned()))
    }

    fn for_people(&self) -> Option<&Arc<IdentityProvider>> {
        self.providers.iter().find(|it| it.settings.is_for_people())
    }
}

impl Login {
    /// Reads the file, and returns the task that reads it again and fetches keys. No provider is
    /// awaited, and an unusable file stops only log-ins: the cluster must not lose a member over it.
    pub async fn start(path: PathBuf) -> (Arc<Self>, Task) {
        let login = Arc::new(Self(ArcSwap::from_pointee(LoginState {
            file: Err(String::new()),
            providers: Vec::new(),
        })));
        let mut fetchers = Vec::new();
        login.reload(&path, &mut fetchers).await;
        let reloaded = login.clone();
        let task = runtime::spawn(async move {
            loop {
                runtime::sleep(RELOAD_INTERVAL).await;
                reloaded.reload(&path, &mut fetchers).await;
            }
        });
        (login, task)
    }

    /// A provider whose settings are unchanged keeps its keys and its task in `fetchers`.
    async fn reload(&self, path: &Path, fetchers: &mut Vec<(Arc<IdentityProvider>, Task)>) {
        let (owned, shown) = (path.to_owned(), path.display());
        let file = runtime::blocking(move || LoginFile::read(&owned)).await;
        let file = file.flatten();
        let file = file.map_err(|error| format!("cannot use `{shown}`: {error}"));
        if file == self.0.load().file {
            return;
        }
        match &file {
            Err(reason) => tracing::error!("-login: {reason}; nobody can log in at this node"),
            Ok(file) => {
                fetchers.retain(|(it, _)| file.providers.contains(&it.settings));
                for settings in &file.providers {
                    if fetchers.iter().all(|(it, _)| it.settings != *settings) {
                        let provider = Arc::new(IdentityProvider::new(settings.clone()));
                        let task = runtime::spawn(provider.clone().keep_current());
                        fetchers.push((provider, task));
                    }
                }
                let (rules, fingerprint) = (file.rules().len(), &file.fingerprint);
                tracing::info!(target: "audit", rules, %fingerprint, "audit: log-ins follow `{shown}`");
            }
        }
        let providers = fetchers.iter().map(|(it, _)| it.clone()).collect();
        self.0.store(Arc::new(LoginState { file, providers }));
    }

    /// Returns what a client needs to begin a person's log-in.
    pub async fn offer(&self) -> Result<LoginOffer, LoginError> {
        let state = self.0.load_full();
        state.file()?;
        let Some(provider) = state.for_people() else {
            return Ok(LoginOffer::default());
        };
        let (settings, metadata) = (&provider.settings, provider.metadata().await?);
        let people = Some(PeopleLogin {
            provider: settings.name.clone(),
            authorization_endpoint: metadata.discovery.authorization_endpoint.clone(),
            client_id: settings.audience.clone(),
            scopes: settings.scopes.clone(),
            dashboards: settings.dashboards.clone(),
        });
        Ok(LoginOffer { people })
    }

    /// Verifies a proof, and applies the rules of its provider. Each wait for the provider is limited.
    pub async fn admit(
        &self,
        proof: &LoginProof,
        members: &[MemberAddress],
    ) -> Result<Entitlement, LoginError> {
        let state = self.0.load_full();
        let file = state.file()?;
        match &proof.0 {
            ProofKind::Machine(jwt) => {
                // An ID token alone proves nothing about its sender, so the people's provider never counts.
                let mut providers = state
                    .providers
                    .iter()
                    .filter(|it| !it.settings.is_for_people());
                let issuer = keys::unverified_issuer(jwt)?;
                let Some(provider) = providers.find(|it| it.settings.issuer == issuer) else {
                    let reason = "no provider for machines has the token's issuer";
                    return Err(LoginError::unproven(reason));
                };
                file.entitlement(&provider.settings, &provider.verify(jwt).await?)
            }
            ProofKind::Person(code) => {
                let Some(provider) = state.for_people() else {
                    let text = "this node's -login file has no provider for people";
                    return Err(LoginError::Forbidden(text.to_owned()));
                };
                code.check(&provider.settings.dashboards, members)?;
                let relevant = file.relevant_claims(&provider.settings);
                let claims = provider.identify_person(code, &relevant).await?;
                file.entitlement(&provider.settings, &claims)
            }
        }
    }

    /// Returns the state of the file and of its providers.
    pub fn status(&self) -> LoginStatus {
        let state = self.0.load();
        let mut problems = Vec::from_iter(state.file.as_ref().err().cloned());
        for provider in &state.providers {
            let name = &provider.settings.name;
            problems.extend(
                provider
                    .problem()
                    .map(|it| format!("provider `{name}`: {it}")),
            );
        }
        LoginStatus {
            fingerprint: state.file.as_ref().ok().map(|it| it.fingerprint.clone()),
            problems,
        }
    }

    /// Returns the rules in force, which are none while the file is unusable.
    pub fn rules(&self) -> Vec<LoginRule> {
        let state = self.0.load();
        state
            .file
            .as_ref()
            .map(LoginFile::rules)
            .unwrap_or_default()
    }
}
