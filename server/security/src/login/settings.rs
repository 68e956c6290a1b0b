//! One `[provider.NAME]` of the `-login` file, and the checks that need no other part of the file.

use std::path::{Path, PathBuf};
use std::time::Duration;

use conclave_base::util::units;
use http::Uri;
use serde::Deserialize;

use crate::outbound::ServerUrl;

const PEOPLE_TTL: Duration = Duration::from_hours(8);
const MACHINE_TTL: Duration = Duration::from_hours(1);
const MAX_TTL: Duration = Duration::from_hours(24);
/// Anybody can get a token from these hosts, so only their own kind's checks make a rule safe.
const PUBLIC_CI_HOSTS: [(&str, ProviderKind); 2] = [
    ("token.actions.githubusercontent.com", ProviderKind::Github),
    ("gitlab.com", ProviderKind::Gitlab),
];
/// Entra's tenants that admit the accounts of every company. The last has all personal accounts.
const SHARED_TENANTS: [&str; 5] = [
    "common",
    "organizations",
    "consumers",
    "{tenantid}",
    "9188040d-6c67-4c5b-b112-36a304b66dad",
];

/// Who gets proofs from a provider.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum ProviderKind {
    People,
    Github,
    Gitlab,
    Kubernetes,
}

impl ProviderKind {
    pub(super) const fn as_str(self) -> &'static str {
        match self {
            Self::People => "people",
            Self::Github => "github",
            Self::Gitlab => "gitlab",
            Self::Kubernetes => "kubernetes",
        }
    }
}

/// A provider as the file has it.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct ProviderTable {
    kind: ProviderKind,
    issuer: String,
    audience: Option<String>,
    client_id: Option<String>,
    client_secret_file: Option<PathBuf>,
    scopes: Option<Vec<String>>,
    dashboards: Option<Vec<String>>,
    ttl: Option<String>,
    ca_file: Option<PathBuf>,
    keys_file: Option<PathBuf>,
}

/// A provider that has passed the checks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ProviderSettings {
    pub(super) name: String,
    pub(super) kind: ProviderKind,
    pub(super) issuer: String,
    /// What `aud` must contain. For people, that is the client id.
    pub(super) audience: String,
    pub(super) client_secret_file: Option<PathBuf>,
    pub(super) scopes: Vec<String>,
    pub(super) dashboards: Vec<String>,
    pub(super) ttl: Duration,
    pub(super) ca_file: Option<PathBuf>,
    pub(super) keys_file: Option<PathBuf>,
}

impl ProviderSettings {
    pub(super) fn is_for_people(&self) -> bool {
        self.kind == ProviderKind::People
    }

    pub(super) fn is_google(&self) -> bool {
        server_of(&self.issuer).is_some_and(|it| it.name() == "accounts.google.com")
    }
}

impl ProviderTable {
    /// Checks the provider. Relative paths start at `folder`.
    pub(super) fn check(self, name: &str, folder: &Path) -> Result<ProviderSettings, String> {
        self.check_issuer()?;
        self.check_fields_of_kind()?;
        let (audience, scopes, usual_ttl) = if self.kind == ProviderKind::People {
            let client_id = self.client_id.clone().filter(|it| !it.is_empty());
            let client_id = client_id.ok_or("`client-id` is missing")?;
            (client_id, self.scopes()?, PEOPLE_TTL)
        } else {
            (self.machine_audience()?, Vec::new(), MACHINE_TTL)
        };
        let dashboards = self.dashboards.unwrap_or_default();
        dashboards.iter().try_for_each(|it| check_dashboard(it))?;
        let in_folder = |path: Option<PathBuf>| path.map(|it| folder.join(it));
        Ok(ProviderSettings {
            name: name.to_owned(),
            kind: self.kind,
            issuer: self.issuer,
            audience,
            client_secret_file: in_folder(self.client_secret_file),
            scopes,
            dashboards,
            ttl: self.ttl.as_deref().map_or(Ok(usual_ttl), ttl)?,
            ca_file: in_folder(self.ca_file),
            keys_file: in_folder(self.keys_file),
        })
    }

    fn check_issuer(&self) -> Result<(), String> {
        let server = server_of(&self.issuer).filter(|it| it.is_https);
        let Some(server) = server.filter(|_| !self.issuer.contains(['?', '#'])) else {
            return Err("`issuer` must be an https:// address without a query".to_owned());
        };
        let host = server.name();
        let is_entra = host.contains(".microsoftonline.") || host.ends_with(".windows.net");
        let tenant = self.issuer.split('/').nth(3).unwrap_or_default();
        if is_entra && SHARED_TENANTS.contains(&&*tenant.to_ascii_lowercase()) {
            return Err(
                "this issuer admits the accounts of other companies; put your tenant's id into it"
                    .to_owned(),
            );
        }
        match PUBLIC_CI_HOSTS.iter().find(|(public, _)| *public == host) {
            Some((_, kind)) if ![*kind, ProviderKind::People].contains(&self.kind) => {
                Err(format!("this issuer needs kind = \"{}\"", kind.as_str()))
            }
            _ => Ok(()),
        }
    }

    /// Refuses a field that would have no effect, because its writer expects one.
    fn check_fields_of_kind(&self) -> Result<(), String> {
        let foreign: &[_] = if self.kind == ProviderKind::People {
            &[
                ("audience", self.audience.is_some()),
                ("keys-file", self.keys_file.is_some()),
            ]
        } else {
            &[
                ("client-id", self.client_id.is_some()),
                ("client-secret-file", self.client_secret_file.is_some()),
                ("scopes", self.scopes.is_some()),
                ("dashboards", self.dashboards.is_some()),
            ]
        };
        let kind = self.kind.as_str();
        match foreign.iter().find(|(_, is_set)| *is_set) {
            Some((field, _)) => Err(format!("the kind `{kind}` takes no `{field}`")),
            None => Ok(()),
        }
    }

    fn machine_audience(&self) -> Result<String, &'static str> {
        let audience = self.audience.as_deref().filter(|it| !it.is_empty());
        let audience = audience
            .ok_or("`audience` is missing; without it, tokens for other services would log in")?;
        // Kubernetes gives every pod a token with this audience.
        if audience.trim_end_matches('/') == self.issuer.trim_end_matches('/') {
            return Err("`audience` must not be the issuer; choose a name for this cluster");
        }
        Ok(audience.to_owned())
    }

    fn scopes(&self) -> Result<Vec<String>, String> {
        let given = self.scopes.clone();
        let mut scopes = vec!["openid".to_owned()];
        for scope in given.unwrap_or_else(|| vec!["email".to_owned()]) {
            if scope.is_empty() || !scope.bytes().all(|byte| byte.is_ascii_graphic()) {
                return Err(format!("the scope {scope:?} must be one word"));
            }
            if !scopes.contains(&scope) {
                scopes.push(scope);
            }
        }
        Ok(scopes)
    }
}

pub(super) fn server_of(url: &str) -> Option<ServerUrl> {
    ServerUrl::of(&url.parse::<Uri>().ok()?)
}

fn check_dashboard(url: &str) -> Result<(), String> {
    let is_private =
        |it: ServerUrl| it.is_https || matches!(it.name(), "localhost" | "127.0.0.1" | "::1");
    if server_of(url).is_some_and(is_private) && url.ends_with('/') && !url.contains(['?', '#']) {
        return Ok(());
    }
    Err(format!(
        "the dashboard {url:?} must be an https:// address that ends in a slash, such as \
         https://kv.example.com/ui/"
    ))
}

fn ttl(text: &str) -> Result<Duration, &'static str> {
    let ttl = units::duration(text).filter(|it| (Duration::from_secs(1)..=MAX_TTL).contains(it));
    ttl.ok_or("`ttl` must be a duration from \"1s\" to \"24h\"")
}
