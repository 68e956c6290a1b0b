//! Writes: proposed locally or forwarded to the leader. A write with an unknown outcome is never
//! resent.

use std::sync::Arc;
use std::time::Duration;

use conclave_shared::ReadLevel;

use super::consensus::{Leader, ProposeError};
use super::proposals::MemoryPermit;
use super::{
    Answer, CallError, Node, PeerReply, PeerRequest, Proposal, ReadOptions, Routing, ServiceError,
    WRITE_KIB, WRITE_WAIT, WriteRequest, redirect,
};
use crate::metrics::ProposalResult;
use crate::mutants::{self, Mutant};
use crate::state::{Command, Op, Outcome, Rejection, RequestId};
use crate::{clock, runtime};

impl Node {
    /// Proposes a write, locally or through the leader, and waits until it is applied.
    ///
    /// A rejection by the state machine is an outcome, not an error (invariant 2).
    ///
    /// # Errors
    ///
    /// `NoLeader`, `Overloaded`, `DiskFull`, `MemoryFull`, `Redirect`: certainly not applied. `OutcomeUnknown`:
    /// may have been applied (invariant 9). Dropping the future does not cancel a proposal.
    pub async fn write(&self, request: WriteRequest) -> Result<Answer<Outcome>, ServiceError> {
        let room = self.room(&request.op)?;
        let mut proposal = self.own_proposal(request.op);
        if let Some(id) = request.request_id {
            proposal.request_id = id;
        }
        proposal.client = request.client;
        proposal.guard = request.guard;
        let deadline = clock::now() + self.leader_wait();
        loop {
            let facts = self.facts();
            let attempt = match facts.remote_leader(self.0.consensus.id()) {
                None => self.propose(proposal.clone(), Some(room.clone())).await,
                Some(leader) if request.routing == Routing::Redirect => {
                    return Err(redirect(leader, &facts));
                }
                Some(leader) => self.forward_write(leader, proposal.clone()).await,
            };
            match attempt {
                Ok(answer) => return Ok(answer),
                Err(ServiceError::OutcomeUnknown { .. }) if mutants::is(Mutant::RetryWithoutId) => {
                    proposal.request_id = self.0.request_ids.make();
                }
                // Retry only writes that were definitely not applied.
                Err(failure) => self.pause(deadline, failure).await?,
            }
        }
    }

    /// Evaluates a write as a dry run against a `consistent` view. Nothing is proposed.
    ///
    /// # Errors
    ///
    /// As [`Self::get`](Node::get). Cancel safe.
    pub async fn try_out(&self, request: WriteRequest) -> Result<Answer<Outcome>, ServiceError> {
        let options = ReadOptions {
            routing: request.routing,
            ..ReadOptions::level(ReadLevel::Consistent)
        };
        let Answer { value: view, meta } = self.view(&options).await?;
        let proposal = self.own_proposal(request.op);
        let command = Command {
            log_time_ms: view.state.log_time_ms(),
            wall_time_ms: clock::wall_ms(),
            request_id: proposal.request_id,
            taken_at: proposal.taken_at,
            origin: proposal.origin,
            client: request.client,
            guard: request.guard,
            op: proposal.op,
        };
        // A dry run may touch many keys, so it must not block the async threads.
        let index = view.applied_index + 1;
        let tried = runtime::blocking(move || view.state.try_out(index, &command)).await;
        let value = tried.map_err(|error| ServiceError::Internal(error.to_string()))?;
        Ok(Answer { value, meta })
    }

    /// Returns the proposal timeout, which is longer while disks are slow.
    fn write_wait(&self) -> Duration {
        WRITE_WAIT + self.0.consensus.syncs().allowance()
    }

    /// Returns an internal proposal, which has no client.
    pub(super) fn own_proposal(&self, op: Op) -> Proposal {
        Proposal {
            request_id: self.0.request_ids.make(),
            taken_at: self.0.consensus.published().position().applied_index,
            origin: self.0.name.clone(),
            client: None,
            guard: None,
            op,
        }
    }

    /// Returns the current log time for the leader of `term`.
    pub(super) fn log_time_ms(&self, term: u64) -> u64 {
        let published = self.0.consensus.published();
        let applied = || published.position().log_time_ms;
        self.0.log_clock.now_ms(term, applied)
    }

    /// Proposes on this node. Fails with `NoLeader` unless this node is a leader with a quorum, and
    /// with `DiskFull` if there is no disk space for the entry.
    pub(super) async fn propose(
        &self,
        proposal: Proposal,
        room: Option<MemoryPermit>,
    ) -> Result<Answer<Outcome>, ServiceError> {
        let facts = self.facts();
        if !self.is_leader(&facts) {
            return Err(self.no_leader("no leader is known"));
        }
        self.check_not_silent()?;
        self.check_room(&facts)?;
        let (request_id, taken_at) = (proposal.request_id.clone(), proposal.taken_at);
        let command = Command {
            log_time_ms: self.log_time_ms(facts.term),
            wall_time_ms: clock::wall_ms(),
            request_id: proposal.request_id,
            taken_at: proposal.taken_at,
            origin: proposal.origin,
            client: proposal.client,
            guard: proposal.guard,
            op: proposal.op,
        };
        self.check_memory_for(&facts, &command, self.pending_beside(room.as_ref()))?;
        let began = clock::now();
        if mutants::is(Mutant::EventBeforeCommit) {
            self.0.consensus.published().announce(&command);
        }
        let limit = || self.write_wait();
        let result = self.0.proposals.propose(command, room, limit).await;
        self.0
            .options
            .metrics
            .proposed(outcome_label(&result), clock::since(began));
        let applied = result.map_err(|error| self.proposal_error(error, &request_id))?;
        let (outcome, replayed) = match applied.outcome {
            Outcome::Rejected(Rejection::Forgotten { requested }) => {
                let applied = taken_at;
                return Err(ServiceError::NotCaughtUp { requested, applied });
            }
            Outcome::Replayed(first) => (*first, true),
            outcome => (outcome, false),
        };
        let dated = self.dated(|_view| ());
        let mut meta = self.meta(&facts, ReadLevel::Consistent, &dated);
        meta.revision = changed_at(&outcome).unwrap_or(meta.revision);
        meta.applied_index = applied.index;
        meta.term = applied.term;
        meta.request_id = Some(request_id);
        meta.replayed = replayed;
        meta.timing.commit = Some(clock::since(began));
        Ok(Answer {
            value: outcome,
            meta,
        })
    }

    fn proposal_error(&self, error: ProposeError, request_id: &RequestId) -> ServiceError {
        match error {
            ProposeError::NotLeader => self.no_leader("this node is no longer the leader"),
            ProposeError::Busy => self.no_leader("the leader is waiting for a quorum"),
            ProposeError::DiskFull => ServiceError::DiskFull,
            ProposeError::Unknown(reason) => ServiceError::OutcomeUnknown {
                request_id: request_id.clone(),
                reason,
            },
            ProposeError::Refused(reason) => ServiceError::Internal(reason),
        }
    }

    async fn forward_write(
        &self,
        leader: &Leader,
        proposal: Proposal,
    ) -> Result<Answer<Outcome>, ServiceError> {
        let began = clock::now();
        let request_id = proposal.request_id.clone();
        let request = PeerRequest::Write(proposal);
        // A little longer than the leader's own timeout, so that its response can still arrive.
        let limit = self.write_wait() + self.leader_wait();
        match self.0.peers.call(leader.id, request, limit).await {
            Ok(Ok(PeerReply::Written(mut answer))) => {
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

    /// Returns the size of the proposals in flight other than `own`, in bytes.
    fn pending_beside(&self, own: Option<&MemoryPermit>) -> u64 {
        let free = self.0.write_kib.available_permits() + own.map_or(0, |it| it.num_permits());
        (WRITE_KIB.saturating_sub(free) as u64) << 10
    }

    /// Reserves memory for a proposal, or fails with `Overloaded`.
    pub(super) fn room(&self, op: &Op) -> Result<MemoryPermit, ServiceError> {
        let kib = (op.bytes() >> 10) + 1;
        let kib = u32::try_from(kib.min(WRITE_KIB)).unwrap_or(u32::MAX);
        let room = self.0.write_kib.clone().try_acquire_many_owned(kib);
        room.map(Arc::new)
            .map_err(|_no_room| ServiceError::Overloaded)
    }
}

fn outcome_label<T>(result: &Result<T, ProposeError>) -> ProposalResult {
    match result {
        Ok(_) => ProposalResult::Committed,
        Err(
            ProposeError::NotLeader
            | ProposeError::Busy
            | ProposeError::DiskFull
            | ProposeError::Refused(_),
        ) => ProposalResult::Refused,
        Err(ProposeError::Unknown(_)) => ProposalResult::Unknown,
    }
}

/// Returns the revision of the outcome's change; `None` when nothing was changed.
fn changed_at(outcome: &Outcome) -> Option<u64> {
    match outcome {
        Outcome::Put { stamps, .. } => Some(stamps.mod_revision),
        Outcome::PutMany { revision, .. }
        | Outcome::Deleted { revision, .. }
        | Outcome::DeletedPrefix { revision, .. }
        | Outcome::Transaction { revision, .. }
        | Outcome::LockReleased { revision } => Some(*revision),
        Outcome::LockGranted { .. }
        | Outcome::LockQueued { .. }
        | Outcome::ClaimsKept { .. }
        | Outcome::Ticked { .. }
        | Outcome::Nothing
        | Outcome::NodeAllocated { .. }
        | Outcome::Rejected(_)
        | Outcome::Settlement(_)
        | Outcome::Replayed(_) => None,
    }
}
