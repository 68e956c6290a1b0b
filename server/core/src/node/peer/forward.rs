//! Runs a request on the leader, whichever node that is.

use std::sync::Arc;
use std::time::{Duration, Instant};

use conclave_base::runtime::{self, clock};
use conclave_shared::MemberAddress;

use crate::node::consensus::{Facts, Leader};
use crate::node::{
    CallError, LEADER_RETRY_DELAY, Node, PeerReply, PeerRequest, Routing, ServiceError,
};
use crate::raft::NodeId;

impl Node {
    /// Returns the deadline of a request that begins now. It moves if the disks turn out to be slow.
    pub(in crate::node) fn retry_deadline(&self) -> impl Fn(&Facts) -> Instant + Copy {
        let began = clock::now();
        move |_| began + self.timeouts().retry()
    }

    /// Sends a read to the leader. A new term ends the wait: a frozen leader would use up the time in
    /// which its successor could be asked.
    pub(in crate::node) async fn forward_read(
        &self,
        leader: NodeId,
        request: PeerRequest,
        limit: Duration,
    ) -> Result<Result<PeerReply, ServiceError>, CallError> {
        let consensus = &self.0.consensus;
        let extra = consensus.extra_read_wait();
        tokio::select! {
            biased;
            reply = self.0.peers.call(leader, request, limit + extra) => reply,
            () = consensus.term_ended(consensus.facts().term) => {
                Err(CallError::Lost("the leader has changed".into()))
            }
        }
    }

    /// Runs `at_leader` if another node leads, and otherwise `here`. Repeats that while there is no
    /// leader, until `deadline`, which gets the facts of the failed attempt.
    ///
    /// Only `NoLeader` is repeated. It means that nothing was applied, so a request with an unknown
    /// outcome never runs twice.
    pub(in crate::node) async fn here_or_at_leader<T, Here, AtLeader>(
        &self,
        routing: Routing,
        mut deadline: impl FnMut(&Facts) -> Instant,
        here: impl Fn(Arc<Facts>) -> Here,
        at_leader: impl Fn(Leader) -> AtLeader,
    ) -> Result<T, ServiceError>
    where
        Here: Future<Output = Result<T, ServiceError>>,
        AtLeader: Future<Output = Result<T, ServiceError>>,
    {
        loop {
            let facts = self.facts();
            let attempt = match facts.remote_leader(self.0.consensus.id()) {
                None => here(facts.clone()).await,
                Some(leader) if routing == Routing::Redirect => Err(redirect(leader, &facts)),
                Some(leader) => at_leader(leader.clone()).await,
            };
            let failure = match attempt {
                Ok(value) => return Ok(value),
                Err(failure) => failure,
            };
            wait_before_retry(deadline(&facts), failure).await?;
        }
    }
}

/// Sleeps briefly before a retry. Returns the error instead if it is not retryable or the deadline
/// has passed.
pub(in crate::node) async fn wait_before_retry(
    deadline: Instant,
    failure: ServiceError,
) -> Result<(), ServiceError> {
    let repeatable = matches!(failure, ServiceError::NoLeader { .. });
    if !repeatable || clock::now() + LEADER_RETRY_DELAY >= deadline {
        return Err(failure);
    }
    runtime::sleep(LEADER_RETRY_DELAY).await;
    Ok(())
}

pub(in crate::node) fn redirect(leader: &Leader, facts: &Facts) -> ServiceError {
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
