//! Data of the events of `GET /api/events`.
//!
//! An event's name says which of these it carries. Times are the leader's wall clock, milliseconds
//! since 1970.

use serde::{Deserialize, Serialize};

use super::cluster::{ClusterStatus, MemberAddress, NodeStatus};
use super::keys::Envelope;

/// `put`, `delete` and `expire`: one key changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct KeyChange<S = String> {
    pub key: S,
    pub revision: u64,
    /// Name of the node that took the write from its client.
    pub origin: S,
    /// The client's own label.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client: Option<S>,
    #[serde(default)]
    pub wall_time_ms: u64,
    /// Size of the value; none when the key is gone.
    #[serde(default)]
    pub bytes: Option<u64>,
    /// Size of the value before; none where there was none.
    #[serde(default)]
    pub previous_bytes: Option<u64>,
    /// Revision of the write before; none where there was none.
    #[serde(default)]
    pub previous_revision: Option<u64>,
}

/// `lock`: a claim on a lock changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LockChange {
    pub lock: String,
    /// `granted`, `queued`, `released`, `expired`, `broken` or `left`.
    pub change: String,
    pub session: String,
    pub owner: String,
    /// Name of the node that took the claim from its client.
    pub node: String,
    /// The claim's fencing token; none while it waits.
    pub token: Option<u64>,
    /// Claims that wait after the change.
    pub waiters: u64,
    pub revision: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wall_time_ms: Option<u64>,
}

/// `member`: the membership changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MemberChange {
    pub revision: u64,
    pub wall_time_ms: u64,
    /// All members after the change.
    pub members: Vec<MemberAddress>,
    pub changes: Vec<OneMember>,
}

/// What became of one member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct OneMember {
    pub node: String,
    pub id: u64,
    /// `added`, `promoted`, `demoted`, `updated` or `removed`.
    pub change: String,
}

/// `leader`: this node knows another leader, or none. No part of the change order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LeaderChange {
    pub leader: Option<String>,
    pub term: u64,
}

/// `hello`: where a new stream stands.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Hello {
    pub node: String,
    pub leader: Option<String>,
    pub term: u64,
    /// Revision of the node's state.
    pub revision: u64,
    /// First revision from which on every change is kept.
    pub oldest: u64,
}

/// `hb`: how the node and its cluster are.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Heartbeat<N = NodeStatus, C = ClusterStatus> {
    pub status: N,
    pub cluster: C,
}

/// `progress` and `synced`: everything up to this revision has been told.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Progress {
    pub revision: u64,
}

/// `lagged`: the stream ends here, because the changes that follow are no longer kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Lagged {
    /// Last revision that was told.
    pub revision: u64,
    /// First revision that is kept.
    pub oldest: u64,
}

/// `put`, `delete` and `expire`, unless the stream has `values=false`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct KeyChangeWithValues<S = String> {
    #[serde(flatten)]
    pub change: KeyChange<S>,
    /// Null when the key is gone.
    pub record: Option<Envelope<S>>,
    /// Null when the key is new.
    pub previous: Option<Envelope<S>>,
}

/// `reset`: the resume point is no longer kept. The current state follows, then `synced`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct StreamReset {
    pub revision: u64,
    /// First revision that is kept.
    pub oldest: u64,
}

/// `put` after a `reset`: one key of the current state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct SnapshotKey<S = String> {
    pub key: S,
    pub revision: u64,
    pub origin: S,
    /// Always true.
    pub snapshot: bool,
    pub record: Envelope<S>,
}

/// `lock` after a `reset`: one lock of the current state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct SnapshotLock {
    #[serde(flatten)]
    pub event: LockChange,
    /// Always true.
    pub snapshot: bool,
}

/// The `data` of any event.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(untagged)]
pub enum EventData {
    Hello(Hello),
    Key(KeyChange),
    KeyWithValues(Box<KeyChangeWithValues>),
    Lock(LockChange),
    Member(MemberChange),
    Leader(LeaderChange),
    Heartbeat(Box<Heartbeat>),
    Progress(Progress),
    Reset(StreamReset),
    SnapshotKey(SnapshotKey),
    SnapshotLock(SnapshotLock),
    Lagged(Lagged),
}
