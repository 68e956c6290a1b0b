//! Refuses writes that add data once the state fills the smallest member's memory limit. All
//! members hold the same state, so they would otherwise run out of memory together. A read replica
//! limits no other member.
//!
//! The leader decides before it proposes. Applying never refuses, so replication and restarts work
//! with a state of any size.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use conclave_base::runtime;
use conclave_shared::api::cluster::MemoryStatus;
use conclave_shared::memory_limit::MemoryLimit;
use conclave_state::{Addition, Command, Effect, Quota};
use parking_lot::RwLock;

use crate::node::consensus::Facts;
use crate::node::{Node, ServiceError};
use crate::raft::NodeId;

/// Room above the capacity for new locks and leases, so that a job that deletes keys can take its lock.
/// Locks and leases may each take this much however large the keys are: multi-master keys from a
/// partition, or a lowered limit, can put the keys far above the capacity.
const LOCK_BYTES: u64 = 8 << 20;
/// Revocations up to this size are never refused.
const REVOCATION_BYTES: usize = 4 << 10;

/// This node's limit and those that members have announced; clones share them.
#[derive(Debug, Clone, Default)]
pub struct MemoryLimits {
    own: Option<MemoryLimit>,
    /// Has `None` for a member without a limit.
    announced: Arc<RwLock<BTreeMap<NodeId, Option<MemoryLimit>>>>,
    /// Estimated memory of the multi-master keys, bytes.
    multi_bytes: Arc<AtomicU64>,
}

impl MemoryLimits {
    /// `multi_bytes` is kept current by the multi-master store.
    #[must_use]
    pub fn new(own: Option<MemoryLimit>, multi_bytes: Arc<AtomicU64>) -> Self {
        Self {
            own,
            announced: Arc::default(),
            multi_bytes,
        }
    }

    /// Returns this node's limit.
    #[must_use]
    pub const fn own(&self) -> Option<MemoryLimit> {
        self.own
    }

    /// Returns this node's memory for the replicated state and all its pinned versions, in bytes.
    pub(in crate::node) fn state_ceiling(&self) -> u64 {
        let both_copies = self.own.map_or(u64::MAX, |limit| 2 * limit.capacity);
        both_copies.saturating_sub(self.multi_bytes.load(Ordering::Relaxed))
    }

    /// Records a member's announcement.
    pub fn note(&self, id: NodeId, limit: Option<MemoryLimit>) {
        self.announced.write().insert(id, limit);
    }
}

impl Node {
    /// Returns the member with the smallest capacity, and its limit.
    fn smallest_limit(&self, facts: &Facts) -> Option<(NodeId, MemoryLimit)> {
        let limits = &self.0.options.memory;
        let announced = limits.announced.read();
        let members = announced.iter().filter(|(id, _)| {
            facts.members.contains_key(id) && !self.0.consensus.is_read_replica(**id)
        });
        let all = members.map(|(id, limit)| (*id, *limit));
        let all = [(self.0.consensus.id(), limits.own)].into_iter().chain(all);
        all.filter_map(|(id, limit)| Some((id, limit?)))
            .min_by_key(|(id, limit)| (limit.capacity, *id))
    }

    fn used_memory(&self) -> u64 {
        let published = self.0.consensus.published();
        let multi = self.0.options.memory.multi_bytes.load(Ordering::Relaxed);
        published.summary().footprint + multi
    }

    /// Fails if the state and `pending` more bytes fill the capacity and `extra` more bytes.
    fn check_capacity(&self, facts: &Facts, pending: u64, extra: u64) -> Result<(), ServiceError> {
        let Some((id, limit)) = self.smallest_limit(facts) else {
            return Ok(());
        };
        let used = self.used_memory().saturating_add(pending);
        if used < limit.capacity.saturating_add(extra) {
            return Ok(());
        }
        Err(ServiceError::MemoryFull {
            node: facts.name_of(id),
            limit: limit.bytes,
            capacity: limit.capacity,
            used,
        })
    }

    /// Checks that multi-master keys may grow while `pending` bytes are on their way from members.
    ///
    /// # Errors
    ///
    /// `MemoryFull`.
    pub fn check_memory(&self, pending: u64) -> Result<(), ServiceError> {
        self.check_capacity(&self.0.consensus.facts(), pending, 0)
    }

    /// Checks that a command may be proposed while other proposals of `pending` bytes are in flight.
    /// A refusal does not apply to a command that [adds nothing](Self::adds_data).
    #[warn(clippy::wildcard_enum_match_arm)]
    pub(super) fn check_memory_for(
        &self,
        facts: &Facts,
        command: &Command,
        pending: u64,
    ) -> Result<(), ServiceError> {
        let op = &command.op;
        let Some(addition) = op.effects().filter_map(Effect::addition).min() else {
            return Ok(());
        };
        let extra = match addition {
            Addition::Key => 0,
            Addition::Claim | Addition::Lease => LOCK_BYTES,
        };
        self.check_capacity(facts, pending, extra).or_else(|full| {
            let published = self.0.consensus.published();
            let is_revocation = op.may_put_token_key() && op.bytes() <= REVOCATION_BYTES;
            // A retry must get its first outcome, not "never applied".
            let is_retry = published.settled(&command.request_id).is_some();
            let state = published.read(|view| view.state.clone());
            // Multi-master keys never count against locks and leases.
            let capacity = self.smallest_limit(facts).map_or(0, |(_, it)| it.capacity);
            let excess = (state.footprint() + pending).saturating_sub(capacity);
            let has_own_room = match addition {
                Addition::Key => false,
                Addition::Claim => excess.min(state.lock_footprint() + pending) < LOCK_BYTES,
                Addition::Lease => excess.min(state.lease_footprint() + pending) < LOCK_BYTES,
            };
            if is_revocation || is_retry || has_own_room {
                Ok(())
            } else {
                Err(full)
            }
        })
    }

    /// Tries a command on a copy of the state. Large ones run off the consensus threads, one at a time.
    pub(super) async fn adds_data(&self, command: &Command) -> Result<bool, ServiceError> {
        const MAX_INLINE_WORK: usize = 512;
        let state = || self.0.consensus.published().read(|view| view.state.clone());
        if !state().has_more_work(&command.op, MAX_INLINE_WORK) {
            return Ok(state().grows_by(command));
        }
        let turn = self.0.writes.large_trial.clone().lock_owned();
        let turn = runtime::timeout(self.leader_wait(), turn).await;
        // A first attempt may have been applied meanwhile.
        if self
            .0
            .consensus
            .published()
            .settled(&command.request_id)
            .is_some()
        {
            return Ok(false);
        }
        let turn = turn.map_err(|_late| ServiceError::Overloaded)?;
        let (state, command) = (state(), command.clone());
        let trial = move || {
            let _turn = turn;
            state.grows_by(&command)
        };
        runtime::blocking(trial)
            .await
            .map_err(|error| ServiceError::Internal(error.to_string()))
    }

    /// Returns the quotas of this node's state. Unlike the memory limit, `apply` enforces them.
    #[must_use]
    pub fn quotas(&self) -> Vec<Quota> {
        let state = self.0.consensus.published().read(|view| view.state.clone());
        state.quotas().iter().collect()
    }

    pub(in crate::node) fn memory_status(&self, facts: &Facts) -> MemoryStatus {
        let (smallest, used_bytes) = (self.smallest_limit(facts), self.used_memory());
        let full = smallest.is_some_and(|(_, limit)| used_bytes >= limit.capacity);
        let largest_folder = || self.0.writes.largest_folder.lock().folder.clone();
        MemoryStatus {
            limit_bytes: self.0.options.memory.own.map(|limit| limit.bytes),
            used_bytes,
            capacity_bytes: smallest.map(|(_, limit)| limit.capacity),
            limited_by: smallest.map(|(id, _)| facts.name_of(id)),
            full,
            largest_folder: full.then(largest_folder).flatten(),
        }
    }

    /// Logs when the state begins or ceases to fill the capacity, and finds out what fills it.
    pub(in crate::node) fn report_memory(&self, facts: &Facts, was_full: &mut bool) {
        let checked = self.check_capacity(facts, 0, 0);
        match (&checked, *was_full) {
            (Err(error), false) => tracing::warn!("writes that add data are refused: {error}"),
            (Ok(()), true) => tracing::info!("the memory limit has room for more data again"),
            _ => {}
        }
        *was_full = checked.is_err();
        if *was_full {
            self.count_folders();
        }
    }
}
