//! Asks the leader about the waiters of a node whose own state is old. Otherwise a waiter would get
//! a lock, never learn of it, and block the queue on all nodes.
//!
//! The leader answers from its state as it is, outside the log. An end is final, so a state of any
//! age can report it. A grant may have ended since, so it is reported only after a commit.

use std::time::Duration;

use conclave_base::runtime::{self, clock};
use conclave_shared::limits;
use conclave_state::{LockName, SessionId, StateView};
use futures::future::{join, join_all};
use serde::{Deserialize, Serialize};

use super::applied::claim_state_in;
use super::queued_keys::key_states_in;
use super::{ClaimRenewer, ClaimState, QueuedKey, renew};
use crate::node::consensus::Leader;
use crate::node::{Node, PeerReply, PeerRequest, ServiceError};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// One renewal can confirm all grants of an answer. Even the longest keys fit a frame.
const WAITERS_PER_QUESTION: usize = limits::CLAIMS_PER_RENEWAL;

type ClaimId = (LockName, SessionId);

/// Asks for the state of each of these claims or keys.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum WaiterQuestion {
    Claims(Vec<(LockName, SessionId)>),
    Keys(Vec<QueuedKey>),
}

impl WaiterQuestion {
    /// A state that is older than a waiter reports it as waiting, which is never news.
    fn answer(&self, view: &StateView) -> Vec<ClaimState> {
        match self {
            Self::Claims(claims) => claims
                .iter()
                .map(|(lock, session)| claim_state_in(view, lock, *session))
                .map(|state| state.unwrap_or(ClaimState::Waiting))
                .collect(),
            Self::Keys(keys) => key_states_in(&view.state, keys),
        }
    }
}

/// Runs until it is dropped. A round begins only after the previous one, so that questions do not
/// pile up on a slow link.
pub(in crate::node) async fn poll_for_waiters(node: Node) {
    let mut pause = POLL_INTERVAL;
    loop {
        runtime::sleep(pause).await;
        let began = clock::now();
        node.look_up_old_grants();
        if node.needs_leaders_state() {
            node.poll_leader().await;
        }
        pause = POLL_INTERVAL.saturating_sub(clock::since(began));
    }
}

impl ClaimRenewer {
    /// Returns the waiters, and also the holders, because a lock can be broken.
    fn open_claims(&self) -> Vec<ClaimId> {
        let claims = self.claims.lock();
        claims
            .iter()
            .filter(|(_, kept)| kept.state() != ClaimState::Lost)
            .map(|(session, kept)| (kept.lock.clone(), *session))
            .collect()
    }

    /// Records the ends in an answer, and returns the grants that are new.
    fn note_ends(&self, asked: &[ClaimId], states: Vec<ClaimState>) -> Vec<(ClaimId, ClaimState)> {
        let (claims, mut grants) = (self.claims.lock(), Vec::new());
        for (claim, found) in asked.iter().zip(states) {
            let Some(kept) = claims.get(&claim.1) else {
                continue;
            };
            match found {
                ClaimState::Lost => kept.note(found),
                ClaimState::Holds { .. } if kept.state() == ClaimState::Waiting => {
                    grants.push((claim.clone(), found));
                }
                ClaimState::Holds { .. } | ClaimState::Waiting => {}
            }
        }
        grants
    }
}

impl Node {
    async fn poll_leader(&self) {
        let facts = self.facts();
        let Some(leader) = &facts.leader else {
            return;
        };
        let claims = self.0.claims.open_claims();
        let claims = claims.chunks(WAITERS_PER_QUESTION);
        let keys = self.0.claims.queued_keys.all();
        let keys = keys.chunks(WAITERS_PER_QUESTION);
        join(
            join_all(claims.map(|claims| self.poll_claims(leader, claims))),
            join_all(keys.map(|keys| self.poll_keys(leader, keys))),
        )
        .await;
    }

    async fn poll_claims(&self, leader: &Leader, claims: &[ClaimId]) {
        let question = WaiterQuestion::Claims(claims.to_vec());
        let states = self.ask_about_waiters(leader, question).await;
        let grants = self.0.claims.note_ends(claims, states);
        if grants.is_empty() {
            return;
        }

        // The answer may be old, or come from a leader that has a successor. A holder keeps its token
        // until its claim ends, and the renewal marks the claims that have ended.
        let granted = grants.iter().map(|(claim, _)| claim.clone()).collect();
        if !renew(self.clone(), granted).await {
            return;
        }
        for ((_, session), grant) in grants {
            self.0.claims.note(session, grant);
        }
    }

    /// Returns the state of each waiter, or nothing if the leader does not answer. The next round
    /// asks again.
    pub(super) async fn ask_about_waiters(
        &self,
        leader: &Leader,
        question: WaiterQuestion,
    ) -> Vec<ClaimState> {
        let reply = if leader.id == self.0.consensus.id() {
            self.answer_about_waiters(question).await
        } else {
            let request = PeerRequest::CheckWaiters(question);
            self.forward_lock_read(leader, request).await
        };
        match reply {
            Ok(PeerReply::Waiters(states)) => return states,
            Ok(_) => tracing::error!("unexpected reply to a question about waiters"),
            Err(error) => tracing::debug!(%error, "a waiter's turn was not checked: {error}"),
        }
        Vec::new()
    }

    /// Answers from this node's state, whatever its age and role.
    pub(in crate::node) async fn answer_about_waiters(
        &self,
        question: WaiterQuestion,
    ) -> Result<PeerReply, ServiceError> {
        // A queue can have many keys, so neither applying nor a heartbeat may wait for this.
        let view = self.0.consensus.published().read(StateView::clone);
        let states = runtime::blocking(move || question.answer(&view)).await;
        states
            .map(PeerReply::Waiters)
            .map_err(|error| ServiceError::Internal(error.to_string()))
    }
}
