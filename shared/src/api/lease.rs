//! Bodies of `/api/leases`. A lease id is a 64-bit number, sent as a decimal string.

use serde::{Deserialize, Serialize};

/// `POST /api/leases`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct GrantLease {
    /// The lease ends this long after its grant or last renewal: 500 ms to 365 days.
    pub ttl_ms: u64,
    /// The id that the lease is to have, not 0. Without it, the cluster chooses an id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
}

/// Response to a grant or a renewal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LeaseGrant {
    pub id: String,
    /// Time until the lease ends unless it is renewed, milliseconds.
    pub ttl_ms: u64,
}

/// One lease.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LeaseInfo {
    pub id: String,
    /// Time until the lease ends unless it is renewed, milliseconds.
    pub ttl_ms: u64,
    /// The TTL that each renewal starts again, milliseconds.
    pub granted_ttl_ms: u64,
    /// Name of the token that the lease was granted to. Absent on an open cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// Number of keys that end with the lease.
    pub key_count: u64,
    /// The keys, in byte order. Only the owner and `admin` get them. A listing has the first three.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<Vec<String>>,
    /// All of `keys` in standard base64, when one of them is not UTF-8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys_base64: Option<Vec<String>>,
}

/// `GET /api/leases`: one page, in the order of the ids.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LeaseList {
    pub leases: Vec<LeaseInfo>,
    /// Number of all leases.
    pub count: u64,
    /// The `start` of the following page; null at the end.
    pub next_start: Option<String>,
}

/// Response to `DELETE /api/leases/{id}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LeaseRevoked {
    pub id: String,
    /// Revision at which the keys were deleted, or the current revision if there were none.
    pub revision: u64,
    /// Number of keys that were deleted.
    pub count: u64,
}
