//! Membership and leadership changes. A membership change is one log entry, or a joint
//! configuration followed by the final one. It fails if the membership changed concurrently.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use conclave_base::runtime;
use openraft::rt::WatchReceiver;
use openraft::{ChangeMembers, Precondition};

use super::submit::propose_error;
use super::{Consensus, Facts, MembershipVersion, ProposeError};
use crate::raft::timeouts::MEMBERSHIP_COMMIT_WAIT;
use crate::raft::{LogId, Member, NodeId};

/// Longest wait for a committed change to appear in this node's `Facts`.
const SHOWN_WAIT: Duration = Duration::from_secs(1);

/// A promotion and removals, applied as one membership change.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(in crate::node) struct Swap {
    /// A learner that becomes a voter.
    pub promoted: Option<NodeId>,
    /// Voters to remove.
    pub voters_gone: BTreeSet<NodeId>,
    /// Learners to remove.
    pub learners_gone: BTreeSet<NodeId>,
}

impl Swap {
    /// Returns the voters after the change.
    pub(in crate::node) fn voters_after(&self, facts: &Facts) -> Vec<NodeId> {
        let stays = |id: &NodeId| !self.voters_gone.contains(id);
        let mut voters: Vec<_> = facts.voters.iter().copied().filter(stays).collect();
        voters.extend(self.promoted);
        voters
    }

    /// Returns whether each member has the role in `facts` that this change assumes.
    fn is_planned_on(&self, facts: &Facts) -> bool {
        let mut learners = self.learners_gone.iter().chain(&self.promoted);
        learners.all(|id| facts.learners().any(|(learner, _)| learner == *id))
            && self.voters_gone.iter().all(|id| facts.voters.contains(id))
    }
}

impl Facts {
    /// Returns the change that promotes a learner and removes older members with the same name.
    pub(in crate::node) fn promotion(&self, id: NodeId) -> Swap {
        let name = self.name_of(id);
        let older = self.members_named(&name).map(|(id, _)| id);
        let (voters_gone, learners_gone) = older
            .filter(|older| *older < id)
            .partition(|older| self.voters.contains(older));
        Swap {
            promoted: Some(id),
            voters_gone,
            learners_gone,
        }
    }
}

/// Operations on membership, elections and snapshots.
impl Consensus {
    /// Adds a learner and removes the members in `gone`. Does not wait for the learner to catch up.
    pub(in crate::node) async fn add_learner(
        &self,
        on: &Facts,
        (id, member): (NodeId, Member),
        gone: BTreeSet<NodeId>,
    ) -> Result<(), ProposeError> {
        let changes = vec![
            ChangeMembers::RemoveNodes(gone),
            ChangeMembers::AddNodes([(id, member)].into()),
        ];
        self.change(on.version, ChangeMembers::Batch(changes)).await
    }

    /// Promotes a learner and removes other members in a single change.
    pub(in crate::node) async fn swap(&self, on: &Facts, swap: Swap) -> Result<(), ProposeError> {
        debug_assert!(
            swap.is_planned_on(on),
            "invariant 19: {swap:?} does not fit {on:?}"
        );
        let changes = vec![
            ChangeMembers::AddVoterIds(swap.promoted.into_iter().collect()),
            ChangeMembers::RemoveVoters(swap.voters_gone),
            ChangeMembers::RemoveNodes(swap.learners_gone),
        ];
        self.change(on.version, ChangeMembers::Batch(changes)).await
    }

    /// Finishes a joint configuration that a crashed leader left.
    pub(in crate::node) async fn finish_change(&self, on: &Facts) -> Result<(), ProposeError> {
        self.change(on.version, ChangeMembers::AddVoterIds([].into()))
            .await
    }

    /// Replaces a member's name and addresses.
    pub(in crate::node) async fn update_member(
        &self,
        on: &Facts,
        id: NodeId,
        member: Member,
    ) -> Result<(), ProposeError> {
        self.change(on.version, ChangeMembers::SetNodes([(id, member)].into()))
            .await
    }

    /// Applies a membership change and waits until this node's `Facts` reflect it.
    async fn change(
        &self,
        on: MembershipVersion,
        change: ChangeMembers<NodeId, Member>,
    ) -> Result<(), ProposeError> {
        let unchanged = Precondition::LastMembershipLogId {
            last_membership_log_id: on.0,
        };
        let changing = self.raft.change_membership_if(change, false, [unchanged]);
        let limit = MEMBERSHIP_COMMIT_WAIT + self.syncs.allowance();
        match runtime::timeout(limit, changing).await {
            Ok(Err(error)) => {
                let now = *self
                    .raft
                    .server_metrics()
                    .borrow_watched()
                    .membership_config
                    .log_id();
                match now == on.0 {
                    true => Err(propose_error(error)),
                    // The joint configuration may already be in the log, in which case the change
                    // will complete.
                    false => Err(ProposeError::Unknown(format!(
                        "the membership has changed, possibly as a result of this request: \
                         {error}"
                    ))),
                }
            }
            Ok(Ok(changed)) => {
                let shown = self.shows(changed.log_id);
                // A timeout is harmless: the precondition rejects any later change that is planned
                // from outdated `Facts`.
                if runtime::timeout(SHOWN_WAIT, shown).await.is_err() {
                    tracing::debug!(
                        "the membership change is committed but not yet visible on this node"
                    );
                }
                Ok(())
            }
            Err(runtime::Elapsed) => Err(ProposeError::Unknown(format!(
                "the change was not committed within {limit:?}"
            ))),
        }
    }

    /// Waits until this node's `Facts` reflect the membership at `log_id` or a later one.
    async fn shows(&self, log_id: LogId) {
        let mut changes = self.raft.server_metrics();
        loop {
            let shown = *changes.borrow_watched().membership_config.log_id();
            self.refresh_facts();
            if shown >= Some(log_id) || changes.changed().await.is_err() {
                return;
            }
        }
    }

    /// Returns whether the membership in `Facts` is committed and so cannot be rolled back.
    pub(in crate::node) fn is_membership_committed(&self) -> bool {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        metrics.membership_config.log_id() == metrics.committed_membership_config.log_id()
    }

    /// Starts an election with pre-vote, without waiting for the result.
    ///
    /// Returns false and does nothing unless this node still follows `leader`. Raft ignores the
    /// trigger on a non-voter, and within one lease of the last leader contact.
    pub(in crate::node) async fn stand_for_election_after(
        &self,
        leader: NodeId,
    ) -> Result<bool, String> {
        // Query Raft directly: `Facts` reflect a vote only after it is persisted.
        let follows = self.raft.with_raft_state(move |state| {
            let vote = state.vote_ref();
            vote.committed && vote.leader_id.voted_for == leader
        });
        let follows = follows.await.map_err(|error| error.to_string())?;
        if follows {
            let stood = self.raft.trigger().elect(true).await;
            stood.map_err(|error| error.to_string())?;
        }
        Ok(follows)
    }

    /// Sends heartbeats if this node is the leader, without waiting for replies.
    pub(in crate::node) async fn beat(&self) -> Result<(), String> {
        let sent = self.raft.trigger().heartbeat().await;
        sent.map_err(|error| error.to_string())
    }

    /// Enables or disables Raft's own heartbeats. If a leader sends no heartbeats at all, its lease
    /// expires and another voter is elected.
    pub(in crate::node) fn send_heartbeats(&self, enabled: bool) {
        self.raft.runtime_config().heartbeat(enabled);
        self.is_paused.store(!enabled, Ordering::SeqCst);
    }

    /// Returns whether this leader has paused its heartbeats so that another voter can take over.
    #[must_use]
    pub fn has_paused_heartbeats(&self) -> bool {
        self.is_paused.load(Ordering::SeqCst)
    }

    /// Returns the time since the last quorum acknowledgement, even if this leader has committed
    /// nothing yet.
    pub(in crate::node) fn last_quorum_answer(&self) -> Option<Duration> {
        let metrics = self.raft.data_metrics();
        let answered = metrics.borrow_watched().last_quorum_acked;
        answered.map(|at| openraft::Instant::elapsed(&*at))
    }

    /// Resets the replication backoff for a member that is reachable again.
    pub async fn replicate_at_once(&self, to: NodeId) {
        if let Err(error) = self.raft.trigger().reset_backoff([to]).await {
            tracing::debug!(%error, "raft has stopped");
        }
    }

    /// Keeps this node from ever campaigning again.
    pub(in crate::node) fn retire(&self) {
        self.raft.runtime_config().elect(false);
    }

    /// Starts purging the log up to an index that a snapshot covers. Replication of those entries
    /// delays the purge.
    pub(in crate::node) async fn purge_log(&self, upto: u64) -> Result<(), String> {
        let trigger = self.raft.trigger();
        trigger
            .purge_log(upto)
            .await
            .map_err(|error| error.to_string())
    }

    /// Starts building a snapshot. Does not wait for it.
    pub async fn build_snapshot(&self) -> Result<(), String> {
        self.raft
            .trigger()
            .snapshot()
            .await
            .map_err(|error| error.to_string())
    }

    /// Stops Raft and waits for its tasks.
    pub async fn shutdown(&self) {
        if let Err(error) = self.raft.shutdown().await {
            tracing::warn!(%error, "raft did not stop cleanly");
        }
        // Ends the sessions that hold back a request. openraft does not wait for them.
        self.is_paused.store(false, Ordering::SeqCst);
    }
}
