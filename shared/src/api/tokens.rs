//! Bodies of `/api/tokens` and `/api/whoami`. Times are in milliseconds since 1970.

use serde::{Deserialize, Serialize};

use super::access::Permission;
use super::login::LoginRule;

/// `POST /api/tokens`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct CreateToken {
    /// 1 to 32 characters from `a-z 0-9 . - _`.
    pub name: String,
    /// 1 to 32 permissions. With `replace`, an empty list keeps those of the record.
    #[serde(default)]
    pub allow: Vec<Permission>,
    /// The token's lifetime. Without it, a new token never expires, and a replacement expires
    /// when the replaced token would have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl_ms: Option<u64>,
    /// Ends the earlier tokens of this name, recorded or offline.
    #[serde(default)]
    pub replace: bool,
}

/// `PUT /api/tokens/{name}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct SetPermissions {
    /// 1 to 32 permissions, which replace the present ones.
    pub allow: Vec<Permission>,
}

/// Response to every change below `/api/tokens`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct TokenChanged {
    pub name: String,
    /// The token itself. Only its creation returns it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// The members that had not applied the change within two seconds. They judge tokens as before
    /// until they catch up.
    pub members_behind: Vec<String>,
}

/// Whether a token is accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum TokenState {
    Active,
    Expired,
    Revoked,
    /// A restore has suspended the record. It works again after a replacement.
    Suspended,
    /// An offline token that is refused because its name is recorded.
    Superseded,
}

/// What kind of credential a caller has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum TokenKind {
    /// The cluster has its permissions.
    Recorded,
    /// A token or client certificate that was made from the secret, and carries its permissions.
    Offline,
    /// From a log-in at an identity provider.
    Login,
    /// A client certificate whose name is in `-etcd-client-allow`.
    Certificate,
    /// The secret itself.
    Root,
    /// No credential, on a node that needs none.
    Open,
}

/// A token that the cluster has recorded.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct RecordedToken {
    pub name: String,
    /// The random id that the token carries. It makes no token without the secret.
    pub id: String,
    pub allow: Vec<Permission>,
    pub state: TokenState,
    /// Null if the token never expires.
    pub expires_ms: Option<u64>,
    /// The name of the token that created this one, or replaced it last.
    pub created_by: String,
    pub created_ms: u64,
    /// The latest use that a responding member has seen since its start, to the minute.
    pub last_used_ms: Option<u64>,
}

/// A token without a record that a responding member has seen in use since its start. A name has
/// one row for each set of permissions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct SeenToken {
    pub name: String,
    /// `offline`, `login` or `certificate`.
    pub kind: TokenKind,
    pub allow: Vec<Permission>,
    pub state: TokenState,
    /// The latest expiry among these tokens. Null if one never expires.
    pub expires_ms: Option<u64>,
    pub last_used_ms: u64,
}

/// A name in `-etcd-client-allow`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ListedCertificate {
    pub name: String,
    pub allow: Vec<Permission>,
    /// `active` or `revoked`.
    pub state: TokenState,
    /// The members that list the name with these permissions.
    pub nodes: Vec<String>,
    pub last_used_ms: Option<u64>,
}

/// The rules of log-in that some members have in common.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct NodeRules {
    pub nodes: Vec<String>,
    pub rules: Vec<LoginRule>,
}

/// `GET /api/tokens`: who has access. Whoever has the secret can make further tokens, which appear
/// only after their first use.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct TokenList {
    pub recorded: Vec<RecordedToken>,
    pub seen: Vec<SeenToken>,
    pub certificates: Vec<ListedCertificate>,
    pub login_rules: Vec<NodeRules>,
    /// The members whose uses, certificates and rules are missing from this list.
    pub unreachable: Vec<String>,
    /// The members that admit clients without credentials, because of `-securing`.
    pub open_members: Vec<String>,
    /// The members that have seen more tokens than they keep, and have dropped the oldest uses.
    pub incomplete_members: Vec<String>,
}

/// `GET /api/whoami`: the caller's own access.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct OwnAccess {
    /// Null for the kind `open`.
    pub name: Option<String>,
    pub kind: TokenKind,
    /// The present permissions.
    pub allow: Vec<Permission>,
    /// Null if the token never expires.
    pub expires_ms: Option<u64>,
}
