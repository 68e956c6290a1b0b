//! The service's interface to Raft: proposals, read indexes, leadership and membership. The rest of
//! `node` never sees openraft's types or errors.

mod changes;
mod elections;
pub(super) mod entry_lookup;
mod facts;
mod leader_lease;
pub mod links;
pub(super) mod log_purge;
pub(super) mod log_retention;
mod member_logs;
pub(super) mod own_term;
mod queued;
pub(super) mod round_trips;
pub(super) mod start;
mod submit;
pub(super) mod term_report;
mod transfer;
pub(super) mod voting;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use conclave_shared::Role;
use conclave_shared::api::cluster::DiskState;
use conclave_state::Outcome;
use openraft::ServerState;
use openraft::rt::WatchReceiver;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::write::disk::FullDisks;
use crate::raft::{Member, NodeId};
use crate::storage::{DiskSpace, ErasableFiles, ExtraLog, PublishedState, Raft, SyncMonitor};
use round_trips::RoundTrips;
use voting::VotingModes;

pub(super) use changes::Swap;
use facts::{FactChanges, MembershipVersion};
pub(super) use facts::{Facts, Leader};
pub(super) use leader_lease::QuorumRound;
pub(super) use queued::{CountedProposal, QueuedProposals};

/// Log positions, which change with every entry.
#[derive(Debug, Clone, Copy, Default)]
pub struct LogProgress {
    pub last_log: u64,
    pub committed: u64,
    pub snapshot: u64,
    pub purged: u64,
}

/// A follower as the leader sees it.
#[derive(Debug, Clone, Copy)]
pub struct Follower {
    pub id: NodeId,
    pub match_index: u64,
    pub(crate) last_ack: Option<Duration>,
}

/// Why a proposal was refused or its outcome is unknown.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ProposeError {
    /// Not appended; the leader is elsewhere or unknown.
    NotLeader,
    /// Not appended: this leader is waiting for a quorum or transferring leadership.
    Busy,
    /// May or may not be applied.
    Unknown(String),
    /// Not appended: this leader's disk is full.
    DiskFull,
    /// Refused before it was appended.
    Refused(String),
}

/// Why no read index was obtained. Reads have no effect, so a retry is always safe.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ReadError {
    NotLeader,
    NoQuorum(String),
}

/// An applied proposal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct AppliedProposal {
    pub index: u64,
    pub term: u64,
    pub outcome: Outcome,
}

/// Handle to Raft on this node; clones share it.
#[derive(Clone)]
pub struct Consensus {
    raft: Raft,
    id: NodeId,
    lease: Duration,
    /// The shortest election timeout.
    election_timeout: Duration,
    /// See [`Timeouts::quorum_round`](crate::raft::timeouts::Timeouts::quorum_round).
    quorum_round: Duration,
    election: Arc<Mutex<elections::Election>>,
    /// This node cannot apply entries or has diverged, so it leaves elections to other candidates.
    is_unfit: Arc<AtomicBool>,
    /// A majority disagrees with this node's state, so its snapshots must reach nobody.
    has_diverged: Arc<AtomicBool>,
    /// This leader sends neither heartbeats nor entries, so that another voter can take over.
    is_paused: Arc<AtomicBool>,
    /// The highest commit index that this process has sent to any member.
    announced: Arc<AtomicU64>,
    /// Number of transfers that are waiting for their target to catch up.
    pauses: Arc<AtomicUsize>,
    queued_proposals: QueuedProposals,
    /// Ends the waits of all submitted commands.
    abandoned: Arc<Notify>,
    syncs: SyncMonitor,
    round_trips: RoundTrips,
    voting_modes: VotingModes,
    /// The log up to this index is not kept for any member.
    retention_limit: Arc<AtomicU64>,
    /// The log up to this index shares its files with erased values.
    erased_log: Arc<AtomicU64>,
    pub(in crate::node) erasable_files: ErasableFiles,
    /// `None` on a node that keeps no log for absent members.
    extra_log: Option<Arc<ExtraLog>>,
    member_logs: Arc<Mutex<member_logs::MemberLogs>>,
    facts: Arc<ArcSwap<Facts>>,
    /// Wakes the waits for the end of a term.
    term_changed: Arc<Notify>,
    /// Held while `facts` is rebuilt, so that an older value never overwrites a newer one.
    refreshing: Arc<Mutex<()>>,
    /// Raft's metrics channel has closed, possibly because Raft panicked.
    ended: Arc<AtomicBool>,
    published: Arc<PublishedState>,
    disk: DiskSpace,
    full_disks: FullDisks,
    slow_appends: links::SlowAppends,
}

impl std::fmt::Debug for Consensus {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Consensus")
            .field("id", &self.id)
            .finish_non_exhaustive()
    }
}

impl Consensus {
    /// Returns the monitor of the log's syncs.
    #[must_use]
    pub const fn syncs(&self) -> &SyncMonitor {
        &self.syncs
    }

    /// Returns the record of the members that are receiving a long append request.
    #[must_use]
    pub const fn slow_appends(&self) -> &links::SlowAppends {
        &self.slow_appends
    }

    /// Returns this node's disk space tracker.
    #[must_use]
    pub const fn disk(&self) -> &DiskSpace {
        &self.disk
    }

    /// Returns whether a member has disk space for entries, according to its last report to this
    /// leader.
    pub(super) fn has_room(&self, id: NodeId) -> bool {
        if id == self.id {
            return self.disk.state() == DiskState::Ok;
        }
        !self.full_disks.has(id)
    }

    /// Returns whether there is room on the disk for a snapshot.
    pub(super) fn has_room_for_snapshot(&self) -> bool {
        self.disk.fits(self.published.snapshot_estimate())
    }

    /// Returns this node's Raft id.
    #[must_use]
    pub const fn id(&self) -> NodeId {
        self.id
    }

    /// Returns the last known leadership and membership.
    #[must_use]
    pub fn facts(&self) -> Arc<Facts> {
        self.facts.load_full()
    }

    /// Returns the role in [`Self::facts`] without touching the reference count.
    pub(super) fn last_known_role(&self) -> Role {
        self.facts.load().role
    }

    /// Returns the applied state that the state machine publishes to readers.
    #[must_use]
    pub fn published(&self) -> &PublishedState {
        &self.published
    }

    /// Waits for leadership, term or membership to change, then rebuilds `Facts`.
    ///
    /// Returns false when Raft has stopped.
    pub(super) async fn next_facts(&self, changes: &mut FactChanges) -> bool {
        let goes_on = changes.next().await;
        if !goes_on {
            self.ended.store(true, Ordering::Release);
        }
        self.refresh_facts();
        goes_on
    }

    /// Returns a receiver for [`Self::next_facts`].
    pub(super) fn fact_changes(&self) -> FactChanges {
        FactChanges {
            metrics: self.raft.server_metrics(),
            seen: None,
        }
    }

    /// Rebuilds the cached `Facts` from Raft's current metrics.
    pub(super) fn refresh_facts(&self) {
        let _order = self.refreshing.lock();
        let metrics = self.raft.server_metrics().borrow_watched().clone();
        self.election.lock().note(&metrics.vote);
        let membership = metrics.membership_config.membership();
        let members: BTreeMap<NodeId, Member> = membership
            .nodes()
            .map(|(id, member)| (*id, member.clone()))
            .collect();
        let is_deposed =
            metrics.state == ServerState::Leader && self.has_left_term(metrics.vote.leader_id.term);
        let role = match metrics.state {
            ServerState::Leader if is_deposed => Role::Follower,
            ServerState::Leader => Role::Leader,
            ServerState::Candidate => Role::Candidate,
            ServerState::Follower => Role::Follower,
            // Removal is detected by querying the peers: see `node::id_status`.
            ServerState::Learner | ServerState::Shutdown => Role::Learner,
        };
        let leader = metrics
            .current_leader
            .filter(|_| !is_deposed)
            .and_then(|id| {
                let member = members.get(&id)?.clone();
                Some(Leader {
                    id,
                    name: member.name.as_str().into(),
                    member,
                })
            });
        let before = self.facts.swap(Arc::new(Facts {
            role,
            term: metrics.vote.leader_id.term,
            leader,
            voters: membership.voter_ids().collect(),
            joint: membership.get_joint_config().len() > 1,
            version: MembershipVersion(*metrics.membership_config.log_id()),
            members,
        }));
        if before.term != metrics.vote.leader_id.term {
            self.term_changed.notify_waiters();
        }
    }

    /// Returns whether Raft has moved on to a later term. Its metrics show that only after the
    /// vote's sync, and so never on a hung disk.
    pub(super) fn has_left_term(&self, term: u64) -> bool {
        self.syncs.vote_term() > term
    }

    /// Waits, without a timeout, until this node is in another term.
    pub(super) async fn term_ended(&self, term: u64) {
        loop {
            let changed = self.term_changed.notified();
            if self.facts.load().term != term {
                return;
            }
            changed.await;
        }
    }

    /// Returns whether the committed membership contains this node.
    pub(super) fn is_committed_member(&self) -> bool {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.committed_membership_config.membership();
        membership.nodes().any(|(id, _)| *id == self.id)
    }

    /// Returns true if this node commits entries without any other node.
    #[must_use]
    pub fn is_sole_voter(&self) -> bool {
        let facts = self.facts();
        if facts.members.is_empty() {
            // Raft has not published its membership yet.
            return **self.published.voters() == [self.id];
        }
        facts.voters == [self.id]
    }

    /// Returns whether the committed or the latest membership has a voter with this name, and an
    /// earlier id than this node's.
    pub(super) fn has_older_voter_named(&self, name: &str) -> bool {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let both = [
            &metrics.committed_membership_config,
            &metrics.membership_config,
        ];
        both.iter().map(|it| it.membership()).any(|membership| {
            let mut older = membership.voter_ids().filter(|id| *id < self.id);
            older.any(|id| membership.get_node(&id).is_some_and(|it| it.name == name))
        })
    }

    /// Returns whether a committed membership is known, and this id is not in it.
    pub(super) fn is_committed_without(&self, id: NodeId) -> bool {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let committed = &metrics.committed_membership_config;
        let mut members = committed.membership().nodes();
        committed.log_id().is_some() && members.all(|(member, _)| *member != id)
    }

    /// Returns log positions as Raft last reported them.
    #[must_use]
    pub fn progress(&self) -> LogProgress {
        let metrics = self.raft.data_metrics();
        let metrics = metrics.borrow_watched();
        LogProgress {
            last_log: metrics.last_log.map_or(0, |id| id.index()),
            committed: metrics.local_committed.map_or(0, |id| id.index()),
            snapshot: metrics.snapshot.map_or(0, |id| id.index()),
            purged: metrics.purged.map_or(0, |id| id.index()),
        }
    }

    /// Returns the followers' progress; empty unless this node leads.
    #[must_use]
    pub fn followers(&self) -> Vec<Follower> {
        let metrics = self.raft.data_metrics();
        let metrics = metrics.borrow_watched();
        let Some(replication) = &metrics.replication else {
            return Vec::new();
        };
        let acked = |id: &NodeId| {
            let at = (*metrics.heartbeat.as_ref()?.get(id)?)?;
            Some(openraft::Instant::elapsed(&*at))
        };
        replication
            .iter()
            .filter(|(id, _)| **id != self.id)
            .map(|(id, matched)| Follower {
                id: *id,
                match_index: matched.map_or(0, |log_id| log_id.index()),
                last_ack: acked(id),
            })
            .collect()
    }

    /// Returns why Raft has stopped, if it has. After a panic the cause is not available.
    #[must_use]
    pub fn fatal(&self) -> Option<String> {
        let metrics = self.raft.metrics();
        let state = metrics.borrow_watched().running_state.clone();
        let ended = || {
            let ended = self.ended.load(Ordering::Acquire);
            ended.then(|| {
                "Raft stopped unexpectedly; see the earlier log lines for the cause".to_owned()
            })
        };
        let of_raft = state.err().map(|error| error.to_string());
        self.syncs.failure().or(of_raft).or_else(ended)
    }
}
