//! Bodies of key reads and writes.

use serde::{Deserialize, Serialize};

/// One key with its value and metadata.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Envelope<S = String> {
    pub key: S,
    /// The key in standard base64, when it is not UTF-8. `key` is then only for display.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_base64: Option<String>,
    /// The value, when it is UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<S>,
    /// The value in standard base64 (RFC 4648 §4), when it is not UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value_base64: Option<String>,
    /// Size of the value in bytes. Present only when values were not requested.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value_bytes: Option<u64>,
    pub content_type: S,
    /// Revision of the write that created the key.
    pub create_revision: u64,
    /// Revision of the last write.
    pub mod_revision: u64,
    /// Number of writes since the key was created, the creation counting as 1.
    pub version: u64,
    /// Time until the key expires, milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ttl_ms: Option<u64>,
    /// Id of the lease that the key ends with. Such a key has no `ttl_ms`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease: Option<String>,
    /// Name of the node that received the last write from the client.
    pub origin: S,
    /// The client label of the last write. Absent if it had none, or was made before data format 6.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub modified_by: Option<S>,
    /// The leader's wall clock at the last write, in milliseconds since 1970. Absent if that write
    /// was made before data format 6.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub modified_ms: Option<u64>,
}

/// Response to `POST /api/keys/{key}?add=N`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct CounterResult {
    pub key: String,
    /// The counter's new value.
    pub value: i64,
    /// Revision of this write.
    pub revision: u64,
    pub create_revision: u64,
    pub version: u64,
    pub created: bool,
}

/// Response to a write of one key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct WriteResult {
    pub key: String,
    /// Revision of this write: the Raft log index of its entry.
    pub revision: u64,
    pub create_revision: u64,
    pub version: u64,
    pub created: bool,
    /// With `?prev=true`: the previous record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous: Option<Envelope>,
}

/// `GET /api/keys/{key}?history=true`: changes of a key, newest first.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct KeyHistory {
    pub key: String,
    /// The key in standard base64, when it is not UTF-8. `key` is then only for display.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_base64: Option<String>,
    /// State revision at the time of the read.
    pub revision: u64,
    pub versions: Vec<KeyVersion>,
    /// True if older versions may exist. To get them, pass the last version's revision as `before`.
    pub more: bool,
    /// True if the key's full history is still kept.
    pub complete: bool,
    /// The first revision that is kept, unless the history is complete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oldest: Option<u64>,
}

/// One change of a key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct KeyVersion {
    pub revision: u64,
    /// The leader's wall clock, milliseconds since 1970.
    pub wall_time_ms: u64,
    /// `put`, `delete` or `expire`.
    pub change: String,
    /// Name of the node that received the write from the client.
    pub origin: String,
    /// The client's label (`Conclave-Client`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client: Option<String>,
    /// The record after the change; null if the key was deleted or expired.
    pub record: Option<Envelope>,
}

/// Response to the deletion of one key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct KeyDeleted<S = String> {
    pub key: S,
    /// The key in standard base64, when it is not UTF-8. `key` is then only for display.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_base64: Option<String>,
    pub revision: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub previous: Option<Envelope>,
}

/// Response to a recursive deletion.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct PrefixDeleted<S = String> {
    pub prefix: S,
    pub revision: u64,
    /// Number of keys that were deleted, or would be in a dry run.
    pub count: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dry_run: Option<bool>,
    /// Maximum number of keys that one recursive delete can remove.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit: Option<usize>,
}
