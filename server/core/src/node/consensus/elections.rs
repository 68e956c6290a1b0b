//! Lets an election finish when votes take longer to sync than an election timeout lasts.
//!
//! openraft's election timer runs while a vote is synced, and a new round discards the votes of the
//! last one. Longer timeouts would lengthen the lease and every failover. Instead, a node takes no
//! part in a pre-vote while its election is open. See `docs/internals/elections.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use conclave_base::runtime::{self, clock};
use conclave_shared::majority;
use openraft::RaftMetrics;
use openraft::errors::RaftError;
use openraft::raft::{VoteRequest, VoteResponse};
use openraft::rt::WatchReceiver;
use parking_lot::Mutex;

use super::Consensus;
use super::own_term::committed_in_term;
use crate::raft::{NodeId, TypeConfig, Vote};

/// Most time that a round allows for a voter's sync. After a hung disk has recovered, the duration
/// of its last sync says nothing about the voters.
const MAX_SYNC_ALLOWANCE: Duration = Duration::from_secs(2);
/// Most pre-vote requests to a voter whose vote is outstanding. Each request opens a connection, and
/// a voter that has more than four closes the oldest one, which carries the vote.
const MAX_PRE_VOTES_BEHIND_VOTE: u32 = 2;

/// The election of the newest term that this node has synced.
#[derive(Debug, Default)]
pub(super) struct Election {
    term: u64,
    /// When the term was first seen, which is after its sync. `None` once it has a leader.
    open_since: Option<Instant>,
    /// Number of elections since this node last knew a leader, without this one.
    failed_rounds: u32,
    /// Voters whose reply to this candidate is outstanding, and the pre-votes sent to each since.
    awaited: BTreeMap<NodeId, u32>,
    /// The leader of this term leaves the next election to the target of its transfer until then.
    deferred_until: Option<Instant>,
}

impl Election {
    /// Returns the election of `term`, or `None` if a later term has begun.
    fn of(&mut self, term: u64) -> Option<&mut Self> {
        if term > self.term {
            *self = Self {
                term,
                open_since: Some(clock::now()),
                failed_rounds: self
                    .open_since
                    .map_or(0, |_| self.failed_rounds.saturating_add(1)),
                ..Self::default()
            };
        }
        (term == self.term).then_some(self)
    }

    /// Records this node's synced vote.
    pub(super) fn note(&mut self, vote: &Vote) {
        if let Some(election) = self.of(vote.leader_id.term)
            && vote.committed
        {
            election.open_since = None;
        }
    }
}

impl Consensus {
    /// Longest wait for the vote of a voter that has accepted the connection.
    pub(super) const VOTE_WAIT: Duration = Duration::from_secs(10);

    /// Returns how long a candidate waits for outstanding votes before it takes part in the next
    /// round. The time grows, because a voter that the candidate needs may have a slower disk.
    fn round_timeout(&self, failed_rounds: u32) -> Duration {
        let first = self.election_timeout + self.syncs.latest().min(MAX_SYNC_ALLOWANCE);
        first.saturating_mul(failed_rounds.saturating_add(1))
    }

    /// Returns whether the election of `term` is likely to succeed yet: votes are expected, or the
    /// winner may be connecting to send its first heartbeat.
    fn is_electing(&self, term: u64) -> bool {
        let mut election = self.election.lock();
        let Some(election) = election.of(term) else {
            return false;
        };
        let Some(open_since) = election.open_since else {
            return false;
        };
        let timeout = if election.awaited.is_empty() {
            self.election_timeout / 2
        } else {
            self.round_timeout(election.failed_rounds)
        };
        clock::since(open_since) < timeout
    }

    /// Returns whether this node takes part in a pre-vote for the term after `term`. A node with a
    /// stalled disk could not store the vote that would follow.
    fn joins_pre_vote(&self, term: u64) -> bool {
        !self.is_electing(term) && self.syncs.stalled_for().is_none()
    }

    /// Keeps this node from campaigning while `is_unfit`. It still votes.
    pub(in crate::node) fn set_unfit_to_lead(&self, is_unfit: bool) {
        self.is_unfit.store(is_unfit, Ordering::Relaxed);
    }

    pub(in crate::node) fn has_diverged(&self) -> bool {
        self.has_diverged.load(Ordering::SeqCst)
    }

    /// Records the verdict about this node's state, and returns the earlier one.
    pub(in crate::node) fn set_diverged(&self, has_diverged: bool) -> bool {
        self.has_diverged.swap(has_diverged, Ordering::SeqCst)
    }

    /// Keeps this node from campaigning for `wait`, or until the next term begins.
    pub(super) fn defer_campaign(&self, wait: Duration) {
        self.election.lock().deferred_until = Some(clock::now() + wait);
    }

    /// Returns whether this node may send `voter` a pre-vote request, which names the next term.
    /// Call it once per request.
    #[must_use]
    pub fn may_ask_pre_vote(&self, voter: NodeId, request: &VoteRequest<TypeConfig>) -> bool {
        let term = request.vote.leader_id.term.saturating_sub(1);

        // This node cannot apply entries or has diverged, so as leader it would answer no write.
        if self.is_unfit.load(Ordering::Relaxed) {
            return false;
        }

        // A new round would discard the votes that are still being synced, and a stalled disk
        // could not store a new vote.
        if !self.joins_pre_vote(term) {
            return false;
        }

        // A former leader leaves the election to the target of its transfer.
        let mut election = self.election.lock();
        if election.deferred_until > Some(clock::now()) {
            return false;
        }

        // Too many requests would close the connection that carries this voter's vote.
        let Some(sent) = election.awaited.get_mut(&voter) else {
            return true;
        };
        *sent += 1;
        *sent <= MAX_PRE_VOTES_BEHIND_VOTE
    }

    /// Waits until the leader with `vote` may send entries to `member`; false after an election timeout.
    pub(super) async fn may_replicate_to(&self, member: NodeId, vote: Vote) -> bool {
        let mut metrics = self.raft.metrics();
        let decided = async {
            loop {
                let decision = decide_replication(&metrics.borrow_watched(), member, vote);
                if let Some(is_admitted) = decision {
                    return is_admitted;
                }
                if metrics.changed().await.is_err() {
                    return false;
                }
            }
        };
        runtime::timeout(self.election_timeout, decided).await == Ok(true)
    }

    /// Returns whether these nodes could elect a leader.
    pub(in crate::node) fn is_quorum(&self, ids: &BTreeSet<NodeId>) -> bool {
        let metrics = self.raft.server_metrics();
        let membership = metrics.borrow_watched().membership_config.clone();
        majority::is_quorum(membership.get_joint_config(), ids)
    }

    /// Answers a pre-vote request.
    ///
    /// # Errors
    ///
    /// Raft has stopped.
    pub async fn answer_pre_vote(
        &self,
        request: VoteRequest<TypeConfig>,
    ) -> Result<VoteResponse<TypeConfig>, RaftError<TypeConfig>> {
        let mut reply = self.raft.pre_vote(request).await?;
        reply.vote_granted &= self.joins_pre_vote(reply.vote.leader_id.term);
        Ok(reply)
    }

    /// Answers a vote request.
    ///
    /// A transfer waives only the lease of the leader that started it. The peer protocol does not
    /// name that leader, but it is the leader of the term before the candidate's.
    ///
    /// # Errors
    ///
    /// Raft has stopped.
    pub async fn answer_vote(
        &self,
        mut request: VoteRequest<TypeConfig>,
    ) -> Result<VoteResponse<TypeConfig>, RaftError<TypeConfig>> {
        let own = self.raft.server_metrics().borrow_watched().vote;
        let is_next = own.committed && own.leader_id.term + 1 == request.vote.leader_id.term;
        let is_transfer = request.leadership_transfer_from.is_some();
        request.leadership_transfer_from = (is_transfer && is_next).then_some(own);
        self.raft.vote(request).await
    }

    /// Counts a voter's reply as outstanding until the result is dropped.
    #[must_use]
    pub fn await_vote(&self, voter: NodeId, term: u64) -> AwaitedVote {
        if let Some(election) = self.election.lock().of(term) {
            election.awaited.insert(voter, 0);
        }
        AwaitedVote {
            election: self.election.clone(),
            term,
            voter,
        }
    }
}

/// Returns whether the leader with `vote` may send entries to `member`, or `None` if it must wait.
fn decide_replication(raft: &RaftMetrics<TypeConfig>, member: NodeId, vote: Vote) -> Option<bool> {
    let term = vote.leader_id.term;

    // A later leader's membership says nothing about this term's voters.
    if raft.current_term > term {
        return Some(false);
    }
    if raft.membership_config.voter_ids().any(|id| id == member) {
        return Some(true);
    }

    // A learner gets no entry before the term's first commit. Its log would be newer than the
    // voters' logs, and it would refuse a candidate that still counts it as promoted.
    committed_in_term(raft.local_committed, term).map(|_| true)
}

/// See [`Consensus::await_vote`].
#[derive(Debug)]
pub struct AwaitedVote {
    election: Arc<Mutex<Election>>,
    term: u64,
    voter: NodeId,
}

impl Drop for AwaitedVote {
    fn drop(&mut self) {
        if let Some(election) = self.election.lock().of(self.term) {
            election.awaited.remove(&self.voter);
        }
    }
}
