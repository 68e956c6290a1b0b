//! `POST /api/txn`: its request and its response.

use serde::{Deserialize, Serialize};

use super::keys::Envelope;

/// Runs `then` if all conditions hold, otherwise `else`. The transaction is atomic and has one
/// revision.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Transaction {
    /// The conditions: at most 20,000.
    #[serde(rename = "if", default)]
    pub conditions: Vec<Condition>,
    /// Operations to run if all conditions hold. `then` and `else` together have the same
    /// limit as the conditions.
    #[serde(default)]
    pub then: Vec<Operation>,
    /// Operations to run if a condition fails. Without `else`, a failed condition is an error and
    /// changes nothing.
    #[serde(rename = "else", default, skip_serializing_if = "Option::is_none")]
    pub or_else: Option<Vec<Operation>>,
}

/// A condition on one key or one lock. All given fields must match.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Condition {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// Whether the key must exist.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exists: Option<bool>,
    /// Expected revision of the key's last write. 0 means that the key must not exist.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
    /// Expected value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// Expected value in base64, for binary data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value_base64: Option<String>,
    /// Name of a lock that must be held with `token`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lock: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<u64>,
}

/// One operation. It sees the effects of earlier operations. A key written by `put` must not be
/// changed by another operation in the same list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(tag = "op", rename_all = "snake_case", deny_unknown_fields)]
pub enum Operation {
    Get {
        key: String,
    },
    /// Takes `value` or `value_base64`.
    Put {
        key: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        value: Option<String>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        value_base64: Option<String>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        content_type: Option<String>,
        /// TTL of the key, from 1 second to 365 days.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        ttl_ms: Option<u64>,
        /// Id of the lease that the key is to end with, instead of `ttl_ms`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        lease: Option<String>,
        /// Whether to return the previous record.
        #[serde(default)]
        prev: bool,
    },
    /// Deleting a missing key is not an error.
    Delete {
        key: String,
        #[serde(default)]
        prev: bool,
    },
    /// Deletes every key that starts with `prefix`, at most 10,000.
    DeletePrefix {
        prefix: String,
    },
}

/// The result of a transaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct TransactionResult {
    /// True if all conditions held and `then` ran.
    pub succeeded: bool,
    /// Revision of the change, or the current revision if nothing changed.
    pub revision: u64,
    /// One result per operation that ran. Empty if the request was a retry with the same request
    /// id.
    pub results: Vec<OperationResult>,
    /// True for a dry run: nothing changed, and the results show what would have happened.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dry_run: Option<bool>,
}

/// The result of one operation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(tag = "op", rename_all = "snake_case")]
pub enum OperationResult {
    Get {
        key: String,
        /// Null when the key does not exist.
        record: Option<Envelope>,
    },
    Put {
        key: String,
        revision: u64,
        create_revision: u64,
        version: u64,
        created: bool,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        previous: Option<Envelope>,
    },
    Delete {
        key: String,
        deleted: bool,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        previous: Option<Envelope>,
    },
    DeletePrefix {
        prefix: String,
        count: u64,
    },
}
