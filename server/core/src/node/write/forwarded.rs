//! Sends a follower's writes to the leader.

use conclave_base::runtime::{self, clock};
use conclave_state::Outcome;
use futures::FutureExt as _;
use tokio::sync::oneshot;
use tracing::Instrument as _;

use super::admission::{MemoryPermit, WritePermit, is_large};
use super::receipt::ReceiptDelay;
use crate::node::consensus::Leader;
use crate::node::{
    Answer, CallError, LEADER_RETRY_DELAY, Node, PeerReply, PeerRequest, Proposal, ServiceError,
};
use crate::raft::NodeId;
use crate::raft::timeouts::Timeouts;

impl Node {
    /// Forwards a write once it is admitted. Renewals share the connection, and must not find a long
    /// backlog there.
    pub(super) async fn forward_write(
        &self,
        leader: Leader,
        proposal: Proposal,
        delay: ReceiptDelay,
        memory: Option<MemoryPermit>,
    ) -> Result<Answer<Outcome>, ServiceError> {
        // A leader of 0.9.0 would take the write in an older format.
        self.check_format_for(&proposal.op)?;
        let permit = self.admit_write(&proposal.op, memory).await?;
        if !is_large(&proposal.op) {
            return self.send_to_leader(leader, proposal, delay, permit).await;
        }
        // A separate task keeps the permit if the client leaves, because the data is still sent.
        let request_id = proposal.request_id.clone();
        let node = self.clone();
        let (sender, receiver) = oneshot::channel();
        let call = async move { node.send_to_leader(leader, proposal, delay, permit).await };
        runtime::detach(
            call.map(|answer| drop(sender.send(answer)))
                .in_current_span(),
        );
        receiver
            .await
            .map_err(|_dropped| ServiceError::OutcomeUnknown {
                request_id,
                reason: "this node is stopping".to_owned(),
            })?
    }

    async fn send_to_leader(
        &self,
        leader: Leader,
        proposal: Proposal,
        delay: ReceiptDelay,
        permit: WritePermit,
    ) -> Result<Answer<Outcome>, ServiceError> {
        let began = clock::now();
        let request_id = proposal.request_id.clone();
        let request = match proposal.caller.clone() {
            Some(name) => PeerRequest::WriteAs(name, proposal),
            None => PeerRequest::Write(proposal),
        };
        match self.call_leader(leader.id, request).await {
            Ok(Ok(PeerReply::Written(mut answer))) => {
                permit.committed();
                answer.meta.forwarded = true;
                answer.meta.timing.forward = Some(clock::since(began));
                Ok(answer)
            }
            Ok(Ok(_)) => Err(ServiceError::OutcomeUnknown {
                request_id,
                reason: "unexpected reply to a write".to_owned(),
            }),
            // After a restart or a partition, this node's commit index is old. The refused
            // write is repeated, and gets its `taken_at` from a later heartbeat.
            Ok(Err(ServiceError::NotCaughtUp { .. })) if self.may_delay_receipt(delay) => {
                Err(self.no_leader(&format!("`{}` has not reported its commits", leader.name)))
            }
            Ok(Err(error)) => Err(error),
            Err(CallError::NotSent(reason)) => {
                Err(self.no_leader(&format!("`{}`: {reason}", leader.name)))
            }
            Err(CallError::Lost(reason)) => Err(ServiceError::OutcomeUnknown {
                request_id,
                reason: format!("leader `{}`: {reason}", leader.name),
            }),
        }
    }

    /// Waits for the leader's answer to a write. A former leader gets the time to apply what its
    /// successor has committed. If it has not answered by then, it is frozen or cut off.
    async fn call_leader(
        &self,
        leader: NodeId,
        request: PeerRequest,
    ) -> Result<Result<PeerReply, ServiceError>, CallError> {
        let limit = self.timeouts().forwarded_write();
        let term = self.0.consensus.facts().term;
        let replaced = async {
            self.0.consensus.term_ended(term).await;
            // Boxed, so that the rare wait does not enlarge the future of every write.
            Box::pin(self.outlast_election()).await;
        };
        tokio::select! {
            biased;
            reply = self.0.peers.call(leader, request, limit) => reply,
            () = replaced => Err(CallError::Lost("another leader was elected".into())),
        }
    }

    async fn outlast_election(&self) {
        while !self.has_leader() {
            runtime::sleep(LEADER_RETRY_DELAY).await;
        }
        runtime::sleep(self.timeouts().apply()).await;
    }

    /// Holds a forwarded write while this leader's lease has a gap, which a round in flight may
    /// close. A refusal would cost the follower a slow round trip, and meet the next gap.
    pub(in crate::node) async fn wait_for_lease(&self) {
        let options = &self.0.options.raft;
        let gap = options.lease()..Timeouts::quorum_round(options);
        let deadline = clock::now() + (gap.end - gap.start);
        let consensus = &self.0.consensus;
        while consensus.quorum_age().is_some_and(|age| gap.contains(&age))
            && !consensus.has_paused_heartbeats()
            && clock::now() < deadline
        {
            runtime::sleep(LEADER_RETRY_DELAY).await;
        }
    }
}
