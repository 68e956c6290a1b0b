//! One `[rule.NAME]` of the `-login` file: which claims it matches, and which rules are refused
//! because they would admit strangers.

use std::collections::BTreeMap;

use conclave_shared::api::access::Permission;
use conclave_shared::api::login::LoginRule;
use serde::Deserialize;
use serde_json::Value;

use super::claims::{EMAIL, EMAIL_VERIFIED, ProviderClaims};
use super::settings::{ProviderKind, ProviderSettings};

/// Claims that have the same value for nearly everybody.
const COMMON_CLAIMS: [&str; 4] = ["iss", "aud", "azp", EMAIL_VERIFIED];
const SERVICE_ACCOUNT: &str = "system:serviceaccount:";

/// A rule as the file has it.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RuleTable {
    pub(super) provider: String,
    #[serde(default)]
    when: BTreeMap<String, toml::Value>,
    allow: Vec<Permission>,
}

/// What a claim must be.
#[derive(Debug, Clone, PartialEq, Eq)]
enum ClaimPattern {
    Exact(String),
    Prefix(String),
    /// Any email address of this domain.
    Domain(String),
}

impl ClaimPattern {
    fn parse(claim: &str, value: &toml::Value) -> Result<Self, String> {
        let text = match value {
            toml::Value::String(text) if !text.is_empty() => text.clone(),
            toml::Value::Integer(number) => number.to_string(),
            toml::Value::Boolean(flag) => flag.to_string(),
            _ => {
                return Err(format!(
                    "`{claim}` needs one value that is not empty. Write a rule for each value, and \
                     put a name with dots in quotes"
                ));
            }
        };
        let is_plain = |rest: &&str| !rest.is_empty() && !rest.contains('*');
        let prefix = text.strip_suffix('*').filter(is_plain);
        let domain = text.strip_prefix("*@").filter(is_plain);
        match (claim, prefix, domain) {
            ("ref" | "sub", Some(prefix), _) => Ok(Self::Prefix(prefix.to_owned())),
            (EMAIL, _, Some(domain)) => Ok(Self::Domain(domain.to_owned())),
            _ if text == "*" => Err(format!("`{claim}` is a bare `*`, which matches everybody")),
            _ if text.contains('*') => Err(format!(
                "`{claim}` has a `*`. Only `ref` and `sub` may end in one, and `email` may be \
                 `*@DOMAIN`"
            )),
            _ => Ok(Self::Exact(text)),
        }
    }

    fn as_written(&self) -> String {
        match self {
            Self::Exact(text) => text.clone(),
            Self::Prefix(prefix) => format!("{prefix}*"),
            Self::Domain(domain) => format!("*@{domain}"),
        }
    }

    fn matches(&self, value: &Value) -> bool {
        match value {
            Value::String(text) => self.matches_text(text),
            Value::Number(_) | Value::Bool(_) => self.matches_text(&value.to_string()),
            Value::Array(items) => items.iter().any(|item| self.matches(item)),
            Value::Null | Value::Object(_) => false,
        }
    }

    fn matches_text(&self, text: &str) -> bool {
        match self {
            Self::Exact(wanted) => text == wanted,
            Self::Prefix(prefix) => text.starts_with(prefix),
            Self::Domain(domain) => text.rsplit_once('@').is_some_and(|it| it.1 == domain),
        }
    }
}

/// A rule that has passed the checks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct AccessRule {
    pub(super) name: String,
    pub(super) provider: String,
    when: BTreeMap<String, ClaimPattern>,
    pub(super) allow: Vec<Permission>,
}

impl RuleTable {
    pub(super) fn check(self, name: &str, of: &ProviderSettings) -> Result<AccessRule, String> {
        let mut when = BTreeMap::new();
        for (claim, value) in self.when {
            let pattern = ClaimPattern::parse(&claim, &value)?;
            when.insert(claim, pattern);
        }
        let rule = AccessRule {
            name: name.to_owned(),
            provider: self.provider,
            when,
            allow: self.allow,
        };
        if rule.allow.is_empty() {
            return Err("`allow` needs at least one permission".to_owned());
        }
        if rule.claims().all(|claim| COMMON_CLAIMS.contains(&claim)) {
            let text = "it would admit everybody; `when` needs a condition on another claim than \
                        `iss`, `aud`, `azp` and `email_verified`";
            return Err(text.to_owned());
        }
        match of.kind {
            ProviderKind::People if of.is_google() => rule.check_for_google()?,
            ProviderKind::People => {}
            ProviderKind::Github => rule.check_for_ci(["repository_id", "repository_owner_id"])?,
            ProviderKind::Gitlab => rule.check_for_gitlab()?,
            ProviderKind::Kubernetes => rule.check_for_kubernetes()?,
        }
        Ok(rule)
    }
}

impl AccessRule {
    /// Returns the names of the claims that the rule looks at.
    pub(super) fn claims(&self) -> impl Iterator<Item = &str> {
        self.when.keys().map(String::as_str)
    }

    fn has(&self, claim: &str) -> bool {
        self.when.contains_key(claim)
    }

    fn check_for_google(&self) -> Result<(), &'static str> {
        if self.has("hd") || matches!(self.when.get("sub"), Some(ClaimPattern::Exact(_))) {
            return Ok(());
        }
        Err(
            "it needs `hd` or a whole `sub`, because a private Google account can have a \
             company's email address",
        )
    }

    fn check_for_ci(&self, [project, owner]: [&str; 2]) -> Result<(), String> {
        if !self.has(project) && !self.has(owner) {
            return Err(format!(
                "it needs `{project}` or `{owner}`, because a stranger can take a name that was \
                 given up"
            ));
        }
        let only_reads = |it: &Permission| matches!(it, Permission::Status | Permission::Read(_));
        if self.allow.iter().all(only_reads) || self.has("ref") || self.has("environment") {
            return Ok(());
        }
        let text = "`admin`, `write:` and `lock:` need `ref` or `environment`, or else every \
                    branch would get them";
        Err(text.to_owned())
    }

    fn check_for_gitlab(&self) -> Result<(), String> {
        self.check_for_ci(["project_id", "namespace_id"])?;
        if self.has("ref") && !self.has("ref_type") {
            let text = "`ref` needs `ref_type`, because a tag can have the name of a branch";
            return Err(text.to_owned());
        }
        Ok(())
    }

    fn check_for_kubernetes(&self) -> Result<(), String> {
        let subject = self.when.get("sub").map(ClaimPattern::as_written);
        let subject = subject.unwrap_or_default();
        // A `*` is the last character, so a namespace that a colon ends has none.
        let account = subject.strip_prefix(SERVICE_ACCOUNT);
        match account.and_then(|it| it.split_once(':')) {
            Some((namespace, name)) if !namespace.is_empty() && !name.is_empty() => Ok(()),
            _ => Err(format!(
                "`sub` must name a whole namespace, as in `{SERVICE_ACCOUNT}NAMESPACE:NAME` or \
                 `{SERVICE_ACCOUNT}NAMESPACE:*`"
            )),
        }
    }

    /// Returns the first claim that keeps the rule from matching, or `None` if it matches.
    pub(super) fn obstacle(&self, kind: ProviderKind, claims: &ProviderClaims) -> Option<&str> {
        for (claim, pattern) in &self.when {
            if !claims.get(claim).is_some_and(|it| pattern.matches(it)) {
                return Some(claim);
            }
        }

        // Many providers let users enter any address.
        if self.has(EMAIL) && !claims.has_verified_email() {
            return Some(EMAIL_VERIFIED);
        }

        // A stranger's pull request can start a job whose `ref` is the main branch.
        let event = claims.text("event_name").unwrap_or_default();
        let is_pull_request = kind == ProviderKind::Github && event.starts_with("pull_request");
        if is_pull_request && !self.has("event_name") {
            return Some("event_name");
        }
        None
    }

    pub(super) fn listed(&self, provider: &ProviderSettings) -> LoginRule {
        let when = self.when.iter();
        LoginRule {
            name: self.name.clone(),
            provider: self.provider.clone(),
            kind: provider.kind.as_str().to_owned(),
            issuer: provider.issuer.clone(),
            when: BTreeMap::from_iter(when.map(|(claim, it)| (claim.clone(), it.as_written()))),
            allow: self.allow.iter().map(ToString::to_string).collect(),
            ttl_seconds: provider.ttl.as_secs(),
        }
    }
}
