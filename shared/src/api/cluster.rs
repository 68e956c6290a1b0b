//! Node and cluster status. Durations and times are in milliseconds.

use serde::{Deserialize, Serialize};

use super::cause::Cause;
pub use super::membership::{
    JoinResult, MemberAction, MemberPlan, NewMember, SnapshotResult, TransferRequest,
    TransferResult,
};

/// The environment in which a node without `-env` discovers others.
pub const DEFAULT_ENV: &str = "dev";

/// A node's role in its cluster.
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

/// A member's entry in the cluster membership.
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
    /// Raft id.
    pub id: u64,
    /// Last log index known to be on the follower's disk.
    pub match_index: u64,
    /// Time since the follower's last response; null if it has never responded to this leader.
    pub last_ack_ms: Option<u64>,
    /// Time without a response from the follower, counted from its last response or from this
    /// leader's election.
    pub silent_ms: u64,
    /// True if the follower lags by 1,000 entries or 1 MiB, and by more than was written in the
    /// last second. Also true if it lags and has received no entries for 10 s. A voter that is
    /// behind is not healthy, and a learner that is behind is not promoted.
    pub behind: bool,
    /// True if the leader knows that the follower runs with `-inmem`; else absent.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub in_memory: bool,
}

impl FollowerProgress {
    /// Returns true if this is the progress of `member`.
    #[must_use]
    pub const fn is_of(&self, member: &MemberAddress) -> bool {
        self.id == member.id
    }
}

/// A hash of the replicated state. Nodes with the same `applied_index` have the same hash.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct StateHash {
    pub revision: u64,
    /// 16 hexadecimal digits.
    pub hash: String,
}

/// A node's latest comparison of its state hash with another member's.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct StateComparison {
    /// Name of the other member.
    pub node: String,
    /// Raft id of the other member.
    pub id: u64,
    /// The log index at which both hashes were taken.
    pub index: u64,
    /// False if the hashes differ: at least one of the two nodes has wrong data.
    pub equal: bool,
}

/// Whether a disk has enough free space.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum DiskState {
    /// There is enough free space.
    Ok,
    /// Free space is below the reserve. As leader, the node refuses writes.
    Low,
    /// Free space is below half the reserve. The node also refuses log entries from its leader.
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

/// The disk that holds a node's data. Sizes are in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct DiskStatus {
    pub state: DiskState,
    /// Space available to the user that the node runs as.
    pub free_bytes: u64,
    /// Space that the node keeps free.
    pub reserve_bytes: u64,
}

/// The memory that keys and locks take, and may take. Sizes are in bytes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MemoryStatus {
    /// This node's memory limit; null with `-memory-limit off`.
    pub limit_bytes: Option<u64>,
    /// Estimated memory of both key spaces and the locks on this node.
    pub used_bytes: u64,
    /// The value of `used_bytes` from which writes that add data are refused; null if no member has
    /// a limit.
    pub capacity_bytes: Option<u64>,
    /// Name of the member whose limit decides the capacity.
    pub limited_by: Option<String>,
    /// True while writes that add data are refused.
    pub full: bool,
    /// While `full`: the top-level folder whose keys take the most space, once it is counted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub largest_folder: Option<super::folders::FolderUsage>,
}

/// `GET /api/status`: this node's local view. No other node is contacted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct NodeStatus {
    pub node: String,
    pub id: u64,
    pub cluster_id: String,
    /// The setting `-env`; empty if it is not set.
    pub env: String,
    pub role: Role,
    pub term: u64,
    /// Name of the working leader. Null if the leader is unknown, unreachable or has no quorum, and
    /// on a suspended or removed node.
    pub leader: Option<String>,
    /// Name of the leader that this node is or follows, even if that leader has no quorum.
    pub raft_leader: Option<String>,
    /// Why this node serves no data; null if it does.
    pub suspended: Option<String>,
    /// The first of the steps that `suspended` names. Absent if it names none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub suspended_advice: Option<String>,
    /// True until a new member has received the cluster's data. It serves none before that.
    pub awaiting_data: bool,
    /// True while this node's state is too old for `/readyz`.
    pub behind: bool,
    pub last_log_index: u64,
    pub commit_index: u64,
    pub applied_index: u64,
    pub snapshot_index: u64,
    /// Index of the last entry that was compacted out of the log; the snapshot covers it.
    pub purged_index: u64,
    /// Revision of the applied state.
    pub revision: u64,
    /// Oldest revision in the retained history.
    pub oldest_revision: u64,
    /// Time of the oldest change in the retained history, in milliseconds since 1970. Null if there
    /// is none.
    pub oldest_wall_time_ms: Option<u64>,
    /// Log index of the oldest write outcome retained for detecting retries; null if there is none.
    pub oldest_outcome: Option<u64>,
    pub state_hash: StateHash,
    /// The latest comparison with each other member.
    pub state_comparisons: Vec<StateComparison>,
    /// Raft ids of the members whose state differs from the state of a majority of the voters. May
    /// include this node.
    pub diverged: Vec<u64>,
    /// On a leader: time since it sent the latest heartbeat round that a quorum acknowledged.
    pub quorum_ack_age_ms: Option<u64>,
    /// On a leader: how long commits have been stalled although a majority responds to heartbeats.
    /// Null unless stalled for at least 3 s. The network may be dropping large messages.
    pub commit_stalled_ms: Option<u64>,
    /// On a follower: time since the last contact with the leader.
    pub leader_contact_age_ms: Option<u64>,
    /// Replication progress of each follower. Empty unless this node is the leader.
    pub followers: Vec<FollowerProgress>,
    pub members: Vec<MemberAddress>,
    /// Raft ids of the learners that are read replicas, and so are never promoted. May include
    /// this node.
    pub read_replicas: Vec<u64>,
    /// True if the node was started with `-non-voter`. A node that was a voter before stays one.
    pub non_voter: bool,
    /// True during joint consensus: a membership change is in progress and needs majorities of both
    /// the old and the new voters (Raft, section 6).
    pub joint: bool,
    /// The cluster's data format.
    pub format: Option<u8>,
    /// The highest data format that this node's program can write.
    pub highest_format: Option<u8>,
    /// Absent if the history was never erased.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub erasure: Option<super::history::ErasureStatus>,
    /// Number of leases.
    pub leases: u64,
    /// Address of this node's etcd API, `host:port`; null without `-etcd-addr`.
    pub etcd: Option<String>,
    /// Nodes of other clusters that tried to connect to this node, newest first.
    pub foreign_peers: Vec<ForeignPeer>,
    /// The strangers that keep calling this node, at most 16. Absent if there is none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub strangers: Vec<Stranger>,
    pub watchers: u64,
    pub locks: u64,
    pub keys: u64,
    /// Total size of all keys and values, in bytes.
    pub bytes: u64,
    pub uptime_ms: u64,
    pub version: String,
    /// Build id of the dashboard that this node serves; `none` if it has no dashboard.
    pub ui_build: String,
    /// True if the node was started with `-read-only` and refuses writes from its clients.
    pub read_only: bool,
    /// The node's `-round-trip` setting.
    pub round_trip_ms: u64,
    /// The disk of the data directory; null if the node writes nothing to disk.
    pub disk: Option<DiskStatus>,
    pub memory: MemoryStatus,
    /// The multi-master keys on this node; null until the node has started them.
    pub multi: Option<super::multi::MultiSummary>,
    /// The scheduled backups of this node. Null if it has none.
    pub backup: Option<super::backup::BackupStatus>,
    /// Duration of the latest sync of this node's log, in microseconds. Null before the first sync.
    pub last_sync_us: Option<u64>,
    /// The longest recent or running sync of this node's log. Null unless one took at least 250 ms.
    pub slow_sync_ms: Option<u64>,
    /// How long a sync of this node's log, or applying the log, has made no progress. Null unless
    /// that has lasted several seconds.
    pub disk_stalled_ms: Option<u64>,
    /// Whether the node requires TLS and tokens.
    pub security: super::access::SecurityMode,
    /// The public ID of the node's secret; null if the node has no secret.
    pub secret_id: Option<String>,
    /// The IDs of all secrets that the node trusts; the first one signs. Empty without a secret.
    pub secret_ids: Vec<String>,
    /// Why the node does not use the present files of `-tls-cert` and `-tls-key`. Null otherwise.
    pub certificate_error: Option<String>,
    /// When the certificate of `-tls-cert` that clients see is valid. Null if they see none.
    pub certificate: Option<CertificateValidity>,
    /// Absent if the node was started without `-login`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub login: Option<super::login::LoginStatus>,
    /// Set after this node has healed from its peers, until its old files are removed. Null
    /// otherwise.
    pub healed: Option<HealingStatus>,
    /// True if the node belongs to a `conclave demo` whose terminal takes keys, such as `k`.
    #[serde(default)]
    pub demo: bool,
    /// This node's wall clock, milliseconds since 1970.
    pub now_ms: u64,
}

/// The first and the last moment at which a certificate is valid, milliseconds since 1970.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct CertificateValidity {
    pub not_before_ms: u64,
    pub not_after_ms: u64,
}

impl NodeStatus {
    /// Returns true if this node is a learner that is never promoted.
    #[must_use]
    pub fn is_read_replica(&self) -> bool {
        self.read_replicas.contains(&self.id)
    }

    /// Returns Raft's leader, working or not.
    #[must_use]
    pub fn known_leader(&self) -> Option<&str> {
        self.leader.as_deref().or(self.raft_leader.as_deref())
    }

    /// Returns true for a leader that a majority acknowledged within 20 round trips (one lease plus
    /// a late heartbeat).
    #[must_use]
    pub fn has_quorum(&self) -> bool {
        let limit_ms = self.round_trip_ms.max(50).saturating_mul(20);
        self.quorum_ack_age_ms.is_some_and(|age| age < limit_ms)
    }
}

/// A healing: the node had lost Raft data, and joined its cluster again under a new id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct HealingStatus {
    /// The Raft id that the node gave up.
    pub old_id: u64,
    /// What was wrong with the files.
    pub reason: String,
    /// The folder that has the old files.
    pub folder: String,
    /// When the node got its new id, milliseconds since 1970.
    pub time_ms: u64,
    /// The old files have committed writes which the cluster lacks. `conclave recover` reads them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ahead: bool,
    /// What to do with the old files, with the commands for this node's machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub advice: Option<String>,
}

/// A node of another cluster that has this node's address in its membership.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ForeignPeer {
    /// The node name that the peer reported.
    pub node: String,
    /// Source address of the connection.
    pub address: String,
    pub cluster_id: String,
    /// Time since the last connection attempt.
    pub age_ms: u64,
}

/// A node that is not a member, keeps calling, and can harm the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Stranger {
    pub kind: StrangerKind,
    /// The node name that the stranger reported.
    pub node: String,
    /// The Raft address that the stranger advertises.
    pub address: String,
    /// The IP address that its calls come from; null if another member forwards them.
    pub source: Option<String>,
    /// The stranger's cluster; null if it has none.
    pub cluster_id: Option<String>,
}

/// Why a caller is a stranger.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum StrangerKind {
    /// It asks to join under the name of a running member.
    NameInUse,
    /// Its cluster has a member with this node's name and Raft address.
    OtherCluster,
    /// A kind of a later version.
    #[serde(other)]
    Unknown,
}

/// How many voters the cluster can still lose.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct QuorumStatus {
    pub voters: u64,
    /// Voters that are reachable from this node and not behind.
    pub healthy: u64,
    /// Healthy voters that may fail before the quorum is lost.
    pub can_lose: u64,
}

/// The health of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum MemberState {
    Ok,
    /// Reachable, but far behind in the log or not receiving entries: see
    /// [`FollowerProgress::behind`]. Also a member whose status has `disk_stalled_ms`.
    Behind,
    /// Did not respond to this status request.
    Unreachable,
    /// Has not responded to the leader for 10 s.
    Dead,
}

/// The serving node's view of one member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MemberStatus {
    #[serde(flatten)]
    pub address: MemberAddress,
    /// Null if the member is unreachable.
    pub role: Option<Role>,
    /// True for a learner that runs with `-non-voter`, and so is never promoted. An unreachable
    /// member has its last known value.
    pub read_replica: bool,
    pub reachable: bool,
    pub state: MemberState,
    pub status: Option<NodeStatus>,
    /// Why `status` is null, in words.
    pub error: Option<String>,
    /// Why `status` is null. Absent if no cause describes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<Cause>,
    /// Time since this node's last contact with the member; null if there was none.
    pub last_heard_ms: Option<u64>,
}

/// `GET /api/cluster`: the serving node's view of all members.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ClusterStatus {
    pub leader: Option<String>,
    pub term: u64,
    pub quorum: QuorumStatus,
    pub members: Vec<MemberStatus>,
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
    /// What the node is waiting for; null if it is not waiting.
    pub waiting_for: Option<String>,
}
