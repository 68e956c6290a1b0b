//! Lets an election finish when votes take longer to sync than an election timeout lasts.
//!
//! openraft drops a vote that arrives after the shortest election timeout, and its timer runs while
//! a vote is synced. Longer timeouts would lengthen the lease and every failover. Instead, late
//! votes are counted here, and a node takes no part in a pre-vote while its election is open.
//! `docs/internals/elections.md` has the safety argument.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use openraft::errors::RaftError;
use openraft::raft::{VoteRequest, VoteResponse};
use openraft::rt::WatchReceiver;
use tokio::sync::oneshot;

use super::Consensus;
use crate::clock;
use crate::mutants::{self, Mutant};
use crate::raft::{NodeId, TypeConfig, Vote};
use crate::runtime;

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
    /// Voters that have voted for this candidate.
    granted: BTreeSet<NodeId>,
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

/// `sides` are the voters of a membership; a joint configuration has two.
fn is_majority_of_each(sides: &[BTreeSet<NodeId>], ids: &BTreeSet<NodeId>) -> bool {
    sides
        .iter()
        .all(|voters| 2 * voters.intersection(ids).count() > voters.len())
}

impl Consensus {
    /// Longest wait for the vote of a voter that has accepted the connection.
    pub const VOTE_WAIT: Duration = Duration::from_secs(10);

    /// Returns how long a candidate waits for outstanding votes before it takes part in the next
    /// round. The time grows, because a voter that the candidate needs may have a slower disk.
    fn round_timeout(&self, failed_rounds: u32) -> Duration {
        if mutants::is(Mutant::WaitForSilentVoter) {
            return Self::VOTE_WAIT;
        }
        let first = self.election_timeout + self.syncs.latest().min(MAX_SYNC_ALLOWANCE);
        first.saturating_mul(failed_rounds.saturating_add(1))
    }

    /// Returns whether the election of `term` is likely to succeed yet: votes are expected, or the
    /// winner may be connecting to send its first heartbeat.
    fn is_electing(&self, term: u64) -> bool {
        let mut election = self.election.lock();
        election.of(term).is_some_and(|election| {
            let timeout = if election.awaited.is_empty() {
                self.election_timeout / 2
            } else {
                self.round_timeout(election.failed_rounds)
            };
            let is_open = |since| clock::since(since) < timeout;
            election.open_since.is_some_and(is_open) && !mutants::is(Mutant::NoWaitForVotes)
        })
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

    /// Returns whether this node may send `voter` a pre-vote request, which names the next term.
    /// Call it once per request.
    #[must_use]
    pub fn may_ask_pre_vote(&self, voter: NodeId, request: &VoteRequest<TypeConfig>) -> bool {
        let term = request.vote.leader_id.term.saturating_sub(1);
        if self.is_unfit.load(Ordering::Relaxed) || !self.joins_pre_vote(term) {
            return false;
        }
        self.election
            .lock()
            .awaited
            .get_mut(&voter)
            .is_none_or(|sent| {
                *sent += 1;
                *sent <= MAX_PRE_VOTES_BEHIND_VOTE
            })
    }

    /// Returns whether these nodes could elect a leader.
    pub(in crate::node) fn is_quorum(&self, ids: &BTreeSet<NodeId>) -> bool {
        let metrics = self.raft.server_metrics();
        let membership = metrics.borrow_watched().membership_config.clone();
        is_majority_of_each(membership.get_joint_config(), ids)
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

    /// Waits for a voter's `reply` to this candidate's `request`. The reply counts even if the
    /// caller stops waiting. `reply` must end within [`Self::VOTE_WAIT`].
    ///
    /// Returns `None` if the node is stopping.
    pub async fn collect_vote<E: Send + 'static>(
        &self,
        voter: NodeId,
        request: VoteRequest<TypeConfig>,
        reply: impl Future<Output = Result<VoteResponse<TypeConfig>, E>> + Send + 'static,
    ) -> Option<Result<VoteResponse<TypeConfig>, E>> {
        let term = request.vote.leader_id.term;
        if let Some(election) = self.election.lock().of(term) {
            election.awaited.insert(voter, 0);
        }
        let (this, (pass_on, passed_on)) = (self.clone(), oneshot::channel());
        runtime::detach(async move {
            let reply = reply.await;
            // Equal votes do not prove a grant. A leader that sees a higher term stores the
            // candidate's vote, but still refuses the request if the candidate's log is behind.
            let is_granted = reply.as_ref().is_ok_and(|it| {
                (it.vote_granted || mutants::is(Mutant::LateRefusalCounts))
                    && it.vote == request.vote
            });
            let granted = this.election.lock().of(term).map(|election| {
                election.granted.extend(is_granted.then_some(voter));
                election.granted.clone()
            });
            let is_late = pass_on.send(reply).is_err();
            if let Some(granted) = granted.filter(|_| is_granted && is_late)
                && let Err(error) = this.win_with(granted, request).await
            {
                tracing::debug!(%error, "raft has stopped");
            }
            if let Some(election) = this.election.lock().of(term) {
                election.awaited.remove(&voter);
            }
        });
        passed_on.await.ok()
    }

    /// Makes this node the leader if it is still the candidate of `request` and has a quorum. The
    /// voters in `granted` count, and so does this node: it synced its vote before it sent `request`.
    async fn win_with(
        &self,
        mut granted: BTreeSet<NodeId>,
        request: VoteRequest<TypeConfig>,
    ) -> Result<(), RaftError<TypeConfig>> {
        granted.insert(self.id);
        let vote = request.vote;
        let has_won = self.raft.with_raft_state(move |state| {
            // Neither the log nor the membership can change unless the vote changes first.
            let sides = state.membership_state.effective().get_joint_config();
            *state.vote_ref() == vote && is_majority_of_each(sides, &granted)
        });
        if has_won.await? && !mutants::is(Mutant::LateVotesIgnored) {
            #[cfg(feature = "simulation")]
            runtime::sleep((self.win_delay)()).await;
            // A committed vote is openraft's record of a won election. It is refused if a later
            // term has begun meanwhile.
            let won = Vote::new_committed(vote.leader_id.term, self.id);
            self.raft
                .vote(VoteRequest::new(won, request.last_log_id))
                .await?;
        }
        Ok(())
    }
}
