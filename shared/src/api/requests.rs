//! The outcome of a write whose response was lost (`/api/requests/{id}`).

use serde::{Deserialize, Serialize};

/// The status of a request id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum RequestStatus {
    /// The request was applied exactly once.
    Applied,
    /// The request was refused or withdrawn, and will never be applied with this id.
    NotApplied,
    /// No outcome is recorded. The request may still be in flight, or its outcome may have expired.
    Unknown,
}

/// A summary of the original response to a request, without any values.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct FirstOutcome {
    /// HTTP status.
    pub status: u16,
    /// Revision of the change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
    /// Number of keys written or deleted, for requests that count them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<u64>,
}

/// Response to looking up or withdrawing a request id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct RequestOutcome {
    pub request_id: String,
    pub status: RequestStatus,
    /// Absent if the outcome is unknown, or if the id was withdrawn before any request arrived.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outcome: Option<FirstOutcome>,
}
