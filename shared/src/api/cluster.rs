//! What a node says of itself and of its cluster. Durations and times are milliseconds.

use serde::{Deserialize, Serialize};

use super::error::ErrorCode;

/// A node's part in its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum Role {
    Leader,
    Follower,
    Candidate,
    Learner,
    /// No longer a member of the cluster.
    Removed,
}

impl Role {
    /// Returns the word used on the wire.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Candidate => "candidate",
            Self::Learner => "learner",
            Self::Removed => "removed",
        }
    }
}

/// A member as the membership has it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MemberAddress {
    /// Node name.
    pub node: String,
    /// Raft id: one per data directory, never reused.
    pub id: u64,
    /// Address of the client API, `host:port`.
    pub http: String,
    /// Address of the peer protocol, `host:port`.
    pub raft: String,
    /// False for a learner.
    pub voter: bool,
}

/// The leader's view of one follower.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct FollowerProgress {
    pub node: String,
    /// Raft id; 0 from a node of an earlier version.
    #[serde(default)]
    pub id: u64,
    /// Last log index known to be on the follower's disk.
    pub match_index: u64,
    /// Time since the follower's last answer; null when it never answered this leader.
    pub last_ack_ms: Option<u64>,
    /// Time for which it has not answered, as far as this leader can know: since its last answer, or
    /// since this leader was elected.
    #[serde(default)]
    pub silent_ms: u64,
    /// It lacks much of the log: 1,000 entries or 1 MiB, and more than was written in the last second; or it
    /// lacks entries and has got none for 10 s. A voter that is behind is not healthy, and a learner does not
    /// become a voter.
    #[serde(default)]
    pub behind: bool,
}

/// A digest of the replicated state at one revision. Nodes at the same revision have the same one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct StateHash {
    pub revision: u64,
    /// 16 hexadecimal digits.
    pub hash: String,
}

/// What a disk has room for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum DiskState {
    /// Everything.
    Ok,
    /// Less than the reserve is free: as a leader the node takes no changes.
    Low,
    /// Less than half of it: the node takes no log entries from its leader either.
    Full,
}

impl DiskState {
    /// Returns the word used on the wire.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Low => "low",
            Self::Full => "full",
        }
    }
}

/// The disk that a node writes to. Bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct DiskStatus {
    pub state: DiskState,
    /// Free space for the node's user.
    pub free_bytes: u64,
    /// Free space that the node leaves.
    pub reserve_bytes: u64,
}

/// `GET /api/status`: this node's own view, answered without asking anyone.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct NodeStatus {
    pub node: String,
    pub id: u64,
    pub cluster_id: String,
    pub env: String,
    pub role: Role,
    pub term: u64,
    /// Name of the leader this node knows.
    pub leader: Option<String>,
    pub last_log_index: u64,
    pub commit_index: u64,
    pub applied_index: u64,
    pub snapshot_index: u64,
    /// Last log index that is no longer in the log; the snapshot covers it.
    pub purged_index: u64,
    /// Revision of the applied state.
    pub revision: u64,
    /// First revision of the kept history; null while no history is kept.
    pub oldest_revision: Option<u64>,
    /// First revision of the kept request outcomes; null while none are kept.
    pub oldest_outcome: Option<u64>,
    pub state_hash: StateHash,
    /// On a leader: time since the start of the last round that a quorum answered.
    pub quorum_ack_age_ms: Option<u64>,
    /// On a leader that commits nothing although a majority answers its heartbeats: the time for which its
    /// log has waited, 3 s at least; else null. Large messages may get lost between it and the others.
    #[serde(default)]
    pub commit_stalled_ms: Option<u64>,
    /// On a follower: time since the leader was heard.
    pub leader_contact_age_ms: Option<u64>,
    /// On a leader only; else empty.
    pub followers: Vec<FollowerProgress>,
    pub members: Vec<MemberAddress>,
    /// A membership change has begun and is not finished: until then a majority of the voters before
    /// and one of those after must both agree (Raft, section 6).
    #[serde(default)]
    pub joint: bool,
    /// Nodes that tried to reach this address as one of another cluster, newest first.
    #[serde(default)]
    pub foreign_peers: Vec<ForeignPeer>,
    pub watchers: u64,
    pub locks: u64,
    pub keys: u64,
    /// Bytes of all keys and values.
    pub bytes: u64,
    pub uptime_ms: u64,
    pub version: String,
    /// Build of the dashboard that this node serves; `none` without one.
    pub ui_build: String,
    /// It was started with `-read-only`, and refuses its clients' changes.
    #[serde(default)]
    pub read_only: bool,
    /// The node's value of `-round-trip`; 0 for an earlier version, which has 50.
    #[serde(default)]
    pub round_trip_ms: u64,
    /// The disk of its data directory; null where nothing is written.
    #[serde(default)]
    pub disk: Option<DiskStatus>,
    /// This node's wall clock, milliseconds since 1970.
    pub now_ms: u64,
}

impl NodeStatus {
    /// Returns true for a leader that a majority has answered within 20 round trips: one lease and a late heartbeat.
    #[must_use]
    pub fn has_quorum(&self) -> bool {
        let limit_ms = self.round_trip_ms.max(50).saturating_mul(20);
        self.quorum_ack_age_ms.is_some_and(|age| age < limit_ms)
    }
}

/// A node of another cluster that takes this node's address for that of one of its members.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ForeignPeer {
    /// The name it gave.
    pub node: String,
    /// Where its connection came from.
    pub address: String,
    pub cluster_id: String,
    /// Time since it last tried.
    pub age_ms: u64,
}

/// How many voters the cluster can still lose.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct QuorumStatus {
    pub voters: u64,
    /// Voters that answered this node, and are not behind.
    pub healthy: u64,
    /// Healthy voters that may fail before the quorum is lost.
    pub can_lose: u64,
}

/// Whether a member does its part.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum MemberState {
    Ok,
    /// It answers, and lacks much of the log or gets no entries: see [`FollowerProgress::behind`].
    Behind,
    /// It did not answer the asking node this time.
    Unreachable,
    /// It has not answered its leader for 10 s.
    Dead,
}

/// One member, asked by the answering node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MemberStatus {
    #[serde(flatten)]
    pub address: MemberAddress,
    /// Null when the member did not answer.
    pub role: Option<Role>,
    pub reachable: bool,
    pub state: MemberState,
    pub status: Option<NodeStatus>,
    /// Why there is no status.
    pub error: Option<String>,
    /// Time since this node last heard the member; null when it never did.
    pub last_heard_ms: Option<u64>,
}

/// `GET /api/cluster`: every member, as the answering node sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ClusterStatus {
    pub leader: Option<String>,
    pub term: u64,
    pub quorum: QuorumStatus,
    pub members: Vec<MemberStatus>,
}

/// What is to be done with a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum MemberAction {
    Remove,
    Promote,
}

/// What a change of one member does to the cluster: done, or with `dry_run` only said.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MemberPlan {
    pub action: MemberAction,
    pub node: String,
    /// Raft id of the member.
    pub id: u64,
    pub done: bool,
    /// Without `force`.
    pub allowed: bool,
    /// Why not, as the code that the refusal has.
    pub refusal: Option<ErrorCode>,
    pub before: QuorumStatus,
    pub after: QuorumStatus,
    /// All of it in words.
    pub text: String,
}

/// `GET /api/cluster/here`: a node's name and addresses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct NodeInfo {
    pub node: String,
    pub http: String,
    pub raft: String,
    /// Null while the node has no cluster.
    pub cluster_id: Option<String>,
    /// Whom the node waits for; null when for nobody.
    pub waiting_for: Option<String>,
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

/// Answer to a join. The node is a learner, and becomes a voter when it has caught up.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct JoinResult {
    /// Raft id of the new member.
    pub id: u64,
    pub cluster_id: String,
    pub leader: String,
}
