//! Bodies of the routes below `/api/multi`.

use serde::{Deserialize, Serialize};

/// A multi-master key with all its values.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MultiKey<S = String> {
    pub key: S,
    pub context: String,
    /// All concurrent values. A plain read returns the first.
    pub values: Vec<MultiValue<S>>,
}

/// One value of a key: `value` when it is UTF-8, else `value_base64`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MultiValue<S = String> {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<S>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value_base64: Option<String>,
    pub content_type: S,
    pub written_ms: u64,
}

/// Response to a write. A later write with this `context` replaces only the value just written, and
/// keeps concurrent values.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MultiWritten<S = String> {
    pub key: S,
    pub context: S,
}

/// Response to a deletion.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MultiDeleted<S = String> {
    pub key: S,
}

/// `GET /api/multi`. `state` is `open`, `starting` or `closed`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MultiStatus {
    pub state: String,
    /// The reason, if `state` is not `open`.
    pub reason: Option<String>,
    pub keys: u64,
    /// Total size of all keys and values.
    pub bytes: u64,
    /// Number of keys with more than one value.
    pub conflicts: u64,
    /// 16 hexadecimal digits. Nodes with the same values have the same hash.
    pub hash: String,
    /// Number of changes that other members have reported and this node has not received yet.
    pub missing: u64,
    /// Number of changes that only this node has.
    pub unsent: u64,
    pub members: Vec<MultiPeer>,
}

/// Another member, and the time since it last reported its replication progress.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MultiPeer {
    pub node: String,
    pub last_contact_ms: Option<u64>,
}

/// The figures of `GET /api/multi` that a node's status repeats.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MultiSummary {
    /// `open`, `starting` or `closed`.
    pub state: String,
    /// Why the files are closed; null if they are not.
    pub reason: Option<String>,
    pub keys: u64,
    /// Number of keys with more than one value.
    pub conflicts: u64,
    /// 16 hexadecimal digits. Nodes with the same values have the same hash.
    pub hash: String,
    /// Number of changes that other members have reported and this node has not received yet.
    pub missing: u64,
    /// Number of changes that only this node has.
    pub unsent: u64,
    /// How long a change has been on this node only, at least. 0 if there is none.
    pub unsent_ms: u64,
}
