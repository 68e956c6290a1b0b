//! Reads: what each level waits for, and where it is served.
//!
//! A `stale` read takes this node's state as it is. The other levels first learn a *read index*, which
//! covers every write that a client could see when the read arrived. Then they wait until the state has
//! applied that index. `default` gets the index from the leader's lease, which relies on clocks
//! (`node/consensus/leader_lease.rs`). `consistent` gets it from a quorum (`terms.rs`).
//!
//! `read_here` does that for every level. A `default` read of one key goes to the leader, and there to
//! `read_under_lease`.

mod age;
pub mod backup;
mod batch;
pub mod differences;
mod forwarded;
pub mod history;
pub mod listing;
pub mod member_history;
mod past;
pub(crate) mod questions;
mod rounds;
pub(super) mod staleness;
mod terms;
pub mod token_keys;
mod waits;

use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use conclave_base::runtime::clock;
use conclave_shared::ReadLevel;
use conclave_state::{Key, Record, StateView};
use tokio::sync::Semaphore;

use super::consensus::{Consensus, Facts, ReadError};
use super::pace::BatchPace;
use super::peer::forward::{redirect, wait_before_retry};
use super::{
    Answer, Node, NodeInner, NodeOptions, PeerClient, PeerReply, PeerRequest, ReadOptions, Routing,
    ServiceError,
};
use crate::raft::timeouts::Timeouts;
use age::DatedRead;
use rounds::Rounds;
use staleness::Contact;
use terms::TermRounds;

/// The state of reads.
pub(super) struct ReadState {
    contact: Contact,
    /// Shared read-index rounds for `default` and `consistent` reads.
    lease_rounds: Rounds<Result<u64, Arc<str>>>,
    quorum_rounds: Rounds<Result<u64, Arc<str>>>,
    term_rounds: TermRounds,
    /// Limits concurrent backups.
    backups: Arc<Semaphore>,
    past_turns: Arc<Semaphore>,
    /// As `past_turns`, for the reads that wait for another member.
    member_past_turns: Arc<Semaphore>,
    members: member_history::MemberHistories,
    /// This node's history; set once, before requests are served.
    history: history::HistoryAccess,
}

impl ReadState {
    pub(super) fn new(
        options: &NodeOptions,
        consensus: &Consensus,
        peers: &Arc<dyn PeerClient>,
        contact: Contact,
        node: Weak<NodeInner>,
    ) -> Self {
        let pace = || BatchPace::new(options.raft.round_trip);
        let rounds = |level| {
            let (consensus, peers) = (consensus.clone(), peers.clone());
            let limit = Timeouts::forwarded_read(&options.raft);
            Rounds::new(pace(), move || {
                let limit = limit + consensus.extra_read_wait();
                round(consensus.clone(), peers.clone(), level, limit)
            })
        };
        Self {
            contact,
            lease_rounds: rounds(ReadLevel::Default),
            quorum_rounds: rounds(ReadLevel::Consistent),
            term_rounds: TermRounds::new(pace(), node),
            backups: Arc::new(Semaphore::new(backup::MAX_BACKUPS)),
            past_turns: Arc::new(Semaphore::new(past::CONCURRENT_READS)),
            member_past_turns: Arc::new(Semaphore::new(past::CONCURRENT_READS)),
            members: member_history::MemberHistories::new(),
            history: history::HistoryAccess::new(),
        }
    }
}

impl Node {
    /// Reads one key. A follower forwards `default` reads to the leader. With a full disk it also
    /// forwards `consistent` reads, because it cannot catch up to the read index.
    ///
    /// # Errors
    ///
    /// `NoLeader` when the level needs a leader with a quorum and none was found in time,
    /// `Redirect` when the caller asked for redirects, `NotCaughtUp` when `min_revision` or the
    /// read index was not reached, `Starting` for a `stale` read on a node without data. Cancel safe.
    pub async fn get(
        &self,
        options: &ReadOptions,
        key: &Key,
    ) -> Result<Answer<Option<Arc<Record>>>, ServiceError> {
        let level = self.effective_level(options).await?;
        let is_here = match level {
            ReadLevel::Stale => true,
            ReadLevel::Default => false,
            ReadLevel::Consistent => self.takes_entries(),
        };
        if is_here {
            let look = |view: &StateView| view.state.get(key).cloned();
            return self.read_here(options, level, look).await;
        }
        self.get_from_leader(options, level, key).await
    }

    /// Returns an immutable view of this node's state once it satisfies the read level; never
    /// forwarded.
    ///
    /// # Errors
    ///
    /// As [`Self::get`]. Cancel safe.
    pub async fn view(
        &self,
        options: &ReadOptions,
    ) -> Result<Answer<Arc<StateView>>, ServiceError> {
        let level = self.effective_level(options).await?;
        let facts = self.facts();
        match facts.remote_leader(self.0.consensus.id()) {
            Some(leader) if options.routing == Routing::Redirect && level != ReadLevel::Stale => {
                Err(redirect(leader, &facts))
            }
            _ => {
                self.read_here(options, level, |view| Arc::new(view.clone()))
                    .await
            }
        }
    }

    /// Answers a peer that needs a read index; this node must be the leader.
    pub(super) async fn read_index_for_peer(&self, level: ReadLevel) -> Result<u64, ServiceError> {
        if !self.is_leader(&self.facts()) {
            return Err(self.no_leader("the contacted node is not the leader"));
        }
        self.next_round(level).await
    }

    /// Upgrades a `stale` read to `default` if its staleness bound cannot be met.
    async fn effective_level(&self, options: &ReadOptions) -> Result<ReadLevel, ServiceError> {
        let (ReadLevel::Stale, Some(bound)) = (options.level, options.max_stale) else {
            return Ok(options.level);
        };
        self.wait_min_revision(options).await?;
        Ok(match self.is_fresh_within(bound) {
            true => ReadLevel::Stale,
            false => ReadLevel::Default,
        })
    }

    /// Returns true when this node's state is known to be at most `bound` old.
    #[must_use]
    pub fn is_fresh_within(&self, bound: Duration) -> bool {
        self.position_with_age().age.is_some_and(|age| age <= bound)
    }

    /// Reads this node's state once it satisfies the read level.
    async fn read_here<T>(
        &self,
        options: &ReadOptions,
        level: ReadLevel,
        read: impl FnOnce(&StateView) -> T + Send,
    ) -> Result<Answer<T>, ServiceError> {
        if level == ReadLevel::Stale {
            self.wait_min_revision(options).await?;
            self.check_has_data()?;
            return Ok(self.answer(level, self.read_with_age(read)));
        }
        let began = clock::now();
        let index = self
            .bounded(Duration::ZERO, pin!(self.retry_read_index(level)))
            .await?;

        // The index is committed, but this node may not have applied it yet.
        self.catch_up_to(index).await?;
        self.wait_min_revision(options).await?;
        let mut answer = self.answer(level, self.read_with_age(read));
        debug_assert!(
            answer.meta.applied_index >= index,
            "a read is older than its read index"
        );
        answer.meta.timing.read_index = Some(clock::since(began));
        Ok(answer)
    }

    /// Reads the leader's own state under its lease, once it has applied every entry that a
    /// follower may have shown (invariant 25).
    async fn read_under_lease<T: Send>(
        &self,
        options: &ReadOptions,
        facts: &Facts,
        read: impl Fn(&StateView) -> T + Send + Sync,
    ) -> Result<Answer<T>, ServiceError> {
        let announced = self.0.consensus.announced_commit();
        self.wait_min_revision(options).await?;

        // Read first, then check the lease: if the lease is still valid, no other leader had
        // committed anything when the state was read.
        let dated = self.read_with_age(&read);
        let has_lease = self.lease_holds(facts, dated.position.applied_term);
        let is_applied = dated.position.applied_index >= announced;
        if has_lease && is_applied {
            return Ok(self.answer(ReadLevel::Default, dated));
        }

        // Without a lease, the current leader must confirm a read index.
        let began = clock::now();
        let index = if has_lease {
            announced
        } else {
            self.next_round(ReadLevel::Default).await?
        };
        self.wait_applied(index, self.timeouts().apply()).await?;
        let mut answer = self.answer(ReadLevel::Default, self.read_with_age(&read));
        debug_assert!(
            answer.meta.applied_index >= announced,
            "invariant 25: a read is older than a follower's state"
        );
        answer.meta.timing.read_index = Some(clock::since(began));
        Ok(answer)
    }

    /// Returns true if no other leader can have been elected yet, without asking another node.
    fn lease_holds(&self, facts: &Facts, state_term: u64) -> bool {
        let consensus = &self.0.consensus;
        if !self.is_leader(facts) {
            return false;
        }

        // A state of another term may lack entries that another leader has committed.
        if state_term != facts.term {
            return false;
        }

        // A leader that is no longer a voter is about to step down.
        if !facts.voters.contains(&consensus.id()) {
            return false;
        }

        // The target of a transfer gets votes before the lease has ended.
        if self.has_begun_transfer(facts.term) {
            return false;
        }
        let Some(round) = consensus.last_quorum_round() else {
            return false;
        };
        round.term == facts.term && round.age < consensus.read_lease()
    }

    fn answer<T>(&self, level: ReadLevel, dated: DatedRead<T>) -> Answer<T> {
        Answer {
            meta: self.meta(&self.facts(), level, &dated),
            value: dated.value,
        }
    }

    /// As [`Self::read_index`], but waits for an election to end.
    async fn retry_read_index(&self, level: ReadLevel) -> Result<u64, ServiceError> {
        let began = clock::now();
        loop {
            match self.read_index(level).await {
                Ok(index) => return Ok(index),
                Err(failure) => wait_before_retry(began + self.timeouts().retry(), failure).await?,
            }
        }
    }

    /// Returns the log index that a read at `level` must wait for.
    async fn read_index(&self, level: ReadLevel) -> Result<u64, ServiceError> {
        if let Some(index) = self.index_of_sole_voter() {
            return Ok(index);
        }
        if level == ReadLevel::Consistent
            && let Some(index) = self.0.reads.term_rounds.read_index().await
        {
            return Ok(index);
        }
        self.next_round(level).await
    }

    /// Returns a read index that the leader has confirmed with heartbeats, and has applied.
    pub(super) async fn next_round(&self, level: ReadLevel) -> Result<u64, ServiceError> {
        // A read-index round sends heartbeats, which would keep the other voters from electing a
        // leader.
        self.check_not_silent()?;
        let rounds = match level {
            ReadLevel::Stale => return Ok(0),
            ReadLevel::Default | ReadLevel::Consistent if self.is_removed() => {
                return Err(ServiceError::Removed);
            }
            ReadLevel::Default => &self.0.reads.lease_rounds,
            ReadLevel::Consistent => &self.0.reads.quorum_rounds,
        };
        match rounds.next().await {
            Ok(Ok(index)) => Ok(index),
            Ok(Err(reason)) => Err(self.no_leader(&reason)),
            Err(rounds::RoundRefusal) => Err(ServiceError::Overloaded),
        }
    }
}

/// Runs one read-index round within `limit`. The leader uses Raft directly; other nodes query the
/// leader.
async fn round(
    consensus: Consensus,
    peers: Arc<dyn PeerClient>,
    level: ReadLevel,
    limit: Duration,
) -> Result<u64, Arc<str>> {
    let facts = consensus.facts();
    let Some(leader) = &facts.leader else {
        return Err("no leader is known".into());
    };
    if leader.id == consensus.id() {
        return consensus
            .read_index(level)
            .await
            .map_err(|error| match error {
                ReadError::NotLeader => "this node is no longer the leader".into(),
                ReadError::NoQuorum(reason) => reason.into(),
            });
    }
    let request = PeerRequest::ReadIndex { level };
    let reply = tokio::select! {
        biased;
        reply = peers.call(leader.id, request, limit) => reply,
        // A frozen leader would use up the time in which its successor could be asked.
        () = consensus.term_ended(facts.term) => return Err("the leader has changed".into()),
    };
    match reply {
        Ok(Ok(PeerReply::ReadIndex(index))) => Ok(index),
        Ok(Ok(_)) => Err("unexpected reply to a read index".into()),
        Ok(Err(error)) => Err(error.to_string().into()),
        Err(error) => Err(format!("leader `{}`: {error}", leader.name).into()),
    }
}
