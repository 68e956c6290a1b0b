//! Log-in by an identity provider: the bodies of `/api/login`, the rules, and the names that it gives.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::access::REVOCATION_KEYS;

/// The address at which `conclave login` receives a person's code.
pub const COMMAND_REDIRECT: &str = "http://localhost:11900/callback";
/// A dashboard receives a person's code at its address followed by this.
pub const DASHBOARD_REDIRECT: &str = "login";
/// The nonce is the SHA-256 of this text followed by the verifier, in base64url without padding.
pub const NONCE_PREFIX: &str = "nonce";
/// Stands between the hint and the hash of a name.
pub const NAME_SEPARATOR: &str = "--";
/// The most characters of a name's hint.
pub const MAX_HINT_CHARACTERS: usize = 14;
/// The number of base32 characters of a name's hash.
pub const HASH_CHARACTERS: usize = 16;

/// Returns the hint and the hash of a name of the form `HINT--HASH`, which a log-in gives.
#[must_use]
pub fn split_login_name(name: &str) -> Option<(&str, &str)> {
    let (hint, hash) = name.rsplit_once(NAME_SEPARATOR)?;
    let is_base32 = |byte| matches!(byte, b'a'..=b'z' | b'2'..=b'7');
    (hash.len() == HASH_CHARACTERS && hash.bytes().all(is_base32)).then_some((hint, hash))
}

/// Returns the hint of a log-in's name, and any other name whole. Two people can have the same hint,
/// so the result is only for readers.
#[must_use]
pub fn readable_name(name: &str) -> &str {
    match split_login_name(name) {
        Some((hint, _)) if !hint.is_empty() => hint,
        _ => name,
    }
}

/// Returns the key that revokes all names with the hash of `name`, whatever their hints. `name` may
/// also be its own revocation key. That key counts too, because an offline token of the previous
/// release can have such a name.
#[must_use]
pub fn hash_revocation_key(name: &str) -> Option<String> {
    let (_, hash) = split_login_name(name)?;
    Some(format!("{REVOCATION_KEYS}{NAME_SEPARATOR}{hash}"))
}

/// `GET /api/login`: how to log in at this node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LoginOffer {
    /// Null if the node has no identity provider for people.
    pub people: Option<PeopleLogin>,
}

/// What a client needs to send a person to the identity provider.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct PeopleLogin {
    /// The provider's name in the node's file.
    pub provider: String,
    /// An HTTPS address, which may already have a query.
    pub authorization_endpoint: String,
    pub client_id: String,
    /// The scopes to request. The first is `openid`.
    pub scopes: Vec<String>,
    /// The dashboards to which the provider may redirect. Each address ends in `/`.
    pub dashboards: Vec<String>,
}

/// `POST /api/login`: either `jwt`, or `code`, `verifier` and `redirect_uri`.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct LoginRequest {
    /// The token that a machine has from its provider.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub jwt: Option<String>,
    /// The authorization code that the provider gave to a person.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    /// The PKCE verifier: 43 to 128 letters, digits or `-._~`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verifier: Option<String>,
    /// The address to which the provider sent the code.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redirect_uri: Option<String>,
}

impl fmt::Debug for LoginRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LoginRequest").finish_non_exhaustive()
    }
}

/// The result of a log-in.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LoginGrant {
    /// An ordinary access token.
    pub token: String,
    /// The token's name, `HINT--HASH`.
    pub name: String,
    /// The token's permissions, such as `write:app/`.
    pub allow: Vec<String>,
    /// When the token expires, in seconds since 1970.
    pub expires: u64,
    /// The token's lifetime in seconds, for a client whose clock differs from the node's.
    pub expires_in: u64,
}

impl fmt::Debug for LoginGrant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = f.debug_struct("LoginGrant");
        shown.field("name", &self.name).finish_non_exhaustive()
    }
}

/// A rule of a node's `-login` file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LoginRule {
    pub name: String,
    /// The provider's name in the file.
    pub provider: String,
    /// `people`, `github`, `gitlab` or `kubernetes`.
    pub kind: String,
    pub issuer: String,
    /// The value that each of these claims must have.
    pub when: BTreeMap<String, String>,
    /// The permissions that the rule grants, such as `write:app/`.
    pub allow: Vec<String>,
    /// The lifetime of the provider's tokens, in seconds.
    pub ttl_seconds: u64,
}

/// The state of a node's `-login` file and of its identity providers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LoginStatus {
    /// Equal on nodes with the same providers and rules. Null while the file is unusable.
    pub fingerprint: Option<String>,
    /// Why the file is unusable, or why the keys of a provider could not be renewed.
    pub problems: Vec<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_name_of_a_login_is_shortened() {
        for (name, readable) in [
            ("ada--abcdefgh234567ab", "ada"),
            ("a--b---abcdefgh234567ab", "a--b-"),
            ("--abcdefgh234567ab", "--abcdefgh234567ab"),
            ("ada--abcdefgh234567a", "ada--abcdefgh234567a"),
            ("ada--abcdefgh234567a1", "ada--abcdefgh234567a1"),
            ("deploy", "deploy"),
        ] {
            assert_eq!(readable_name(name), readable);
        }
    }
}
