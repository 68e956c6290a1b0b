//! Data of the events of `GET /api/events`.
//!
//! The event name determines the data type. Times are the leader's wall clock, in milliseconds
//! since 1970.

use serde::{Deserialize, Serialize};

use super::cluster::{ClusterStatus, MemberAddress, NodeStatus};
use super::keys::Envelope;

/// `put`, `delete` and `expire`: one key changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct KeyChange<S = String> {
    pub key: S,
    /// The key in standard base64, when it is not UTF-8. `key` is then only for display.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_base64: Option<String>,
    pub revision: u64,
    /// Name of the node that received the write from the client.
    pub origin: S,
    /// The client's label (`Conclave-Client`).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client: Option<S>,
    #[serde(default)]
    pub wall_time_ms: u64,
    /// Size of the value; null if the key was deleted or expired.
    #[serde(default)]
    pub bytes: Option<u64>,
    /// Size of the previous value; null if the key is new.
    #[serde(default)]
    pub previous_bytes: Option<u64>,
    /// Revision of the previous write; null if the key is new.
    #[serde(default)]
    pub previous_revision: Option<u64>,
    /// The old and the new record, as far as they exist, have a TTL or a lease.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub temporary: bool,
}

/// `lock`: a lock's holders or queue changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LockChange {
    pub lock: String,
    /// `granted`, `queued`, `released`, `expired`, `broken` or `left`.
    pub change: String,
    pub session: String,
    pub owner: String,
    /// Name of the node that received the lock request from the client.
    pub node: String,
    /// The session's fencing token; null while it is queued.
    pub token: Option<u64>,
    /// Number of waiters after the change.
    pub waiters: u64,
    pub revision: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wall_time_ms: Option<u64>,
    /// The label of the client that has broken the lock; only with `broken`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client: Option<String>,
}

/// `member`: the membership changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MemberChange {
    pub revision: u64,
    pub wall_time_ms: u64,
    /// All members after the change.
    pub members: Vec<MemberAddress>,
    pub changes: Vec<MemberUpdate>,
}

/// A change to one member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MemberUpdate {
    pub node: String,
    pub id: u64,
    /// `added`, `promoted`, `demoted`, `updated` or `removed`.
    pub change: String,
}

/// `leader`: this node has a new leader, or none. This event is not ordered relative to changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LeaderChange {
    pub leader: Option<String>,
    pub term: u64,
}

/// `hello`: the first event of a stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Hello {
    pub node: String,
    pub leader: Option<String>,
    pub term: u64,
    /// Revision of the node's state.
    pub revision: u64,
    /// Oldest revision from which all changes are kept.
    pub oldest: u64,
    /// Revisions of different clusters are unrelated: list again if this changes.
    pub cluster_id: String,
}

/// `hb`: the status of the node and its cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Heartbeat<N = NodeStatus, C = ClusterStatus> {
    pub status: N,
    pub cluster: C,
}

/// `progress` and `synced`: all events up to this revision have been sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Progress {
    pub revision: u64,
    /// The node has no working leader, so the stream may lack newer changes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_leader: bool,
}

/// `lagged`: the stream ends here, because the changes that follow are no longer kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Lagged {
    /// Last revision that was sent.
    pub revision: u64,
    /// First revision that is kept.
    pub oldest: u64,
}

/// `put`, `delete` and `expire` with the new and previous records. Streams with `values=false` omit
/// the records.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct KeyChangeWithValues<S = String> {
    #[serde(flatten)]
    pub change: KeyChange<S>,
    /// Null if the key was deleted or expired.
    pub record: Option<Envelope<S>>,
    /// Null when the key is new.
    pub previous: Option<Envelope<S>>,
}

/// `reset`: the changes after the resume point are no longer kept. The stream sends the whole
/// current state instead, then `synced`.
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
    /// The key in standard base64, when it is not UTF-8. `key` is then only for display.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_base64: Option<String>,
    pub revision: u64,
    pub origin: S,
    /// Always true.
    pub snapshot: bool,
    pub record: Envelope<S>,
}

/// `lock` after a `reset`: one holder of a lock in the current state.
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
