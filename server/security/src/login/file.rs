//! The `-login` file: its providers and rules, and what they grant to a set of claims. A file is
//! used whole or not at all.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;
use std::time::Duration;

use conclave_base::util::text::escape_controls;
use conclave_shared::api::access::{Permission, TokenClaims};
use conclave_shared::api::login::LoginRule;
use conclave_shared::text::decode;
use serde::Deserialize;
use sha2::{Digest as _, Sha256};

use super::LoginError;
use super::claims::{EMAIL, EMAIL_VERIFIED, ProviderClaims};
use super::rule::{AccessRule, RuleTable};
use super::settings::{ProviderSettings, ProviderTable};
use crate::security::fits_in_token;

const FILE_BYTES: u64 = 1 << 20;
/// Longest name of a provider or a rule.
const NAME_BYTES: usize = 64;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct LoginTables {
    #[serde(default)]
    provider: BTreeMap<String, ProviderTable>,
    #[serde(default)]
    rule: BTreeMap<String, RuleTable>,
}

/// A file that has passed all checks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoginFile {
    pub(super) providers: Vec<ProviderSettings>,
    rules: Vec<AccessRule>,
    /// Equal for files that admit the same callers. Paths do not count.
    pub fingerprint: String,
}

/// What a caller gets, and why.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entitlement {
    pub name: String,
    pub issuer: String,
    pub subject: String,
    pub email: Option<String>,
    /// The names of the matching rules.
    pub rules: Vec<String>,
    pub allow: Vec<Permission>,
    pub ttl: Duration,
}

impl Entitlement {
    /// Returns the contents of the token that is made at `now_s`, in seconds since 1970.
    pub fn token_claims(&self, now_s: u64) -> TokenClaims {
        TokenClaims {
            name: self.name.clone(),
            allow: self.allow.clone(),
            expires: Some(now_s + self.ttl.as_secs()),
        }
    }
}

impl LoginFile {
    /// Reads and checks a file, but not the files that it names. Blocks.
    ///
    /// # Errors
    ///
    /// `InvalidData` if the file is refused, or the error of reading it.
    pub fn read(path: &Path) -> io::Result<Self> {
        let invalid = |reason: String| io::Error::new(io::ErrorKind::InvalidData, reason);
        let mut bytes = Vec::new();
        let mut file = File::open(path)?.take(FILE_BYTES + 1);
        if file.read_to_end(&mut bytes)? as u64 > FILE_BYTES {
            return Err(invalid("the file is larger than 1 MiB".to_owned()));
        }
        let text = decode(&bytes).map_err(|error| invalid(error.to_string()))?;
        let parsed = Self::parse(&text, path.parent().unwrap_or(path));
        parsed.map_err(|reason| invalid(escape_controls(&reason)))
    }

    /// Relative paths start at `folder`.
    pub(super) fn parse(text: &str, folder: &Path) -> Result<Self, String> {
        // The parser's whole error would quote the line, which may have a misplaced secret.
        let tables: LoginTables = toml::from_str(text).map_err(|error| {
            let before = text.bytes().take(error.span().map_or(0, |it| it.start));
            let line = 1 + before.filter(|byte| *byte == b'\n').count();
            format!("line {line}: {}", error.message())
        })?;
        let mut file = Self {
            providers: Vec::new(),
            rules: Vec::new(),
            fingerprint: String::new(),
        };
        for (name, table) in tables.provider {
            let added = file.add_provider(&name, table, folder);
            added.map_err(|reason| format!("provider `{name}`: {reason}"))?;
        }
        for (name, table) in tables.rule {
            let added = file.add_rule(&name, table);
            added.map_err(|reason| format!("rule `{name}`: {reason}"))?;
        }
        file.fingerprint = file.digest();
        Ok(file)
    }

    fn add_provider(&mut self, name: &str, table: ProviderTable, at: &Path) -> Result<(), String> {
        check_name(name)?;
        let provider = table.check(name, at)?;
        for earlier in &self.providers {
            let other = &earlier.name;
            match (provider.is_for_people(), earlier.is_for_people()) {
                (true, true) => {
                    return Err(format!("`{other}` is for people too, and only one may be"));
                }
                // The issuer of a machine's token chooses the provider.
                (false, false) if provider.issuer == earlier.issuer => {
                    return Err(format!("`{other}` has the same issuer"));
                }
                (true, false) | (false, true) if provider.audience == earlier.audience => {
                    return Err(format!(
                        "an `audience` must not be the `client-id`, as here and in `{other}`: a \
                         person's ID token could pass as a machine's"
                    ));
                }
                _ => {}
            }
        }
        self.providers.push(provider);
        Ok(())
    }

    fn add_rule(&mut self, name: &str, table: RuleTable) -> Result<(), String> {
        check_name(name)?;
        let Some(provider) = self.providers.iter().find(|it| it.name == table.provider) else {
            return Err(format!("there is no provider `{}`", table.provider));
        };
        self.rules.push(table.check(name, provider)?);
        Ok(())
    }

    fn rules_of(&self, provider: &ProviderSettings) -> impl Iterator<Item = &AccessRule> {
        self.rules.iter().filter(|it| it.provider == provider.name)
    }

    /// Returns all rules, by provider and name.
    pub fn rules(&self) -> Vec<LoginRule> {
        let of_provider = |provider| self.rules_of(provider).map(move |it| it.listed(provider));
        self.providers.iter().flat_map(of_provider).collect()
    }

    fn digest(&self) -> String {
        let providers = self.providers.iter();
        let providers = providers.map(|it| (&it.issuer, &it.audience, &it.scopes, &it.dashboards));
        let meaning = serde_json::json!([Vec::from_iter(providers), self.rules()]);
        let digest = Sha256::digest(meaning.to_string());
        digest[..4].iter().map(|it| format!("{it:02x}")).collect()
    }

    /// Returns the claims on which a caller's name and permissions depend.
    pub(super) fn relevant_claims(&self, provider: &ProviderSettings) -> Vec<&str> {
        let mut claims = Vec::from_iter(self.rules_of(provider).flat_map(AccessRule::claims));
        if claims.contains(&EMAIL) {
            claims.push(EMAIL_VERIFIED);
        }
        claims.push(EMAIL);
        claims
    }

    /// Adds up the rules that match. The caller has verified that `provider` has made the claims.
    pub(super) fn entitlement(
        &self,
        provider: &ProviderSettings,
        claims: &ProviderClaims,
    ) -> Result<Entitlement, LoginError> {
        let name = claims.token_name(provider);
        let (mut rules, mut allow) = (Vec::new(), Vec::new());
        for rule in self.rules_of(provider) {
            if rule.obstacle(provider.kind, claims).is_some() {
                continue;
            }
            rules.push(rule.name.clone());
            for permission in &rule.allow {
                if !allow.contains(permission) {
                    allow.push(permission.clone());
                }
            }
        }
        if rules.is_empty() {
            return Err(no_rule(&name, claims));
        }
        let entitlement = Entitlement {
            name,
            issuer: provider.issuer.clone(),
            subject: claims.text("sub").unwrap_or_default().to_owned(),
            email: claims.text(EMAIL).map(str::to_owned),
            rules,
            allow,
            ttl: provider.ttl,
        };
        // Every expiry of this century has as many digits as this one.
        if !fits_in_token(&entitlement.token_claims(u32::MAX.into())) {
            return Err(LoginError::Forbidden(format!(
                "the rules that match {} give more permissions than a token can hold; an operator \
                 must combine them into shorter prefixes",
                entitlement.name
            )));
        }
        Ok(entitlement)
    }

    /// Judges claims as a log-in would, without any proof of them.
    ///
    /// # Errors
    ///
    /// The log-in would be refused. The text has the reason for each rule.
    pub fn try_claims(&self, claims: &ProviderClaims) -> Result<Entitlement, String> {
        let provider = self.provider_of(claims)?;
        self.entitlement(provider, claims).map_err(|refusal| {
            let mut text = refusal.to_string();
            for rule in self.rules_of(provider) {
                if let Some(claim) = rule.obstacle(provider.kind, claims) {
                    text += &format!("\nrule `{}` fails on `{claim}`", rule.name);
                }
            }
            text
        })
    }

    /// One issuer can serve people and machines. The audience then tells them apart.
    fn provider_of(&self, claims: &ProviderClaims) -> Result<&ProviderSettings, &'static str> {
        let (Some(issuer), Some(_)) = (claims.text("iss"), claims.text("sub")) else {
            return Err("the claims need `iss` and `sub`");
        };
        let has_audience = |audience: &str| match claims.get("aud") {
            Some(serde_json::Value::Array(all)) => all.iter().any(|it| it == audience),
            Some(one) => one == audience,
            None => true,
        };
        let mut providers = self.providers.iter();
        let provider = providers.find(|it| it.issuer == issuer && has_audience(&it.audience));
        provider.ok_or("no provider has the issuer and the audience of these claims")
    }
}

fn no_rule(name: &str, claims: &ProviderClaims) -> LoginError {
    let names = escape_controls(&claims.names());
    let mut text = format!("no rule gives access to {name}; the provider sent the claims {names}");
    if claims.has_omitted_groups() {
        text += ". It left out `groups`, because there are too many: let it send only the groups \
                 of this application";
    }
    LoginError::Forbidden(text)
}

fn check_name(name: &str) -> Result<(), &'static str> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
    let has_good_start = name.starts_with(|c: char| c.is_ascii_alphanumeric());
    if has_good_start && name.len() <= NAME_BYTES && name.chars().all(is_allowed) {
        return Ok(());
    }
    Err("a name must start with a letter or a digit, and have at most 64 of A-Z a-z 0-9 . - _")
}
