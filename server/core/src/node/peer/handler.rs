//! Handles requests from peers.

use std::net::SocketAddr;

use futures::future::BoxFuture;

use crate::node::{
    ChangeRequest, ForeignNode, JoinOutcome, JoinRequest, Node, PeerHandler, PeerReply,
    PeerRequest, Proposal, ServiceError,
};
use crate::raft::NodeId;

/// Returns whether the reply would come from this node's state, as a value or a write's outcome does.
/// A read index depends only on the log.
const fn needs_own_state(request: &PeerRequest) -> bool {
    matches!(
        request,
        PeerRequest::Write(_)
            | PeerRequest::WriteAs(..)
            | PeerRequest::Get { .. }
            | PeerRequest::GetConsistent { .. }
            | PeerRequest::CheckOwner(_)
            | PeerRequest::History { .. }
            | PeerRequest::CheckWaiters(_)
            | PeerRequest::ReadBatch(_)
    )
}

impl PeerHandler for Node {
    fn handle(
        &self,
        from: NodeId,
        request: PeerRequest,
    ) -> BoxFuture<'_, Result<PeerReply, ServiceError>> {
        Box::pin(async move {
            // The follower repeats the request, and so reaches the next leader.
            let refusal = || self.no_leader("the leader has diverged, and is handing over");
            if needs_own_state(&request) && self.has_diverged() {
                return Err(refusal());
            }
            match self.answer_peer(from, request).await {
                Err(ServiceError::OwnStateDiverged(_)) => Err(refusal()),
                reply => reply,
            }
        })
    }

    fn join(
        &self,
        from: SocketAddr,
        request: JoinRequest,
    ) -> BoxFuture<'_, Result<JoinOutcome, ServiceError>> {
        tracing::info!(%from, node = %request.name, "`{}` asks to join", request.name);
        Box::pin(self.add_member_from(request, Some(from.ip())))
    }

    fn heartbeats_ended(&self, leader: NodeId) -> BoxFuture<'_, ()> {
        Box::pin(self.campaign_after_lease(leader))
    }

    fn waits_to_be_added(&self) -> bool {
        !self.is_added() && !self.is_removed()
    }

    fn refused(&self, stranger: ForeignNode) {
        self.0.foreign_peers.note(stranger);
    }
}

impl Node {
    /// Rare requests are boxed, so that they do not enlarge the future of every read and write.
    async fn answer_peer(
        &self,
        from: NodeId,
        request: PeerRequest,
    ) -> Result<PeerReply, ServiceError> {
        match request {
            PeerRequest::Write(proposal) => self.write_for_peer(proposal).await,
            PeerRequest::WriteAs(name, mut proposal) => {
                proposal.caller = Some(name);
                self.write_for_peer(proposal).await
            }
            PeerRequest::Get {
                key,
                min_revision,
                wait,
            } => self
                .get_for_peer(&key, min_revision, wait)
                .await
                .map(PeerReply::Got),
            PeerRequest::GetConsistent {
                key,
                min_revision,
                wait,
            } => Box::pin(self.get_consistent_for_peer(&key, min_revision, wait))
                .await
                .map(PeerReply::Got),
            PeerRequest::ReadIndex { level } => self
                .read_index_for_peer(level)
                .await
                .map(PeerReply::ReadIndex),
            PeerRequest::Term => self.term_for_peer().await.map(PeerReply::Term),
            PeerRequest::Status => self.status_reply(from),
            PeerRequest::AccessReport => self.own_access_report().map(PeerReply::AccessReport),
            PeerRequest::RaiseFormatTo(format) => {
                self.format_for_peer(format).map(PeerReply::ReadIndex)
            }
            PeerRequest::RaiseFormat => Err(ServiceError::Unused),
            PeerRequest::Join(request) => Box::pin(self.add_forwarded(request))
                .await
                .map(PeerReply::Joined),
            PeerRequest::TransferLeader { to } => Box::pin(self.transfer_here(to.as_deref()))
                .await
                .map(PeerReply::Transferred),
            PeerRequest::UpdateMember { id, member } if id == from => {
                Box::pin(self.update_here(id, member))
                    .await
                    .map(|()| PeerReply::Updated)
            }
            PeerRequest::Change(request) => Box::pin(self.change_for_peer(&request)).await,
            PeerRequest::IdStatus { id } => Box::pin(self.member_state_for_peer(from, id))
                .await
                .map(PeerReply::IdStatus),
            PeerRequest::FindEntry(entry) => Box::pin(self.find_entry_for_peer(entry))
                .await
                .map(PeerReply::Entry),
            PeerRequest::CheckWaiters(it) => Box::pin(self.answer_about_waiters(it)).await,
            PeerRequest::ReadBatch(batch) => Box::pin(self.read_batch_as_leader(batch))
                .await
                .map(PeerReply::BatchRead),
            PeerRequest::CheckOwner(named) => Box::pin(self.check_owner_here(&named))
                .await
                .map(PeerReply::OwnerChecked),
            PeerRequest::FindProcess(id) => Ok(PeerReply::Process(self.find_process(id).await)),
            PeerRequest::History { applied, question } => {
                Box::pin(self.history_for_peer(applied, *question)).await
            }
            PeerRequest::UpdateMember { id, .. } => Err(ServiceError::InvalidArgument(format!(
                "node {from} must not change the addresses of node {id}"
            ))),
        }
    }

    async fn write_for_peer(&self, proposal: Proposal) -> Result<PeerReply, ServiceError> {
        let memory = self.reserve_memory(&proposal.op)?;
        self.wait_for_lease().await;
        let written = self.propose(proposal, memory).await;
        written.map(PeerReply::Written)
    }

    fn status_reply(&self, from: NodeId) -> Result<PeerReply, ServiceError> {
        self.note_member_running(from);
        self.status_for_peer()
            .map(PeerReply::Status)
            .map_err(|error| ServiceError::Internal(error.to_string()))
    }

    /// Returns the listed Raft address of `id`, if a process answers for `id` there. Any other address
    /// of that member may be a copy's, and the caller must not choose what this node dials.
    async fn find_process(&self, id: NodeId) -> Option<String> {
        let listed = self.0.consensus.facts().members.get(&id)?.raft.clone();
        let answers = self.0.peers.answers_at(id, listed.clone()).await;
        answers.then_some(listed)
    }

    async fn change_for_peer(&self, request: &ChangeRequest) -> Result<PeerReply, ServiceError> {
        let plan = self.change_here(request).await?;
        serde_json::to_vec(&plan)
            .map(PeerReply::Changed)
            .map_err(|error| ServiceError::Internal(error.to_string()))
    }
}
