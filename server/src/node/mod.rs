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
pub mod backup;
mod consensus;
mod contact;
mod disk;
mod error;
mod foreign;
mod hand_over;
mod handler;
pub mod heartbeat;
#[cfg(not(feature = "simulation"))]
pub mod history;
mod id_status;
pub mod listing;
pub mod locks;
mod log_clock;
mod log_reach;
mod member_tasks;
mod membership;
mod memory;
#[cfg(not(feature = "simulation"))]
mod older_copy;
mod proposals;
mod quorum;
mod reads;
mod recent_log;
mod remote;
mod removal;
mod request;
mod requests;
mod resume;
mod revision_lists;
mod revocations;
mod round_trips;
mod rounds;
mod slots;
mod stalled_commits;
mod status;
mod succession;
mod ticks;
pub mod watch;
mod without_entries;
mod writes;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use conclave_shared::{MemberAddress, ReadLevel, Role};
use smol_str::SmolStr;
use tokio::sync::{Mutex, Notify, Semaphore};

use crate::clock;
use crate::metrics::Metrics;
use crate::raft::{ClusterId, Member, NodeId, RaftOptions};
use crate::runtime;
use crate::state::{Position, RequestId};

pub use crate::state::StateView;
pub use background::BackgroundTasks;
pub use consensus::Consensus;
pub use contact::{Beat, BeatReceiver, BeatSender, Contact, Freshness};
pub use disk::FullDisks;
pub use error::ServiceError;
pub use foreign::ForeignNode;
pub use id_status::IdStatus;
pub use memory::MemoryLimits;
#[cfg(not(feature = "simulation"))]
pub(crate) use older_copy::MissingEntries;
pub use remote::{
    CallError, Invitation, MakeInvitation, PeerClient, PeerHandler, PeerReply, PeerRequest,
    Proposal,
};
pub use removal::{ChangeRequest, MemberRef};
pub use request::{
    Answer, AnswerMeta, JoinOutcome, JoinRequest, ReadOptions, Routing, Timing, WriteRequest,
};
pub use revision_lists::RevisionList;
pub use round_trips::RoundTrips;

use consensus::{Facts, Leader};
use log_clock::LogClock;
use proposals::Proposals;
use rounds::Rounds;

/// Memory budget for in-flight proposals, in KiB. Further writes are refused with `overloaded`.
const WRITE_KIB: usize = 64 << 10;
/// Proposal timeout on fast disks, after which the outcome is reported as unknown.
const WRITE_WAIT: Duration = Duration::from_secs(5);
/// Pause between attempts to find a leader.
const LEADER_PAUSE: Duration = Duration::from_millis(20);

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
    /// The ID of the secret on a secured node.
    pub secret_id: Option<String>,
    /// Shown in the status: the node is open, and other machines can reach it.
    pub is_exposed: bool,
    pub metrics: Metrics,
    pub memory: MemoryLimits,
}

/// Handle to the service; cheap to clone.
#[derive(Clone)]
pub struct Node(Arc<NodeInner>);

struct NodeInner {
    options: NodeOptions,
    name: Arc<str>,
    consensus: Consensus,
    peers: Arc<dyn PeerClient>,
    contact: Contact,
    log_clock: LogClock,
    /// Shared read-index rounds for `default` and `consistent` reads.
    lease_rounds: Rounds<Result<u64, Arc<str>>>,
    quorum_rounds: Rounds<Result<u64, Arc<str>>>,
    write_kib: Arc<Semaphore>,
    proposals: Proposals,
    /// Serializes membership changes.
    membership: Mutex<()>,
    /// The term in which this leader started a leadership transfer, or 0. The lease cannot be
    /// trusted for the rest of that term.
    handing_over: AtomicU64,
    /// When the latest transfer to each voter has failed.
    failed_transfers: parking_lot::Mutex<BTreeMap<NodeId, Instant>>,
    /// This node was removed from the cluster, which is permanent.
    removed: AtomicBool,
    /// This node's state has been current at least once since it started.
    has_caught_up: AtomicBool,
    foreign_peers: foreign::ForeignPeers,
    /// The term and time at which this node became leader; `None` while it is not the leader.
    elected: parking_lot::Mutex<Option<(u64, Instant)>>,
    /// The leader's view of its members.
    attention: parking_lot::Mutex<quorum::QuorumMonitor>,
    recent_log: parking_lot::Mutex<recent_log::RecentLog>,
    commits: stalled_commits::Commits,
    started: Instant,
    request_ids: RequestIds,
    /// The cached cluster status for stream heartbeats. The lock is held while collecting a new
    /// status.
    heartbeat: Mutex<Option<Arc<heartbeat::ClusterSample>>>,
    keeper: Arc<locks::ClaimRenewer>,
    /// Limits concurrent backups.
    backups: Arc<Semaphore>,
    /// This node's history; set once, before requests are served.
    #[cfg(not(feature = "simulation"))]
    history: history::HistoryAccess,
    /// Reads the figures of the multi-master keys; set once, before requests are served.
    multi_summary: std::sync::OnceLock<status::MultiSource>,
    /// Wakes streams when the leader changes or is lost.
    facts_changed: Notify,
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
        let rounds = |level| {
            let (consensus, peers) = (consensus.clone(), peers.clone());
            let limit = options.raft.lease();
            Rounds::new(move || reads::round(consensus.clone(), peers.clone(), level, limit))
        };
        let (submit, metrics) = (consensus.clone(), options.metrics.clone());
        let proposals = Proposals::new(move |commands| {
            let consensus = submit.clone();
            metrics.batch(commands.len());
            Box::pin(async move { consensus.submit(commands).await })
        });
        let recent_log = recent_log::RecentLog::new(options.raft.heartbeat_wait);
        let request_ids = RequestIds::new(options.secret_id.is_some());
        Self(Arc::new(NodeInner {
            proposals,
            name: options.member.name.as_str().into(),
            lease_rounds: rounds(ReadLevel::Default),
            quorum_rounds: rounds(ReadLevel::Consistent),
            options,
            consensus,
            peers,
            contact,
            log_clock: LogClock::default(),
            write_kib: Arc::new(Semaphore::new(WRITE_KIB)),
            membership: Mutex::new(()),
            handing_over: AtomicU64::new(0),
            failed_transfers: parking_lot::Mutex::default(),
            removed: AtomicBool::new(false),
            has_caught_up: AtomicBool::new(false),
            foreign_peers: foreign::ForeignPeers::default(),
            elected: parking_lot::Mutex::new(None),
            attention: parking_lot::Mutex::default(),
            recent_log: parking_lot::Mutex::new(recent_log),
            commits: stalled_commits::Commits::default(),
            started: clock::now(),
            request_ids,
            heartbeat: Mutex::default(),
            keeper: Arc::default(),
            backups: Arc::new(Semaphore::new(backup::AT_ONCE)),
            #[cfg(not(feature = "simulation"))]
            history: history::HistoryAccess::new(),
            multi_summary: std::sync::OnceLock::new(),
            facts_changed: Notify::new(),
        }))
    }

    /// Returns this node's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// Returns the record of leader contact, which the peer protocol updates.
    #[must_use]
    pub fn contact(&self) -> Contact {
        self.0.contact.clone()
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
                .0
                .contact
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

    /// Longest time a request waits for a leader, or for this node to catch up. Long enough for the
    /// failover after a leader's process has died.
    fn leader_wait(&self) -> Duration {
        self.0.options.raft.lease() + self.0.options.raft.election_min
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

    /// Reads this node's state with a bound on its age. A leader uses its latest quorum round;
    /// other nodes use the last recorded freshness guarantee.
    fn dated<T>(&self, read: impl FnOnce(&StateView) -> T) -> DatedRead<T> {
        // Read the quorum round before the state: a later round does not prove that an earlier
        // state was current. Read the clock before both, so that any pause in between adds to the
        // age.
        let asked = clock::now();
        let leads = self.0.consensus.last_known_role() == Role::Leader;
        let round = leads.then(|| self.0.consensus.quorum()).flatten();
        let published = self.0.consensus.published();
        // The state stays locked until its age is known. Otherwise a reader of a newer state could
        // advance the bound in between, and this older state would get the newer state's age.
        published.read(|view| {
            let (value, position) = (read(view), view.position());
            let led = round
                .filter(|(term, _)| *term == position.applied_term)
                .map(|(_, age)| age + clock::since(asked));
            DatedRead {
                value,
                position,
                age: led.or_else(|| self.0.contact.age(position.applied_index)),
            }
        })
    }

    /// Records the latest quorum round, to bound staleness after losing leadership. Call
    /// frequently.
    fn note_own_round(&self) {
        let asked = clock::now();
        if let Some(freshness) = self.0.consensus.freshness() {
            self.0.contact.led(asked, freshness);
        }
    }

    fn meta<T>(&self, facts: &Facts, level: ReadLevel, dated: &DatedRead<T>) -> AnswerMeta {
        AnswerMeta {
            revision: dated.position.revision,
            level,
            term: facts.term,
            applied_index: dated.position.applied_index,
            log_time_ms: dated.position.log_time_ms,
            served_by: SmolStr::new(&self.0.name),
            leader: facts.leader.as_ref().map(|leader| leader.name.clone()),
            last_contact: dated.age,
            forwarded: false,
            request_id: None,
            replayed: false,
            timing: Timing::default(),
        }
    }
}

/// A value read from the state, with its log position and maximum age.
struct DatedRead<T> {
    value: T,
    position: Position,
    age: Option<Duration>,
}

fn redirect(leader: &Leader, facts: &Facts) -> ServiceError {
    ServiceError::Redirect {
        leader: MemberAddress {
            node: leader.member.name.clone(),
            id: leader.id,
            http: leader.member.http.clone(),
            raft: leader.member.raft.clone(),
            voter: facts.voters.contains(&leader.id),
        },
    }
}

/// Generates request ids from a random per-process part and a counter.
#[derive(Debug)]
struct RequestIds {
    process: u64,
    next: AtomicU64,
    /// On a secured node, ids end in a random number, so that no client can withdraw another client's request.
    is_unguessable: bool,
}

impl RequestIds {
    fn new(is_unguessable: bool) -> Self {
        Self {
            is_unguessable,
            process: runtime::random(),
            next: AtomicU64::new(1),
        }
    }

    fn make(&self) -> RequestId {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        match self.is_unguessable {
            // The counter keeps ids unique. 46 random bits keep them short enough to be stored inline.
            true => RequestId::of(self.process.wrapping_add(number), runtime::random() >> 18),
            false => RequestId::of(self.process, number),
        }
    }
}
