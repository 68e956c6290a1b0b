//! Leadership transfer: on request, before the leader's removal, and at shutdown.

use std::pin::pin;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::{Either, select};

use super::consensus::Facts;
use super::membership::unexpected;
use super::{CallError, Node, PeerReply, PeerRequest, ServiceError};
use crate::clock;
use crate::raft::NodeId;
use crate::runtime;

/// Longest wait for a new leader during a requested leadership transfer.
const TRANSFER_WAIT: Duration = Duration::from_secs(2);
/// Interval between checks that another voter is still reachable.
const LOOK: Duration = Duration::from_millis(100);

impl Node {
    /// Transfers leadership to the named voter, or to the most up-to-date one. Returns the new
    /// leader's name.
    ///
    /// # Errors
    ///
    /// `MemberNotFound`, or `MembershipConflict` when no voter can take over. `NoLeader` when the
    /// transfer times out: writes are then refused until the next election.
    pub async fn transfer_leader(&self, to: Option<String>) -> Result<String, ServiceError> {
        let facts = self.facts();
        match facts.remote_leader(self.0.consensus.id()) {
            None => self.transfer_here(to.as_deref()).await,
            Some(leader) => {
                let request = PeerRequest::TransferLeader { to };
                match self.ask_leader(leader, request, 2 * TRANSFER_WAIT).await? {
                    PeerReply::Transferred(name) => Ok(name),
                    _ => Err(unexpected()),
                }
            }
        }
    }

    pub(super) async fn transfer_here(&self, to: Option<&str>) -> Result<String, ServiceError> {
        let _turn = self.turn().await?;
        let facts = self.leading()?;
        let target = match self.successor(&facts, to) {
            Ok(target) => target,
            Err(refusal) => return Err(self.refused(&facts, refusal).await),
        };
        self.hand_over(&facts, target).await
    }

    /// Returns the named voter, or else the most up-to-date one, preferring voters with disk space.
    fn successor(&self, facts: &Facts, to: Option<&str>) -> Result<NodeId, ServiceError> {
        let lease = self.0.options.raft.lease();
        if let Some(name) = to {
            let mut named = facts.members_named(name).map(|(id, _)| id);
            let voter = named.find(|id| facts.voters.contains(id));
            let voter = voter.ok_or_else(|| ServiceError::MemberNotFound(name.to_owned()))?;
            // A transfer to an unreachable voter would only block writes.
            return match self.silence(voter) > 2 * self.0.options.raft.election_max {
                true => Err(ServiceError::MembershipConflict(format!(
                    "`{name}` is unreachable"
                ))),
                false => Ok(voter),
            };
        }
        // Skip unreachable voters, even if they have the highest match index.
        let answers = |ack: Option<Duration>| ack.is_some_and(|age| age < lease);
        let voters = self.0.consensus.followers().into_iter();
        voters
            .filter(|follower| facts.voters.contains(&follower.id) && answers(follower.last_ack))
            .max_by_key(|follower| (self.0.consensus.has_room(follower.id), follower.match_index))
            .map(|follower| follower.id)
            .ok_or_else(|| {
                ServiceError::MembershipConflict("no other voter is reachable".to_owned())
            })
    }

    /// Transfers leadership and waits for a new leader. The caller holds the membership lock.
    pub(super) async fn hand_over(
        &self,
        facts: &Facts,
        target: NodeId,
    ) -> Result<String, ServiceError> {
        let (me, name) = (self.0.consensus.id(), facts.name_of(target));
        if target == me {
            return Ok(name);
        }
        // From now on another leader may be elected before this leader's lease expires.
        self.0.handing_over.store(facts.term, Ordering::SeqCst);
        self.0
            .consensus
            .hand_over(target)
            .await
            .map_err(ServiceError::Internal)?;
        let deadline = clock::now() + TRANSFER_WAIT;
        loop {
            let now = self.facts();
            if let Some(leader) = now.remote_leader(me).filter(|_| now.term > facts.term) {
                tracing::info!(leader = %leader.name, "handed leadership over to `{}`", leader.name);
                return Ok(leader.name.to_string());
            }
            let failure = self.no_leader("no other voter has taken over");
            if self.pause(deadline, failure).await.is_err() {
                let reason = format!("`{name}` has not taken over within {TRANSFER_WAIT:?}");
                return Err(self.no_leader(&reason));
            }
        }
    }

    /// Transfers leadership to the best successor. The caller holds the membership lock.
    pub(super) async fn hand_over_to_anybody(&self, facts: &Facts) -> Result<String, ServiceError> {
        let target = self.successor(facts, None)?;
        self.hand_over(facts, target).await
    }

    /// Transfers leadership before shutdown, unless no other voter is running, as when the whole
    /// cluster stops.
    pub async fn hand_over_to_stop(&self) {
        let facts = self.facts();
        if !self.is_leader(&facts) || facts.voters.len() < 2 {
            return;
        }
        let handing_over = pin!(self.transfer_here(None));
        let left_alone = pin!(self.left_alone(&facts));
        match select(handing_over, left_alone).await {
            Either::Left((Ok(_successor), _)) => {}
            Either::Left((Err(error), _)) => {
                tracing::warn!(%error, "stopping without a successor: {error}");
            }
            Either::Right(_) => tracing::info!(
                "the other voters have stopped: stopping without a leadership transfer"
            ),
        }
    }

    /// Waits, without a timeout, until no other voter is reachable.
    async fn left_alone(&self, facts: &Facts) {
        let me = self.0.consensus.id();
        loop {
            runtime::sleep(LOOK).await;
            let others = facts.voters.iter().copied().filter(|id| *id != me);
            // Only a reachability probe; this request is answered at once.
            let asked = others.map(|id| {
                let question = PeerRequest::IdStatus { id };
                self.0.peers.call(id, question, TRANSFER_WAIT)
            });
            let answers = futures::future::join_all(asked).await;
            if answers
                .iter()
                .all(|answer| matches!(answer, Err(CallError::NotSent(_))))
            {
                return;
            }
        }
    }

    /// Stops Raft.
    pub async fn shutdown(&self) {
        self.0.consensus.shutdown().await;
    }

    /// Returns the fatal error that stopped Raft, if any.
    #[must_use]
    pub fn fatal(&self) -> Option<String> {
        self.0.consensus.fatal()
    }
}
