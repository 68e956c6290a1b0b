//! The contents of an access token, and what its permissions allow.
//!
//! A token is `conclave_` BASE64URL([`TokenClaims`] or [`RecordedClaims`] as JSON) `.`
//! BASE64URL(signature), without padding.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The start of every token.
pub const TOKEN_PREFIX: &str = "conclave_";
/// Only `admin` may change keys with this prefix.
pub const ADMIN_KEYS: &str = "conclave/";
/// A token name is revoked while a key with this prefix and that name exists.
pub const REVOCATION_KEYS: &str = "conclave/revoked/";
/// The record of a recorded token is the key with this prefix and its name.
pub const RECORD_KEYS: &str = "conclave/tokens/";
/// The keys that decide which tokens are valid.
pub const TOKEN_KEYS: [&str; 2] = [REVOCATION_KEYS, RECORD_KEYS];

/// One permission granted by a token. An empty prefix matches every key or lock name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Permission<S = String> {
    /// Read metrics and the status of the cluster. Every token has this permission.
    Status,
    /// Read the keys and locks with this prefix.
    Read(S),
    /// As `Read`, and change the keys with this prefix.
    Write(S),
    /// Read, take, renew, release and break the locks with this prefix.
    Lock(S),
    /// Everything.
    Admin,
}

impl Permission {
    fn includes(&self, needed: Permission<&str>) -> bool {
        match (self, needed) {
            (Self::Admin, _) => true,
            (Self::Read(prefix) | Self::Write(prefix), Permission::Read(name))
            | (Self::Write(prefix), Permission::Write(name))
            | (Self::Lock(prefix), Permission::Lock(name)) => name.starts_with(prefix.as_str()),
            _ => false,
        }
    }

    /// Returns true if this permission allows all that `other` does.
    #[must_use]
    pub fn covers(&self, other: &Self) -> bool {
        match other {
            Self::Status => true,
            Self::Read(prefix) => self.includes(Permission::Read(prefix)),
            Self::Write(prefix) => self.includes(Permission::Write(prefix)),
            Self::Lock(prefix) => self.includes(Permission::Lock(prefix)),
            Self::Admin => *self == Self::Admin,
        }
    }

    /// Returns true if this permission allows `wanted`, or a part of it: `write:prod/db/` allows a
    /// part of `write:prod/`.
    #[must_use]
    pub fn allows_part_of(&self, wanted: &Self) -> bool {
        match (self, wanted) {
            (_, Self::Write(prefix)) if prefix.starts_with(ADMIN_KEYS) => *self == Self::Admin,
            (Self::Read(own) | Self::Write(own), Self::Read(prefix))
            | (Self::Write(own), Self::Write(prefix))
            | (Self::Lock(own), Self::Lock(prefix))
                if own.starts_with(prefix.as_str()) =>
            {
                true
            }
            _ => self.covers(wanted),
        }
    }
}

#[cfg(feature = "schema")]
impl schemars::JsonSchema for Permission {
    fn schema_name() -> std::borrow::Cow<'static, str> {
        "Permission".into()
    }

    fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
        schemars::json_schema!({
            "type": "string",
            "description": "`status`, `read:PREFIX`, `write:PREFIX`, `lock:PREFIX` or `admin`.",
        })
    }
}

impl<S: fmt::Display> fmt::Display for Permission<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Status => f.write_str("status"),
            Self::Read(prefix) => write!(f, "read:{prefix}"),
            Self::Write(prefix) => write!(f, "write:{prefix}"),
            Self::Lock(prefix) => write!(f, "lock:{prefix}"),
            Self::Admin => f.write_str("admin"),
        }
    }
}

impl FromStr for Permission {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.split_once(':') {
            None if text == "status" => Ok(Self::Status),
            None if text == "admin" => Ok(Self::Admin),
            Some(("read", prefix)) => Ok(Self::Read(prefix.to_owned())),
            Some(("write", prefix)) => Ok(Self::Write(prefix.to_owned())),
            Some(("lock", prefix)) => Ok(Self::Lock(prefix.to_owned())),
            _ => Err(
                "expected status, read:PREFIX, write:PREFIX, lock:PREFIX or admin; \
                      an empty prefix, as in `read:`, matches everything",
            ),
        }
    }
}

impl Serialize for Permission {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Permission {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?
            .parse()
            .map_err(serde::de::Error::custom)
    }
}

/// The signed part of a token. An unknown field makes a token invalid, because it could be a
/// restriction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TokenClaims {
    pub name: String,
    pub allow: Vec<Permission>,
    /// Expiry time in seconds since 1970. Without it, the token never expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires: Option<u64>,
}

impl TokenClaims {
    /// Returns true when one of the token's permissions covers `needed`. The caller must separately
    /// require `admin` for writes below [`ADMIN_KEYS`].
    #[must_use]
    pub fn allows(&self, needed: Permission<&str>) -> bool {
        needed == Permission::Status || self.allow.iter().any(|entry| entry.includes(needed))
    }
}

/// The signed part of a recorded token. The cluster has its permissions and its expiry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RecordedClaims {
    pub name: String,
    /// Random. It tells this token from earlier ones of the same name.
    pub id: String,
}

/// Whether a node requires TLS and tokens.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum SecurityMode {
    /// The node has no secret and serves everybody.
    Open,
    /// The node has a secret, but still admits nodes and clients without credentials.
    Securing,
    /// Other nodes need the secret, and clients need a token.
    Secured,
}
