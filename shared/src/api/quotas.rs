//! Bodies of `/api/quotas`. Sizes are in bytes.

use serde::{Deserialize, Serialize};

/// `PUT /api/quotas/{prefix}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct SetQuota {
    /// The most that the keys of the prefix may take. It may be below their present size.
    pub limit_bytes: u64,
}

/// Response to setting or removing a quota.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct QuotaChanged {
    pub prefix: String,
    /// Null if the quota was removed.
    pub limit_bytes: Option<u64>,
}

/// One quota and its use.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct QuotaInfo {
    pub prefix: String,
    pub limit_bytes: u64,
    /// The size of the names and values, and a fixed overhead for each key.
    pub used_bytes: u64,
}

/// `GET /api/quotas`: all quotas that can refuse a key of the requested prefix, in byte order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct QuotaList {
    /// State revision at the time of the read.
    pub revision: u64,
    pub quotas: Vec<QuotaInfo>,
}
