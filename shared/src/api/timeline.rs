//! The restarts and the changes of leader, quorum and members that one node has seen
//! (`GET /api/cluster/changes`).

use serde::{Deserialize, Serialize};

/// Number of changes that a node keeps.
pub const MAX_KEPT_CHANGES: usize = 200;

/// What a [`ClusterChange`] is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum ClusterChangeKind {
    /// A member leads a term.
    Leader,
    /// This node has no working leader: none is elected, or no majority is reached.
    NoQuorum,
    /// This node gets no status from a member.
    Unreachable,
    /// A member was added, promoted or removed.
    Member,
    /// A member, or this node, has started again.
    Restart,
    /// A kind added in a newer version.
    #[serde(other)]
    Other,
}

/// One change, and how long the state after it has lasted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ClusterChange {
    /// When the node noticed the change, or when the restarted member started. Milliseconds since 1970.
    pub time_ms: u64,
    pub kind: ClusterChangeKind,
    /// Name of the member; null for `no_quorum`.
    pub node: Option<String>,
    /// The leader's term; null for the other kinds.
    pub term: Option<u64>,
    /// A one-line description.
    pub text: String,
    /// How long the state has lasted; null for `member` and `restart`.
    pub duration_ms: Option<u64>,
    /// True while the state lasts.
    pub ongoing: bool,
    /// True for a leader that this node found after its start, or after it was cut off or frozen. That
    /// leader may have been elected long before.
    pub found_at_start: bool,
}

/// Response to `GET /api/cluster/changes`. A node keeps these changes in memory only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ClusterTimeline {
    /// Name of the node that has seen the changes.
    pub node: String,
    /// The list is complete after this time: the node's start, or the newest change that it has
    /// dropped. Milliseconds since 1970.
    pub since_ms: u64,
    /// At most 200 changes, oldest first.
    pub changes: Vec<ClusterChange>,
}
