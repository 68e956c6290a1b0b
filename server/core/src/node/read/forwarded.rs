//! Reads of one key that the leader serves.
//!
//! The leader normally replies with the value. If large values already wait for the connection to the
//! follower, the leader replies with a log index instead. The follower applies the log up to that
//! index, and reads the key from its own state. This limits the backlog of replies that no client awaits.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use conclave_base::runtime::clock;
use conclave_shared::ReadLevel;
use conclave_shared::api::cluster::DiskState;
use conclave_state::{Key, Record, StateView};

use crate::metrics::RequestedWait;
use crate::node::consensus::{Facts, Leader};
use crate::node::{Answer, Node, PeerReply, PeerRequest, ReadOptions, ServiceError};
use crate::raft::timeouts::Timeouts;

enum LeadersAnswer {
    Value(Answer<Option<Arc<Record>>>),
    /// Any state that includes this log index satisfies the read.
    Index(u64),
}

impl Node {
    /// Returns false if this node's disk is full, so that it cannot catch up to a read index.
    pub(super) fn takes_entries(&self) -> bool {
        self.0.consensus.disk().state() != DiskState::Full
    }

    /// Returns false if this node cannot be expected to reach a committed index soon.
    pub(in crate::node) fn keeps_up(&self) -> bool {
        let is_stalled = self.0.consensus.syncs().stalled_for().is_some();
        self.takes_entries() && !is_stalled && !self.is_still_behind()
    }

    /// Reads one key on the leader, whichever node that is.
    pub(in crate::node) async fn get_from_leader(
        &self,
        options: &ReadOptions,
        level: ReadLevel,
        key: &Key,
    ) -> Result<Answer<Option<Arc<Record>>>, ServiceError> {
        let look = |view: &StateView| view.state.get(key).cloned();
        let began = clock::now();
        let here = |facts: Arc<Facts>| async move {
            // A local read would ask the next leader for an index, which a lagging node cannot reach.
            if facts.leader.is_none() {
                self.check_not_silent()?;
                return Err(self.no_leader("no leader is known"));
            }
            let answer = match level {
                // Boxed, so that the rare case does not enlarge the future of every read.
                ReadLevel::Consistent => Box::pin(self.read_here(options, level, look)).await,
                _ => self.read_under_lease(options, &facts, look).await,
            };
            answer.map(LeadersAnswer::Value)
        };
        let at_leader = |leader| self.forward_get(leader, options, level, key);
        let asked = self.here_or_at_leader(options.routing, self.retry_deadline(), here, at_leader);
        let own_wait = options
            .min_revision
            .map_or(Duration::ZERO, |_| options.wait);
        let index = match self.bounded(own_wait, pin!(asked)).await? {
            LeadersAnswer::Value(answer) => return Ok(answer),
            LeadersAnswer::Index(index) => index,
        };
        self.catch_up_to(index).await?;
        let mut answer = self.answer(level, self.read_with_age(look));
        answer.meta.timing.read_index = Some(clock::since(began));
        Ok(answer)
    }

    async fn forward_get(
        &self,
        leader: Leader,
        options: &ReadOptions,
        level: ReadLevel,
        key: &Key,
    ) -> Result<LeadersAnswer, ServiceError> {
        let began = clock::now();
        let (key, min_revision, wait) = (key.clone(), options.min_revision, options.wait);
        let request = match level {
            ReadLevel::Consistent => PeerRequest::GetConsistent {
                key,
                min_revision,
                wait,
            },
            ReadLevel::Stale | ReadLevel::Default => PeerRequest::Get {
                key,
                min_revision,
                wait,
            },
        };
        let limit = Timeouts::forwarded_read(&self.0.options.raft)
            + self.timeouts().allowance
            + min_revision.map_or(Duration::ZERO, |_| wait);
        // The leader does not say how long it has waited for the revision, so an answered call counts.
        let is_ahead = |it: u64| it > self.0.consensus.published().position().applied_index;
        let wait = min_revision
            .is_some_and(is_ahead)
            .then(RequestedWait::begin);
        let reply = self.forward_read(leader.id, request, limit).await;
        if let Some(wait) = wait.filter(|_| reply.is_err()) {
            wait.discard();
        }
        match reply {
            Ok(Ok(PeerReply::Got(mut answer))) => {
                answer.meta.forwarded = true;
                answer.meta.timing.forward = Some(clock::since(began));
                Ok(LeadersAnswer::Value(answer))
            }
            Ok(Ok(PeerReply::ReadIndex(index))) if self.keeps_up() => {
                Ok(LeadersAnswer::Index(index))
            }
            // This node cannot reach the index, so it asks again.
            Ok(Ok(PeerReply::ReadIndex(_))) => {
                Err(self.no_leader(&format!("the link from `{}` is full", leader.name)))
            }
            Ok(Ok(_)) => Err(ServiceError::Internal(
                "unexpected reply to a read".to_owned(),
            )),
            Ok(Err(error)) => Err(error),
            Err(error) => Err(self.no_leader(&format!("`{}`: {error}", leader.name))),
        }
    }

    /// Answers a peer's `default` read on this node, which must be the leader.
    pub(in crate::node) async fn get_for_peer(
        &self,
        key: &Key,
        min_revision: Option<u64>,
        wait: Duration,
    ) -> Result<Answer<Option<Arc<Record>>>, ServiceError> {
        let options = ReadOptions {
            min_revision,
            wait,
            ..ReadOptions::level(ReadLevel::Default)
        };
        let facts = self.facts();
        if !self.is_leader(&facts) {
            return Err(self.no_leader("the contacted node is not the leader"));
        }
        let look = |view: &StateView| view.state.get(key).cloned();
        self.read_under_lease(&options, &facts, look).await
    }

    /// Answers the `consistent` read of a peer whose disk is full; this node must be the leader.
    pub(in crate::node) async fn get_consistent_for_peer(
        &self,
        key: &Key,
        min_revision: Option<u64>,
        wait: Duration,
    ) -> Result<Answer<Option<Arc<Record>>>, ServiceError> {
        let level = ReadLevel::Consistent;
        let options = ReadOptions {
            min_revision,
            wait,
            ..ReadOptions::level(level)
        };
        if !self.is_leader(&self.facts()) {
            return Err(self.no_leader("the contacted node is not the leader"));
        }
        let look = |view: &StateView| view.state.get(key).cloned();
        self.read_here(&options, level, look).await
    }
}
