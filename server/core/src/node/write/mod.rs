//! Writes: proposed locally or forwarded to the leader. A write with an unknown outcome is never
//! resent.
//!
//! The leader checks all that is local before it proposes: its role, disk space and memory. A write
//! that fails there is certainly not applied. From the proposal on, only the log decides (invariant 9).

mod admission;
mod answered;
pub(super) mod disk;
mod forwarded;
mod largest_folder;
mod log_clock;
pub(super) mod memory;
mod outcomes;
mod pauses;
pub(super) mod proposals;
mod receipt;
mod renewal_retries;
mod renewals;
mod request_ids;
pub(super) mod revision_lists;
mod revocations;
mod window;

use std::sync::Arc;

use conclave_base::runtime::{self, clock};
use conclave_shared::ReadLevel;
use conclave_state::{BatchOutcome, Command, Op, Outcome, Rejection, RequestId};
use tokio::sync::{Mutex, RwLock};
use tracing::{Span, field};

use super::consensus::{AppliedProposal, Consensus, Facts, ProposeError};
use super::pace::BatchPace;
use super::{Answer, Node, NodeOptions, Proposal, ReadOptions, ServiceError, WriteRequest};
use crate::metrics::ProposalResult;
use admission::{MemoryPermit, WriteLimits, WritePermit};
use log_clock::LogClock;
use pauses::Pauses;
use proposals::Proposals;
use receipt::ReceiptDelay;
use renewals::RenewalQueue;
use request_ids::{RequestIds, with_callers_ids};

/// The state of writes.
pub(super) struct WriteState {
    log_clock: LogClock,
    limits: WriteLimits,
    proposals: Proposals,
    request_ids: RequestIds,
    renewals: RenewalQueue,
    /// Shared by proposals of revocations; exclusive for a delete that could include one.
    revocation_order: RwLock<()>,
    /// Held while a large command is tried against the memory limit.
    large_trial: Arc<Mutex<()>>,
    answered: answered::AnsweredWrites,
    pauses: parking_lot::Mutex<Pauses>,
    largest_folder: parking_lot::Mutex<largest_folder::LargestFolder>,
}

impl WriteState {
    pub(super) fn new(options: &NodeOptions, consensus: Consensus) -> Self {
        let metrics = options.metrics.clone();
        let pace = BatchPace::new(options.raft.round_trip);
        let start = receipt::sample_of(consensus.published().position().applied_index);
        let queued = consensus.queued_proposals();
        let proposals = Proposals::new(pace, queued, move |commands| {
            let consensus = consensus.clone();
            metrics.batch(commands.len());
            Box::pin(async move { consensus.submit(commands).await })
        });
        Self {
            log_clock: LogClock::default(),
            limits: WriteLimits::default(),
            proposals,
            request_ids: RequestIds::new(!options.secret_ids.is_empty()),
            renewals: RenewalQueue::default(),
            revocation_order: RwLock::new(()),
            large_trial: Arc::default(),
            answered: answered::AnsweredWrites::default(),
            pauses: Pauses::new(start).into(),
            largest_folder: parking_lot::Mutex::default(),
        }
    }
}

impl Node {
    /// Proposes a write, locally or through the leader, and waits until the leader has applied it.
    ///
    /// A rejection by the state machine is an outcome, not an error (invariant 2).
    ///
    /// # Errors
    ///
    /// `NoLeader`, `Overloaded`, `DiskFull`, `MemoryFull`, `Redirect`: certainly not applied.
    /// `OutcomeUnknown`: may have been applied (invariant 9). Dropping the future cancels a write only while it
    /// still waits on this node, for admission or for the connection to the leader.
    pub async fn write(&self, request: WriteRequest) -> Result<Answer<Outcome>, ServiceError> {
        let delay = ReceiptDelay::of(&request);
        let memory = self.reserve_memory(&request.op)?;
        let mut proposal = self.own_proposal(request.op);
        if let Some(id) = request.request_id {
            proposal.request_id = id;
            proposal.taken_at = self.receipt_index(delay);
        }
        Span::current().record("request_id", field::display(&proposal.request_id));
        proposal.caller = request.caller;
        proposal.client = request.client;
        proposal.guard = request.guard;
        let deadline = self.retry_deadline();
        let attempt = || self.next_attempt(&proposal, delay);
        let here = |_| self.propose(attempt(), memory.clone());
        let at_leader = |leader| self.forward_write(leader, attempt(), delay, memory.clone());
        let answer = self
            .here_or_at_leader(request.routing, deadline, here, at_leader)
            .await?;
        if answer.meta.forwarded && answered::concerns_readers(&proposal.op) {
            let index = answer.meta.applied_index;
            // The write is committed, so it no longer counts against other writes.
            drop((proposal, memory));
            self.prepare_answer(index, request.apply_wait).await;
        }
        Ok(answer)
    }

    pub(super) fn new_request_id(&self) -> RequestId {
        self.0.writes.request_ids.make()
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
        self.check_revocations_kept(&request.op, &view.state)?;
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

    /// Returns an internal proposal, which has no client.
    pub(super) fn own_proposal(&self, op: Op) -> Proposal {
        Proposal {
            request_id: self.new_request_id(),
            taken_at: self.known_commit(),
            origin: self.0.name.clone(),
            client: None,
            guard: None,
            op,
            caller: None,
        }
    }

    /// Returns the current log time for the leader of `term`.
    pub(super) fn log_time_ms(&self, term: u64) -> u64 {
        let published = self.0.consensus.published();
        let applied = || published.position().log_time_ms;
        self.0.writes.log_clock.now_ms(term, applied)
    }

    /// Proposes on this node. Fails with `NoLeader` unless this node is a leader with a quorum, and
    /// with `DiskFull` if there is no disk space for the entry.
    pub(super) async fn propose(
        &self,
        proposal: Proposal,
        memory: Option<MemoryPermit>,
    ) -> Result<Answer<Outcome>, ServiceError> {
        let permit = self.admit_write(&proposal.op, memory).await?;
        let proposal = with_callers_ids(proposal);
        if self.concerns_revocations(&proposal.op) {
            // Boxed, so that the rare case does not enlarge the future of every write.
            return Box::pin(self.propose_keeping_revocations(proposal, permit)).await;
        }
        self.propose_now(proposal, permit).await
    }

    async fn propose_now(
        &self,
        proposal: Proposal,
        permit: WritePermit,
    ) -> Result<Answer<Outcome>, ServiceError> {
        let facts = self.facts();
        if !self.is_leader(&facts) {
            return Err(self.no_leader("no leader is known"));
        }

        // An append would renew the voters' leases, and so prevent the election that a pause is for.
        self.check_not_silent()?;
        self.check_disk_space(&facts)?;
        self.check_format_for(&proposal.op)?;
        let request_id = proposal.request_id.clone();
        let taken_at = proposal.taken_at;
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

        // At its memory limit, a cluster still takes the writes that add no data, such as deletes.
        if let Err(full) = self.check_memory_for(&facts, &command, self.pending_beside(&permit))
            && Box::pin(self.adds_data(&command)).await?
        {
            return Err(full);
        }
        let began = clock::now();
        let limit = || self.timeouts().write();
        let proposals = &self.0.writes.proposals;
        let result = proposals.propose(command, permit, limit).await;
        self.0
            .options
            .metrics
            .proposed(outcome_label(&result), clock::since(began));
        let applied = result.map_err(|error| self.proposal_error(error, &request_id))?;

        // The request waited so long that an earlier outcome of its id may be evicted (invariant 13).
        if let Outcome::Rejected(Rejection::Forgotten { requested }) = applied.outcome {
            let applied = taken_at;
            return Err(ServiceError::NotCaughtUp { requested, applied });
        }
        let mut answer = self.answer_write(&facts, applied);
        answer.meta.request_id = Some(request_id);
        answer.meta.timing.commit = Some(clock::since(began));
        Ok(answer)
    }

    fn answer_write(&self, facts: &Facts, applied: AppliedProposal) -> Answer<Outcome> {
        let dated = self.position_with_age();
        debug_assert!(
            dated.position.applied_index >= applied.index,
            "invariant 4: a write is answered before readers can see it"
        );
        debug_assert!(
            changed_at(&applied.outcome) <= Some(applied.index),
            "invariant 7: a revision is above its log index"
        );
        let (outcome, replayed) = match applied.outcome {
            Outcome::Replayed(first) => (*first, true),
            outcome => (outcome, false),
        };
        let mut meta = self.meta(facts, ReadLevel::Consistent, &dated);
        meta.revision = changed_at(&outcome).unwrap_or(meta.revision);
        meta.applied_index = applied.index;
        meta.term = applied.term;
        meta.replayed = replayed;
        Answer {
            value: outcome,
            meta,
        }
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
        Outcome::Put { stamps, .. } | Outcome::Incremented { stamps, .. } => {
            Some(stamps.mod_revision)
        }
        Outcome::PutMany { revision, .. }
        | Outcome::Deleted { revision, .. }
        | Outcome::DeletedPrefix { revision, .. }
        | Outcome::Transaction { revision, .. }
        | Outcome::LeaseRevoked { revision, .. }
        | Outcome::Batch(BatchOutcome { revision, .. })
        | Outcome::LockReleased { revision } => Some(*revision),
        Outcome::LockGranted { .. }
        | Outcome::LockQueued { .. }
        | Outcome::ClaimsKept { .. }
        | Outcome::LeaseGranted { .. }
        | Outcome::LeasesRenewed { .. }
        | Outcome::Ticked { .. }
        | Outcome::Nothing
        | Outcome::QuotaChanged
        | Outcome::HistoryErased { .. }
        | Outcome::NodeAllocated { .. }
        | Outcome::Rejected(_)
        | Outcome::Settlement(_)
        | Outcome::Replayed(_) => None,
    }
}
