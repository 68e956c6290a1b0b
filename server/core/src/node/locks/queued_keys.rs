//! The waiters whose queue is a span of keys, as in the etcd API: the oldest key is first.
//! While this node's state is old, `polling.rs` asks the leader about them.
//!
//! Only its client renews a waiter's lease. So a log entry that only reads confirms a grant.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use conclave_state::{Batch, Comparison, Operand, Relation, Span, State, Step, StepResult};
use futures::future::join_all;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use super::{ClaimState, WaiterQuestion};
use crate::node::consensus::Leader;
use crate::node::{Node, ServiceError};

/// Waiters in one log entry. Each needs two steps, and a batch of 128 steps is not long.
const KEYS_PER_BATCH: usize = 64;

/// A waiter's key, whose put is committed.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct QueuedKey {
    pub queue: Span,
    pub key: Bytes,
    pub create_revision: u64,
}

/// How the wait of a [`QueuedKey`] has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyTurn {
    First { revision: u64 },
    Gone,
}

/// The create revision of a waiter's key, and a number, because calls with one lease share a key.
pub(super) type WaiterId = (u64, u64);

/// This node's waiters, oldest first.
#[derive(Debug, Default)]
pub(super) struct QueuedKeys {
    waiters: Mutex<BTreeMap<WaiterId, (QueuedKey, oneshot::Sender<KeyTurn>)>>,
    numbers: AtomicU64,
}

/// Removes a waiter when its call ends.
struct QueuedKeyGuard<'a>(&'a QueuedKeys, WaiterId);

impl Drop for QueuedKeyGuard<'_> {
    fn drop(&mut self) {
        self.0.waiters.lock().remove(&self.1);
    }
}

impl QueuedKey {
    /// Returns the conditions that the key still exists, and that no key of the queue is older.
    fn steps(&self) -> [Step; 2] {
        let condition = |span, relation, revision| Step::If {
            comparisons: vec![Comparison {
                span,
                relation,
                operand: Operand::CreateRevision(revision),
            }],
            then: 0,
            or_else: 0,
        };
        let created = self.create_revision.cast_signed();
        [
            condition(Span::Key(self.key.clone()), Relation::Equal, created),
            condition(self.queue.clone(), Relation::Greater, created - 1),
        ]
    }
}

/// Returns the state of each key. The first of a queue holds it, with its create revision as the token.
pub(super) fn key_states_in(state: &State, keys: &[QueuedKey]) -> Vec<ClaimState> {
    let (mut oldest, mut states) = (BTreeMap::new(), Vec::new());
    for waiter in keys {
        let token = waiter.create_revision;
        let oldest_in_queue = *oldest.entry(waiter.queue.start()).or_insert_with(|| {
            let queue = state.span(&waiter.queue);
            queue.map(|(_, record)| record.create_revision).min()
        });
        let record = state.get(&waiter.key);
        states.push(if state.revision() < token {
            // The state is older than the key.
            ClaimState::Waiting
        } else if record.is_none_or(|it| it.create_revision != token) {
            ClaimState::Lost
        } else if oldest_in_queue == Some(token) {
            ClaimState::Holds { token }
        } else {
            ClaimState::Waiting
        });
    }
    states
}

impl QueuedKeys {
    pub(super) fn all(&self) -> Vec<(WaiterId, QueuedKey)> {
        let waiters = self.waiters.lock();
        waiters
            .iter()
            .map(|(id, (key, _))| (*id, key.clone()))
            .collect()
    }

    fn end_wait(&self, id: WaiterId, turn: KeyTurn) {
        if let Some((_, ended)) = self.waiters.lock().remove(&id) {
            // Sending fails only if the call has just ended.
            let (Ok(()) | Err(_)) = ended.send(turn);
        }
    }
}

impl Node {
    /// Waits until the leader reports that a key is first or gone. A current node does not ask the
    /// leader, so the caller must also watch this node's state. Cancel safe.
    pub async fn polled_turn(&self, waiter: QueuedKey) -> KeyTurn {
        let keys = &self.0.claims.queued_keys;
        let number = keys.numbers.fetch_add(1, Ordering::Relaxed);
        let (id, (ended, turn)) = ((waiter.create_revision, number), oneshot::channel());
        keys.waiters.lock().insert(id, (waiter, ended));
        let _guard = QueuedKeyGuard(keys, id);
        // Only the guard drops the sender unused.
        turn.await.unwrap_or(KeyTurn::Gone)
    }

    pub(super) async fn poll_keys(&self, leader: &Leader, waiters: &[(WaiterId, QueuedKey)]) {
        let question = WaiterQuestion::Keys(waiters.iter().map(|(_, key)| key.clone()).collect());
        let states = self.ask_about_waiters(leader, question).await;
        let mut granted = Vec::new();
        for ((id, key), state) in waiters.iter().zip(states) {
            match state {
                ClaimState::Waiting => {}
                ClaimState::Holds { .. } => granted.push((*id, key.clone())),
                ClaimState::Lost => self.0.claims.queued_keys.end_wait(*id, KeyTurn::Gone),
            }
        }
        self.confirm_keys(&granted).await;
    }

    /// Ends the waits of those keys that a committed entry shows to be first or gone.
    async fn confirm_keys(&self, waiters: &[(WaiterId, QueuedKey)]) {
        let batches = waiters.chunks(KEYS_PER_BATCH);
        join_all(batches.map(|batch| self.confirm_key_batch(batch))).await;
    }

    async fn confirm_key_batch(&self, waiters: &[(WaiterId, QueuedKey)]) {
        match self.commit_key_checks(waiters).await {
            Ok(()) => {}
            // The queues together have more keys than one log entry may look at.
            Err(ServiceError::InvalidArgument(_)) if waiters.len() > 1 => {
                join_all(waiters.chunks(1).map(|one| self.commit_key_checks(one))).await;
            }
            Err(error) => tracing::debug!(%error, "a waiter's turn was not checked: {error}"),
        }
    }

    async fn commit_key_checks(
        &self,
        waiters: &[(WaiterId, QueuedKey)],
    ) -> Result<(), ServiceError> {
        let batch = Batch::new(waiters.iter().flat_map(|(_, key)| key.steps()).collect());
        let batch = batch.map_err(|error| ServiceError::Internal(error.to_string()))?;
        let outcome = self.read_through_log(batch).await?;
        let (keys, revision) = (&self.0.claims.queued_keys, outcome.revision);
        let mut results = outcome.results.iter();
        let mut next_holds = || results.next() == Some(&StepResult::If { succeeded: true });
        for (id, _) in waiters {
            let (exists, is_first) = (next_holds(), next_holds());
            if !exists {
                keys.end_wait(*id, KeyTurn::Gone);
            } else if is_first {
                keys.end_wait(*id, KeyTurn::First { revision });
            }
        }
        Ok(())
    }
}
