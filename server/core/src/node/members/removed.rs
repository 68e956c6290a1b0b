//! Detects that this node was removed. A removed node may never receive the entry that removed it,
//! so a node without leader contact queries its peers.
//!
//! Only a leader with a quorum confirms a removal, and only while no member is being added. Ids are
//! never reused (invariant 10), so the answer is final.

use std::sync::atomic::Ordering;
use std::time::Duration;

use conclave_shared::{MarkKind, ReadLevel};

use crate::node::{IdStatus, Node, PeerReply, PeerRequest, ServiceError};
use crate::raft::NodeId;

/// Longest wait for one member's answer.
const ANSWER_WAIT: Duration = Duration::from_secs(1);
/// Confirmations in a row before a node considers itself removed.
const MIN_CONFIRMATIONS: u8 = 2;

impl Node {
    /// Returns true once this node has detected its removal.
    #[must_use]
    pub fn is_removed(&self) -> bool {
        self.0.members.is_removed.load(Ordering::SeqCst)
    }

    /// Asks the peers whether this node is still a member. `confirmations` counts consecutive
    /// `Removed` results.
    pub(in crate::node) async fn query_own_membership(&self, confirmations: &mut u8) {
        let (me, facts) = (self.0.consensus.id(), self.0.consensus.facts());
        let asked = self.awaited_members(&facts).into_iter().map(|id| {
            self.0
                .peers
                .call(id, PeerRequest::IdStatus { id: me }, ANSWER_WAIT)
        });
        let answers = futures::future::join_all(asked).await;
        let id_statuses = answers.into_iter().filter_map(|answer| match answer {
            Ok(Ok(PeerReply::IdStatus(id_status))) => Some(id_status),
            _ => None,
        });
        let id_statuses: Vec<_> = id_statuses.collect();
        if id_statuses.contains(&IdStatus::Member) {
            *confirmations = 0;
        } else if id_statuses.contains(&IdStatus::Removed) {
            *confirmations += 1;
        }
        if *confirmations >= MIN_CONFIRMATIONS {
            self.note_removed();
        }
    }

    /// Records that this node left the cluster at its own request.
    pub(super) fn note_left(&self) {
        if self.retire() {
            let cluster = self.0.options.cluster;
            tracing::info!("this node has left cluster {cluster} and serves only `stale` reads");
        }
    }

    /// Records that this node was removed through another node.
    pub fn note_removed(&self) {
        if self.retire() {
            let cluster = self.0.options.cluster;
            tracing::error!(
                "this node was removed from cluster {cluster}. It serves only `stale` reads; to \
                 rejoin, stop it, run `conclave reset` on its data directory (it keeps the folder \
                 `multi`), and start it with -join. If another machine now has its name, reset it \
                 with a new --id"
            );
        }
    }

    /// Marks this node as removed: it stops campaigning and serves only `stale` reads. Returns
    /// false if already marked.
    fn retire(&self) -> bool {
        if self.0.members.is_removed.swap(true, Ordering::SeqCst) {
            return false;
        }
        self.0.consensus.retire();
        let text = format!("{} was removed", self.name());
        self.0.options.metrics.mark(MarkKind::Member, text);
        self.0.watches.wake();
        true
    }

    /// Answers a membership query, sent by node `id` or forwarded on its behalf.
    pub(in crate::node) async fn member_state_for_peer(
        &self,
        from: NodeId,
        id: NodeId,
    ) -> Result<IdStatus, ServiceError> {
        let facts = self.facts();
        match facts.remote_leader(self.0.consensus.id()) {
            None => Ok(self.local_member_state(id).await),
            // Forward at most once: only if the query came directly from node `id`.
            Some(leader) if from == id && leader.id != id => {
                let asked = self
                    .0
                    .peers
                    .call(leader.id, PeerRequest::IdStatus { id }, ANSWER_WAIT);
                match asked.await {
                    Ok(Ok(PeerReply::IdStatus(id_status))) => Ok(id_status),
                    _ => Ok(IdStatus::Unsure),
                }
            }
            Some(_) => Ok(IdStatus::Unsure),
        }
    }

    async fn local_member_state(&self, id: NodeId) -> IdStatus {
        // While a membership change is running, `id` may belong to a joining node that is not in
        // the membership yet. That node must not be reported as removed.
        let Ok(_turn) = self.0.members.turn.try_lock() else {
            return IdStatus::Unsure;
        };
        if !self.is_leader(&self.facts()) || self.next_round(ReadLevel::Consistent).await.is_err() {
            return IdStatus::Unsure;
        }
        let facts = self.0.consensus.facts();
        match facts.members.contains_key(&id) {
            true => IdStatus::Member,
            // No membership since the id's allocation is in this log. Nobody else has confirmed the
            // log of a sole voter, so it may be an older copy.
            false if facts.voters.len() == 1 && id > facts.version.index() => IdStatus::Unsure,
            // The next leader may roll back an uncommitted membership entry.
            false if !self.0.consensus.is_membership_committed() => IdStatus::Unsure,
            false => IdStatus::Removed,
        }
    }
}
