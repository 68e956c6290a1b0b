//! Requests that change the members or the leader, and their results.

use serde::{Deserialize, Serialize};

use super::cluster::QuorumStatus;
use super::error::ErrorCode;

/// The requested change to a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum MemberAction {
    Remove,
    Promote,
}

/// The effect of a membership change on the cluster. With `dry_run`, the change is only previewed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MemberPlan {
    pub action: MemberAction,
    pub node: String,
    /// Raft id of the member.
    pub id: u64,
    pub done: bool,
    /// Whether the change is allowed without `force`.
    pub allowed: bool,
    /// The error code, if the change is not allowed.
    pub refusal: Option<ErrorCode>,
    pub before: QuorumStatus,
    pub after: QuorumStatus,
    /// A human-readable summary.
    pub text: String,
}

/// `POST /api/cluster/members`: the name and the `host:port` addresses of the node to add.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct NewMember {
    pub name: String,
    pub http: String,
    pub raft: String,
}

/// `POST /api/cluster/transfer`. Without `to`, any voter may become the leader.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct TransferRequest {
    pub to: Option<String>,
}

/// The leader after a transfer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct TransferResult {
    pub leader: String,
}

/// The last log index that a new snapshot covers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct SnapshotResult {
    pub snapshot_index: u64,
}

/// Response to a join. The node is a learner. Unless it is a read replica, it becomes a voter when it
/// has caught up.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct JoinResult {
    /// Raft id of the new member.
    pub id: u64,
    pub cluster_id: String,
    pub leader: String,
}
