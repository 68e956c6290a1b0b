//! Keeps the discovery document and the keys of one identity provider current.
//!
//! Only the provider's own task fetches them. A log-in can ask for a fetch and wait for it, so a
//! client that disconnects cancels nothing, and many log-ins share one fetch.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use conclave_base::runtime::{self, clock};
use conclave_base::util::text::escape_controls;
use serde::Deserialize;
use tokio::sync::{Semaphore, SemaphorePermit, watch};

use super::LoginError;
use super::calls::{self, CALL_TIMEOUT};
use super::claims::ProviderClaims;
use super::keys::ProviderKeys;
use super::settings::{ProviderSettings, server_of};
use crate::security::read_text;

const FETCH_INTERVAL: Duration = Duration::from_hours(1);
/// The pause after a failure starts at this time, and doubles up to [`SHORT_INTERVAL`].
const FIRST_RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// Interval for reading a `keys-file`, and shortest one between fetches for unknown keys.
const SHORT_INTERVAL: Duration = Duration::from_secs(10);
/// Keys that could not be renewed for this long may have been withdrawn.
const MAX_KEY_AGE: Duration = Duration::from_hours(24);
/// The most log-ins that wait for one provider.
const MAX_WAITING_LOGINS: usize = 16;

/// The fields of an `OpenID` discovery document that are used.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct DiscoveryDocument {
    issuer: String,
    jwks_uri: String,
    pub(super) authorization_endpoint: String,
    pub(super) token_endpoint: String,
    pub(super) userinfo_endpoint: Option<String>,
    pub(super) token_endpoint_auth_methods_supported: Option<Vec<String>>,
}

/// The result of one successful fetch.
#[derive(Debug)]
pub(super) struct ProviderMetadata {
    /// Empty with a `keys-file`.
    pub(super) discovery: DiscoveryDocument,
    keys: ProviderKeys,
    fetched_at: Instant,
}

#[derive(Debug, Default)]
struct FetchState {
    metadata: Option<Arc<ProviderMetadata>>,
    /// What went wrong in the latest fetch.
    problem: Option<String>,
    /// True from a log-in's request for a fetch until the end of a fetch that began after it.
    is_requested: bool,
    requested_at: Option<Instant>,
}

#[derive(Debug)]
pub(super) struct IdentityProvider {
    pub(super) settings: ProviderSettings,
    state: watch::Sender<FetchState>,
    waiting: Semaphore,
}

impl IdentityProvider {
    /// Returns a provider without keys. [`Self::keep_current`] gets them.
    pub(super) fn new(settings: ProviderSettings) -> Self {
        Self {
            settings,
            state: watch::Sender::default(),
            waiting: Semaphore::new(MAX_WAITING_LOGINS),
        }
    }

    pub(super) fn problem(&self) -> Option<String> {
        self.state.borrow().problem.clone()
    }

    pub(super) fn unavailable(&self, reason: &str) -> LoginError {
        LoginError::Unavailable(format!("provider `{}`: {reason}", self.settings.name))
    }

    /// The cause can name this node's files, so it is only for callers with a token.
    fn lacks_keys(&self) -> LoginError {
        self.unavailable("this node lacks its present keys; `conclave status` shows why")
    }

    /// Counts a log-in that waits for the provider, until the result is dropped.
    pub(super) fn begin_wait(&self) -> Result<SemaphorePermit<'_>, LoginError> {
        self.waiting.try_acquire().or(Err(LoginError::Busy))
    }

    /// Waits at most `limit` for a state.
    async fn wait_until(&self, limit: Duration, condition: fn(&FetchState) -> bool) {
        let mut state = self.state.subscribe();
        let reached = async { state.wait_for(condition).await.is_ok() };
        let (Ok(_) | Err(_)) = runtime::timeout(limit, reached).await;
    }

    /// Returns the latest good fetch. Waits only if the first one is still running.
    pub(super) async fn metadata(&self) -> Result<Arc<ProviderMetadata>, LoginError> {
        let has_tried = |it: &FetchState| it.metadata.is_some() || it.problem.is_some();
        self.wait_until(CALL_TIMEOUT, has_tried).await;
        let metadata = self.state.borrow().metadata.clone();
        let metadata = metadata.filter(|it| clock::since(it.fetched_at) < MAX_KEY_AGE);
        metadata.ok_or_else(|| self.lacks_keys())
    }

    /// Returns the claims of a token that this provider has signed for this cluster.
    pub(super) async fn verify(&self, jwt: &str) -> Result<ProviderClaims, LoginError> {
        if let Some(claims) = self.metadata().await?.keys.verify(jwt, &self.settings)? {
            return Ok(claims);
        }
        if self.settings.keys_file.is_none() {
            let _waiting = self.begin_wait()?;
            self.state.send_if_modified(FetchState::request_fetch);
            self.wait_until(CALL_TIMEOUT, |it| !it.is_requested).await;
        }
        if let Some(claims) = self.metadata().await?.keys.verify(jwt, &self.settings)? {
            return Ok(claims);
        }
        let state = self.state.borrow();
        if state.is_requested || state.problem.is_some() {
            return Err(self.lacks_keys());
        }
        Err(LoginError::unproven(
            "no key of the provider has signed the token",
        ))
    }

    /// Fetches until the future is dropped.
    pub(super) async fn keep_current(self: Arc<Self>) {
        let mut retry_interval = FIRST_RETRY_INTERVAL;
        loop {
            let was_requested = self.state.borrow().is_requested;
            self.record(Box::pin(self.fetch()).await);
            if was_requested {
                self.state.send_modify(|it| it.is_requested = false);
            }
            let pause = if self.problem().is_some() {
                let next = SHORT_INTERVAL.min(2 * retry_interval);
                std::mem::replace(&mut retry_interval, next)
            } else {
                retry_interval = FIRST_RETRY_INTERVAL;
                let file = self.settings.keys_file.as_ref();
                file.map_or(FETCH_INTERVAL, |_| SHORT_INTERVAL)
            };
            self.wait_until(pause, |it| it.is_requested).await;
        }
    }

    /// A failure keeps the earlier keys. A set without keys withdraws them.
    pub(super) fn record(&self, fetched: Result<ProviderMetadata, String>) {
        let problem = match &fetched {
            Ok(it) if it.keys.is_empty() => Some("it has no RS256, PS256 or ES256 key".to_owned()),
            Ok(_) => None,
            Err(reason) => Some(escape_controls(reason)),
        };
        let name = &self.settings.name;
        match (&problem, self.problem()) {
            (Some(new), old) if old.as_ref() != Some(new) => {
                tracing::warn!("-login: provider `{name}`: {new}; this node keeps trying");
            }
            (None, Some(_)) => tracing::info!("-login: provider `{name}` works again"),
            _ => {}
        }
        self.state.send_modify(|state| {
            state.problem = problem;
            if let Ok(metadata) = fetched {
                state.metadata = Some(Arc::new(metadata));
            }
        });
    }

    async fn fetch(&self) -> Result<ProviderMetadata, String> {
        if let Some(path) = &self.settings.keys_file {
            let keys = read_trimmed(path).await?;
            return ProviderMetadata::new(DiscoveryDocument::default(), keys.as_bytes());
        }
        // The status then shows a missing file before the first person logs in.
        self.client_secret().await?;
        let discovery = self.discover().await?;
        let keys = calls::get(&self.settings, &discovery.jwks_uri).await?;
        ProviderMetadata::new(discovery, &keys)
    }

    async fn discover(&self) -> Result<DiscoveryDocument, String> {
        let issuer = &self.settings.issuer;
        let base = issuer.trim_end_matches('/');
        let url = format!("{base}/.well-known/openid-configuration");
        let json = calls::get(&self.settings, &url).await?;
        let Ok(discovery) = serde_json::from_slice::<DiscoveryDocument>(&json) else {
            return Err(format!("{url} is no discovery document"));
        };
        if discovery.issuer != *issuer {
            let named = &discovery.issuer;
            return Err(format!(
                "its issuer is `{named:.200}`, but the file has `{issuer}`"
            ));
        }

        // Browsers open the first of these, so it must be no script either.
        let is_https = |url| server_of(url).is_some_and(|it| it.is_https);
        let has_endpoints =
            is_https(&discovery.authorization_endpoint) && is_https(&discovery.token_endpoint);
        if self.settings.is_for_people() && !has_endpoints {
            return Err(format!(
                "{url} lacks https:// endpoints for authorization and tokens"
            ));
        }
        Ok(discovery)
    }

    /// Reads the secret anew, so that a changed one works at once.
    pub(super) async fn client_secret(&self) -> Result<Option<String>, String> {
        match &self.settings.client_secret_file {
            Some(path) => read_trimmed(path).await.map(Some),
            None => Ok(None),
        }
    }
}

impl ProviderMetadata {
    pub(super) fn new(discovery: DiscoveryDocument, keys: &[u8]) -> Result<Self, String> {
        Ok(Self {
            discovery,
            keys: ProviderKeys::parse(keys)?,
            fetched_at: clock::now(),
        })
    }
}

impl FetchState {
    /// Returns false if a fetch was requested recently. Anybody can send tokens with unknown keys.
    fn request_fetch(&mut self) -> bool {
        let is_recent = |at| clock::since(at) < SHORT_INTERVAL;
        if self.is_requested || self.requested_at.is_some_and(is_recent) {
            return false;
        }
        self.is_requested = true;
        self.requested_at = Some(clock::now());
        true
    }
}

async fn read_trimmed(path: &Path) -> Result<String, String> {
    let owned = path.to_owned();
    match runtime::blocking(move || read_text(&owned)).await.flatten() {
        Ok(text) => Ok(text.trim().to_owned()),
        Err(error) => Err(format!("cannot read `{}`: {error}", path.display())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::login::LoginFile;
    use crate::login::fuzzing::{KEYS, RULES};

    #[tokio::test]
    async fn keys_outlast_a_failure_for_a_day() {
        let file = LoginFile::parse(RULES, Path::new("")).unwrap();
        let provider = IdentityProvider::new(file.providers[0].clone());
        let minute = Duration::from_secs(60);
        for (age, is_used) in [(MAX_KEY_AGE - minute, true), (MAX_KEY_AGE, false)] {
            let discovery = DiscoveryDocument::default();
            let mut metadata = ProviderMetadata::new(discovery, KEYS.as_bytes()).unwrap();
            // On Windows, no instant is earlier than the machine's start.
            let Some(fetched_at) = clock::now().checked_sub(age) else {
                return;
            };
            metadata.fetched_at = fetched_at;
            provider.record(Ok(metadata));
            provider.record(Err("it is down".to_owned()));
            assert_eq!(provider.metadata().await.is_ok(), is_used);
        }
    }
}
