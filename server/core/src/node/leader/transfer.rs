//! Leadership transfer: on request, before the leader's removal, on a low disk, and at shutdown.
//!
//! The leader pauses proposals until the target has the whole log, then asks it to campaign. If no
//! election has begun after an election timeout, the leader campaigns again.

use std::cmp::Reverse;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::time::Duration;

use conclave_base::runtime::{self, clock};
use futures::future::{Either, select};
use tokio::sync::oneshot;

use crate::node::consensus::{Facts, Follower, Leader};
use crate::node::members::add::unexpected;
use crate::node::members::read_replicas::never_votes;
use crate::node::{CallError, LEADER_RETRY_DELAY, Node, PeerReply, PeerRequest, ServiceError};
use crate::raft::NodeId;

/// Interval between checks that the target has the whole log.
const CATCH_UP_POLL_INTERVAL: Duration = Duration::from_millis(1);
/// How long the target of a failed transfer is not chosen automatically. Each attempt interrupts
/// the service.
const TARGET_RETRY_DELAY: Duration = Duration::from_secs(30);
/// Timeout for checking that another voter is still running.
const PROBE_WAIT: Duration =
    Duration::from_secs(2).saturating_add(conclave_base::platform::REFUSAL_DELAY);
/// Interval between checks that another voter is still reachable.
const VOTER_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Ranks a successor by its log, and then by its distance: of two voters, the nearer has answered the
/// later heartbeat.
pub(super) fn rank(follower: &Follower) -> (u64, Reverse<Duration>) {
    let age = follower.last_ack.unwrap_or(Duration::MAX);
    (follower.match_index, Reverse(age))
}

impl Node {
    /// Transfers leadership to the named voter, or to the most up-to-date one. Returns the new
    /// leader's name.
    ///
    /// # Errors
    ///
    /// `MemberNotFound`, or `MembershipConflict` when no voter can take over. `NoLeader` when the
    /// target does not take over.
    pub async fn transfer_leader(&self, to: Option<String>) -> Result<String, ServiceError> {
        let facts = self.facts();
        match facts.remote_leader(self.0.consensus.id()) {
            None => self.transfer_here(to.as_deref()).await,
            Some(leader) => {
                let request = PeerRequest::TransferLeader { to };
                let wait = self.timeouts().forwarded_transfer();
                match self.ask_leader(leader, request, wait).await? {
                    PeerReply::Transferred(name) => Ok(name),
                    _ => Err(unexpected()),
                }
            }
        }
    }

    pub(in crate::node) async fn transfer_here(
        &self,
        to: Option<&str>,
    ) -> Result<String, ServiceError> {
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
        let health = self.member_health();
        if let Some(name) = to {
            let mut named = facts.members_named(name).map(|(id, _)| id);
            let voter = named.find(|id| facts.voters.contains(id));
            let voter = voter.ok_or_else(|| match facts.member_named(name) {
                Some((id, _)) if self.0.consensus.is_read_replica(id) => never_votes(name),
                _ => ServiceError::MemberNotFound(name.to_owned()),
            })?;
            if self.is_diverged_member(voter) {
                return Err(ServiceError::MembershipConflict(format!(
                    "the data of `{name}` differs from the majority's: choose another voter"
                )));
            }
            // A transfer to an unreachable voter would only block writes.
            return match health.of(voter).is_unreachable {
                true => Err(ServiceError::MembershipConflict(format!(
                    "`{name}` is unreachable"
                ))),
                false => Ok(voter),
            };
        }
        // Skip unreachable voters, even if they have the highest match index.
        let (failed, others): (Vec<_>, Vec<_>) = health
            .followers()
            .filter_map(|(follower, health)| health.is_responsive.then_some(follower))
            .filter(|follower| facts.voters.contains(&follower.id))
            .filter(|follower| !self.is_diverged_member(follower.id))
            .partition(|follower| self.has_failed_to_take_over(follower.id));
        others
            .into_iter()
            .max_by_key(|follower| (self.0.consensus.has_room(follower.id), rank(follower)))
            .map(|follower| follower.id)
            .ok_or_else(|| {
                ServiceError::MembershipConflict(match failed.first() {
                    Some(failed) => format!(
                        "no other voter can take over: a transfer to `{}` has just failed",
                        facts.name_of(failed.id)
                    ),
                    None => "no other voter is reachable".to_owned(),
                })
            })
    }

    /// Returns whether this node has started a transfer in `term`. Its lease cannot be trusted for
    /// the rest of that term.
    pub(in crate::node) fn has_begun_transfer(&self, term: u64) -> bool {
        self.0.transfers.begun_in.load(Ordering::SeqCst) == term
    }

    /// Returns whether a transfer to this voter has failed recently.
    pub(in crate::node) fn has_failed_to_take_over(&self, id: NodeId) -> bool {
        let failed = self.0.transfers.failed.lock();
        failed
            .get(&id)
            .is_some_and(|at| clock::since(*at) < TARGET_RETRY_DELAY)
    }

    /// Transfers leadership and waits for a new leader. The caller holds the membership lock.
    /// Dropping the future does not cancel the transfer.
    pub(in crate::node) async fn hand_over(
        &self,
        facts: &Facts,
        target: NodeId,
    ) -> Result<String, ServiceError> {
        let (term, name) = (facts.term, facts.name_of(target));
        if target == self.0.consensus.id() {
            return Ok(name);
        }
        let (node, (done, result)) = (self.clone(), oneshot::channel());
        runtime::detach(async move {
            let result = node.run_transfer(term, target).await.map_err(|cause| {
                node.0.transfers.failed.lock().insert(target, clock::now());
                tracing::warn!(to = %name, "leadership transfer failed: `{name}` {cause}");
                node.no_leader(&format!("`{name}` {cause}"))
            });
            drop(done.send(result));
        });
        let stopping = |_dropped| Err(self.no_leader("this node is stopping"));
        result.await.unwrap_or_else(stopping)
    }

    /// Returns the name of the new leader, or what the target has failed to do.
    async fn run_transfer(&self, term: u64, target: NodeId) -> Result<String, String> {
        let consensus = &self.0.consensus;
        let timeout = || self.timeouts().transfer_step();
        let pause = consensus.pause_proposals();
        let caught_up = async {
            while !consensus.has_whole_log(target).await && self.facts().term == term {
                runtime::sleep(CATCH_UP_POLL_INTERVAL).await;
            }
        };
        let caught_up = runtime::timeout_growing(timeout, caught_up).await;
        caught_up.map_err(|limit| format!("has not caught up within {limit:.1?}"))?;
        // From now on another leader may be elected before this leader's lease expires.
        self.0
            .transfers
            .begun_in
            .store(consensus.facts().term, Ordering::SeqCst);
        let started = consensus.start_transfer(target, timeout()).await;
        drop(pause);
        let given_up = started.map_err(|error| format!("was not asked: {error}"))?;
        let term = given_up.unwrap_or(term);
        let elected = self.leader_after(term);
        match runtime::timeout_growing(|| self.timeouts().successor(), elected).await {
            Ok(leader) if leader.id != consensus.id() => {
                tracing::info!(leader = %leader.name, "handed leadership over to `{}`", leader.name);
                Ok(leader.name.to_string())
            }
            Ok(_) => Err(format!(
                "has not taken over, and `{}` is the leader again",
                self.name()
            )),
            Err(limit) => Err(format!("has not taken over within {limit:.1?}")),
        }
    }

    /// Waits, without a timeout, for the leader of a term after `term`.
    async fn leader_after(&self, term: u64) -> Leader {
        loop {
            let facts = self.facts();
            if let Some(leader) = facts.leader.as_ref().filter(|_| facts.term > term) {
                return leader.clone();
            }
            runtime::sleep(LEADER_RETRY_DELAY).await;
        }
    }

    /// Transfers leadership to the best successor. The caller holds the membership lock.
    pub(in crate::node) async fn hand_over_to_anybody(
        &self,
        facts: &Facts,
    ) -> Result<String, ServiceError> {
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
            runtime::sleep(VOTER_CHECK_INTERVAL).await;
            let others = facts.voters.iter().copied().filter(|id| *id != me);
            // Only a reachability probe; this request is answered at once.
            let asked = others.map(|id| {
                let question = PeerRequest::IdStatus { id };
                self.0.peers.call(id, question, PROBE_WAIT)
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
