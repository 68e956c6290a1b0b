//! The reads by which locks and elections work on a node whose own state is old.

use std::future::ready;
use std::time::Duration;

use conclave_base::runtime;
use conclave_shared::{ReadLevel, limits};
use conclave_state::{Batch, BatchOutcome, Op, Outcome, Rejection};

use crate::node::consensus::Leader;
use crate::node::{Node, PeerReply, PeerRequest, Routing, ServiceError};
use crate::raft::timeouts::Timeouts;

/// A node with an older state asks the leader. That costs no log entry, so slow disks do not raise
/// this limit.
const MAX_OWN_AGE: Duration = Duration::from_secs(1);
/// Interval at which a waiting read checks the age of this node's state.
const AGE_CHECK_INTERVAL: Duration = Duration::from_millis(250);

impl Node {
    /// Returns true if a grant may be missing from this node's state for too long, or if that state
    /// may report none.
    pub(super) fn needs_leaders_state(&self) -> bool {
        !self.is_fresh_within(MAX_OWN_AGE.min(self.max_current_age()))
    }

    /// Completes once this node's state is old, and [`Self::read_at_leader`] can replace it.
    /// Cancel safe.
    pub async fn until_state_is_old(&self) {
        while !self.needs_leaders_state() {
            runtime::sleep(AGE_CHECK_INTERVAL).await;
        }
    }

    /// Runs a batch that only reads the present revision. The result is consistent, and does not wait
    /// for this node's state.
    ///
    /// # Errors
    ///
    /// As [`Self::get`]; `InvalidArgument` if the batch writes or passes a limit. Cancel safe.
    pub async fn read_at_leader(&self, batch: Batch) -> Result<BatchOutcome, ServiceError> {
        if batch.may_write() {
            let reason = "a read must not put or delete".to_owned();
            return Err(ServiceError::InvalidArgument(reason));
        }
        let here = |_| self.read_batch_as_leader(batch.clone());
        let at_leader = |leader| self.forward_batch_read(leader, batch.clone());
        let deadline = self.retry_deadline();
        Box::pin(self.here_or_at_leader(Routing::Forward, deadline, here, at_leader)).await
    }

    pub(in crate::node) async fn read_batch_as_leader(
        &self,
        batch: Batch,
    ) -> Result<BatchOutcome, ServiceError> {
        // Another node would wait for an index that it may not reach.
        if !self.is_leader(&self.facts()) {
            return Err(self.no_leader("the contacted node is not the leader"));
        }
        let (level, bytes) = (ReadLevel::Consistent, limits::TXN_RESULT_BYTES);
        let answer = self.read_batch(level, batch, bytes, ready(Ok(()))).await?;
        answer.value.map_err(refusal_of_read)
    }

    async fn forward_batch_read(
        &self,
        leader: Leader,
        batch: Batch,
    ) -> Result<BatchOutcome, ServiceError> {
        let request = PeerRequest::ReadBatch(batch);
        match self.forward_lock_read(&leader, request).await? {
            PeerReply::BatchRead(outcome) => Ok(outcome),
            _ => Err(ServiceError::Internal(
                "unexpected reply to a read".to_owned(),
            )),
        }
    }

    /// Sends a request that changes nothing. A lost one gives `NoLeader`, so that it is repeated.
    pub(super) async fn forward_lock_read(
        &self,
        leader: &Leader,
        request: PeerRequest,
    ) -> Result<PeerReply, ServiceError> {
        let limit = Timeouts::forwarded_read(&self.0.options.raft) + self.timeouts().allowance;
        let reply = self.forward_read(leader.id, request, limit).await;
        reply.map_err(|error| self.no_leader(&format!("`{}`: {error}", leader.name)))?
    }

    /// Runs a batch that only reads as a log entry.
    pub(super) async fn read_through_log(
        &self,
        batch: Batch,
    ) -> Result<BatchOutcome, ServiceError> {
        // As a renewal, the read is safe to repeat when the leader changes.
        let (answer, _began) = self.write_renewals(Op::Batch(batch)).await?;
        match answer.value {
            // A replayed outcome has no results.
            Outcome::Batch(_) if answer.meta.replayed => {
                Err(self.no_leader("the leader's answer was lost"))
            }
            Outcome::Batch(outcome) => Ok(outcome),
            Outcome::Rejected(rejection) => Err(refusal_of_read(rejection)),
            other => Err(ServiceError::Internal(format!(
                "unexpected outcome of a read: {other:?}"
            ))),
        }
    }
}

fn refusal_of_read(rejection: Rejection) -> ServiceError {
    match rejection {
        Rejection::BatchTooLarge(limit) => ServiceError::InvalidArgument(limit.to_string()),
        other => ServiceError::Internal(format!("unexpected refusal of a read: {other:?}")),
    }
}
