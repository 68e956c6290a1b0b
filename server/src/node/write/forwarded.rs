//! Sends a follower's writes to the leader.

use std::sync::atomic::Ordering;

use futures::FutureExt as _;
use tokio::sync::oneshot;
use tracing::Instrument as _;

use super::admission::{MemoryPermit, WritePermit, is_large};
use crate::node::consensus::Leader;
use crate::node::{Answer, CallError, Node, PeerReply, PeerRequest, Proposal, ServiceError};
use crate::runtime::{self, clock};
use crate::state::Outcome;

impl Node {
    /// Forwards a write once it is admitted. Renewals share the connection, and must not find a long
    /// backlog there.
    pub(super) async fn forward_write(
        &self,
        leader: Leader,
        proposal: Proposal,
        memory: Option<MemoryPermit>,
    ) -> Result<Answer<Outcome>, ServiceError> {
        let permit = self.admit_write(&proposal.op, memory).await?;
        if !is_large(&proposal.op) {
            return self.send_to_leader(leader, proposal, permit).await;
        }
        // A separate task keeps the permit if the client leaves, because the data is still sent.
        let request_id = proposal.request_id.clone();
        let node = self.clone();
        let (sender, receiver) = oneshot::channel();
        let call = async move { node.send_to_leader(leader, proposal, permit).await };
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
        permit: WritePermit,
    ) -> Result<Answer<Outcome>, ServiceError> {
        let began = clock::now();
        let request_id = proposal.request_id.clone();
        let request = PeerRequest::Write(proposal);
        let limit = self.timeouts().forwarded_write();
        match self.0.peers.call(leader.id, request, limit).await {
            Ok(Ok(PeerReply::Written(mut answer))) => {
                permit.committed();
                self.0
                    .writes
                    .answered
                    .fetch_max(answer.meta.applied_index, Ordering::Relaxed);
                answer.meta.forwarded = true;
                answer.meta.timing.forward = Some(clock::since(began));
                Ok(answer)
            }
            Ok(Ok(_)) => Err(ServiceError::OutcomeUnknown {
                request_id,
                reason: "unexpected reply to a write".to_owned(),
            }),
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
}
