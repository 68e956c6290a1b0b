//! The transport-independent service behind every API: validates requests, enforces read levels,
//! forwards to the leader.
//!
//! | level | waits for | served by |
//! |---|---|---|
//! | `stale` | nothing, or `max_stale` / `min_revision` | this node |
//! | `default` | a quorum's answer to the leader younger than half a lease | the leader |
//! | `consistent` | a quorum round that began after the request came, then apply | this node |
//!
//! A follower forwards a `default` read of one key. A `default` listing may be large, so the
//! follower serves it locally after applying the leader's lease-based read index.

mod background;
mod consensus;
mod erasure;
mod error;
mod format;
mod health;
mod leader;
pub mod locks;
mod members;
mod pace;
mod peer;
pub mod read;
mod reason;
mod restart_snapshots;
mod types;
pub mod watch;
mod write;

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use arc_swap::ArcSwapOption;
use conclave_base::runtime::clock;
use conclave_shared::Role;
use conclave_shared::api::cluster::HealingStatus;

use crate::metrics::Metrics;
use crate::raft::timeouts::Timeouts;
use crate::raft::{ClusterId, Member, RaftOptions};

pub use background::BackgroundTasks;
pub use consensus::entry_lookup::EntryPresence;
pub use consensus::round_trips::RoundTrips;
pub use consensus::start::{ConsensusSetup, RaftStartError};
pub(crate) use consensus::term_report::TermReport;
pub use consensus::voting::{VotingMode, VotingModes};
pub use consensus::{Consensus, links};
pub use erasure::MultiEraser;
pub use error::ServiceError;
pub use health::table::{DEAD_TIMEOUT, is_dead};
pub use pace::BatchPace;
pub use peer::foreign::ForeignNode;
pub use peer::messages::{
    CallError, Invitation, InvitedNode, MakeInvitation, PeerClient, PeerHandler, PeerReply,
    PeerRequest, Proposal,
};
pub use read::staleness::{Beat, BeatReceiver, BeatSender, Contact, Freshness};
pub use reason::Reason;
pub(crate) use types::IdStatus;
pub use types::{
    Answer, AnswerMeta, ApplyWait, ChangeRequest, JoinOutcome, JoinRequest, MemberRef, NodeStamp,
    ReadOptions, Routing, Suspension, Timing, WriteRequest,
};
pub use write::disk::FullDisks;
pub use write::memory::MemoryLimits;
pub use write::revision_lists::RevisionList;

use consensus::Facts;

/// Pause between attempts to find a leader.
const LEADER_RETRY_DELAY: Duration = Duration::from_millis(20);

/// This node's identity and settings.
#[derive(Debug, Clone)]
pub struct NodeOptions {
    pub cluster: ClusterId,
    pub env: String,
    /// The configured name and addresses. The membership is updated to match them.
    pub member: Member,
    pub raft: RaftOptions,
    /// Build id of the dashboard, shown in the status.
    pub ui_build: &'static str,
    /// The `-read-only` flag. Used here only for the status; the HTTP layer enforces it.
    pub read_only: bool,
    /// The `-non-voter` flag, for the status. [`VotingModes`] has its effect.
    pub non_voter: bool,
    /// The IDs of the secrets; empty on an open node.
    pub secret_ids: Vec<String>,
    /// Shown in the status: the node has a secret, and still admits callers without credentials.
    pub is_securing: bool,
    /// Shown in the status: the node belongs to a demo whose terminal takes keys.
    pub is_demo: bool,
    pub metrics: Metrics,
    pub memory: MemoryLimits,
    /// Maximum number of change streams, of both APIs together.
    pub max_streams: usize,
    /// The advertised address of the etcd API, `host:port`.
    pub etcd: Option<String>,
}

/// Handle to the service; cheap to clone.
#[derive(Clone)]
pub struct Node(Arc<NodeInner>);

/// What all folders use, then each folder's own state.
struct NodeInner {
    options: NodeOptions,
    name: Arc<str>,
    consensus: Consensus,
    peers: Arc<dyn PeerClient>,
    started: Instant,
    reads: read::ReadState,
    writes: write::WriteState,
    watches: watch::WatchState,
    claims: Arc<locks::ClaimRenewer>,
    members: members::MembershipState,
    health: health::HealthState,
    is_stopping: AtomicBool,
    format: format::FormatState,
    erasure: parking_lot::Mutex<erasure::ErasureProgress>,
    multi_eraser: OnceLock<MultiEraser>,
    transfers: leader::TransferState,
    fitness: parking_lot::Mutex<leader::Fitness>,
    foreign_peers: peer::foreign::ForeignPeers,
    access_reporter: peer::access_reports::AccessReporter,
    suspension: ArcSwapOption<Suspension>,
    healed: ArcSwapOption<HealingStatus>,
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Node")
            .field("name", &self.0.name)
            .finish_non_exhaustive()
    }
}

impl Node {
    /// Creates the service. `peers` sends requests to other members; `contact` records received
    /// heartbeats.
    #[must_use]
    pub fn new(
        options: NodeOptions,
        consensus: Consensus,
        peers: Arc<dyn PeerClient>,
        contact: Contact,
    ) -> Self {
        Self(Arc::new_cyclic(|node| NodeInner {
            name: options.member.name.as_str().into(),
            started: clock::now(),
            writes: write::WriteState::new(&options, consensus.clone()),
            reads: read::ReadState::new(&options, &consensus, &peers, contact, node.clone()),
            watches: watch::WatchState::default(),
            claims: Arc::default(),
            members: members::MembershipState::default(),
            health: health::HealthState::new(&options.raft, &consensus),
            is_stopping: AtomicBool::default(),
            format: format::FormatState::default(),
            erasure: parking_lot::Mutex::default(),
            multi_eraser: OnceLock::new(),
            transfers: leader::TransferState::default(),
            fitness: parking_lot::Mutex::default(),
            foreign_peers: peer::foreign::ForeignPeers::default(),
            access_reporter: peer::access_reports::AccessReporter::new(),
            suspension: ArcSwapOption::empty(),
            healed: ArcSwapOption::empty(),
            options,
            consensus,
            peers,
        }))
    }

    /// Returns this node's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// Sets the status's `healed`.
    pub fn set_healed(&self, healed: Option<HealingStatus>) {
        self.0.healed.store(healed.map(Arc::new));
    }

    /// Sets why this node must serve no data. The gateway enforces it.
    pub fn set_suspension(&self, suspension: Option<Suspension>) {
        self.0.suspension.store(suspension.map(Arc::new));
    }

    /// Returns why this node must serve no data.
    #[must_use]
    pub fn suspension(&self) -> Option<String> {
        self.0.suspension.load().as_ref().map(|it| it.text.clone())
    }

    /// Returns the view of leadership and membership. Omits a leader after two election timeouts
    /// without contact; openraft would report it until the next election.
    fn facts(&self) -> Arc<Facts> {
        let facts = self.0.consensus.facts();
        if self.is_removed() {
            return Arc::new(Facts {
                leader: None,
                role: Role::Removed,
                ..(*facts).clone()
            });
        }
        let remote = facts.remote_leader(self.0.consensus.id()).is_some();
        let silence = 2 * self.0.options.raft.election_max;
        if remote
            && self
                .contact()
                .since_last_contact()
                .is_none_or(|age| age > silence)
        {
            return Arc::new(Facts {
                leader: None,
                ..(*facts).clone()
            });
        }
        facts
    }

    fn is_leader(&self, facts: &Facts) -> bool {
        facts
            .leader
            .as_ref()
            .is_some_and(|leader| leader.id == self.0.consensus.id())
    }

    /// See [`RaftOptions::failover`].
    fn leader_wait(&self) -> Duration {
        self.0.options.raft.failover()
    }

    fn timeouts(&self) -> Timeouts {
        Timeouts {
            options: self.0.options.raft,
            allowance: self.0.consensus.syncs().allowance(),
        }
    }

    fn no_leader(&self, reason: &str) -> ServiceError {
        if self.is_removed() {
            return ServiceError::Removed;
        }
        ServiceError::NoLeader {
            reason: reason.to_owned(),
            retry_after_ms: clock::millis(self.leader_wait()),
        }
    }
}
