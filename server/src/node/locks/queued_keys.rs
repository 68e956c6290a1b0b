//! The waiters whose queue is a span of keys, as in the etcd API: the oldest key is first.
//! While this node's state is old, `polling.rs` asks the leader for them, many in one log entry.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use futures::future::join_all;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::polling::PollScope;
use crate::node::{Node, ServiceError};
use crate::state::{Batch, Comparison, Operand, Relation, Span, Step, StepResult};

/// Waiters in one log entry. Each needs up to two steps, and a batch of 128 steps is not long.
const KEYS_PER_BATCH: usize = 64;

/// A waiter's key, whose put is committed.
#[derive(Debug, Clone)]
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
type WaiterId = (u64, u64);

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

/// What a round asks for one waiter.
#[derive(Debug)]
struct KeyQuestion {
    id: WaiterId,
    waiter: QueuedKey,
    /// No other waiter of this node is ahead in the queue.
    may_be_first: bool,
}

impl KeyQuestion {
    /// Returns the conditions that the key still exists, and that no key of the queue is older.
    fn steps(&self) -> impl Iterator<Item = Step> {
        let condition = |span, relation, revision| Step::If {
            comparisons: vec![Comparison {
                span,
                relation,
                operand: Operand::CreateRevision(revision),
            }],
            then: 0,
            or_else: 0,
        };
        let created = self.waiter.create_revision.cast_signed();
        let exists = condition(Span::Key(self.waiter.key.clone()), Relation::Equal, created);
        let is_first = self
            .may_be_first
            .then(|| condition(self.waiter.queue.clone(), Relation::Greater, created - 1));
        std::iter::once(exists).chain(is_first)
    }
}

impl QueuedKeys {
    fn questions(&self, scope: PollScope) -> Vec<KeyQuestion> {
        let (mut oldest, mut questions) = (BTreeMap::new(), Vec::new());
        for (id, (waiter, _)) in self.waiters.lock().iter() {
            let queue = waiter.queue.start().clone();
            let may_be_first = *oldest.entry(queue).or_insert(id.0) == id.0;
            if may_be_first || scope == PollScope::All {
                questions.push(KeyQuestion {
                    id: *id,
                    waiter: waiter.clone(),
                    may_be_first,
                });
            }
        }
        questions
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

    pub(super) async fn poll_queued_keys(&self, scope: PollScope) {
        if scope == PollScope::OldGrants {
            return;
        }
        let questions = self.0.claims.queued_keys.questions(scope);
        let batches = questions.chunks(KEYS_PER_BATCH);
        join_all(batches.map(|batch| self.poll_key_batch(batch))).await;
    }

    async fn poll_key_batch(&self, questions: &[KeyQuestion]) {
        match self.ask_for_keys(questions).await {
            Ok(()) => {}
            // The queues together have more keys than one log entry may look at.
            Err(ServiceError::InvalidArgument(_)) if questions.len() > 1 => {
                join_all(questions.chunks(1).map(|one| self.ask_for_keys(one))).await;
            }
            Err(error) => tracing::debug!(%error, "a waiter's turn was not checked: {error}"),
        }
    }

    async fn ask_for_keys(&self, questions: &[KeyQuestion]) -> Result<(), ServiceError> {
        let batch = Batch::new(questions.iter().flat_map(KeyQuestion::steps).collect());
        let batch = batch.map_err(|error| ServiceError::Internal(error.to_string()))?;
        let outcome = self.read_through_log(batch).await?;
        let (keys, revision) = (&self.0.claims.queued_keys, outcome.revision);
        let mut results = outcome.results.iter();
        let mut next_holds = || results.next() == Some(&StepResult::If { succeeded: true });
        for question in questions {
            let exists = next_holds();
            let is_first = question.may_be_first && next_holds();
            if !exists {
                keys.end_wait(question.id, KeyTurn::Gone);
            } else if is_first {
                keys.end_wait(question.id, KeyTurn::First { revision });
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_asks_for_the_oldest_key_of_each_queue_with_all_its_calls() {
        let keys = QueuedKeys::default();
        for (number, (name, create_revision)) in (0..).zip([("a", 5), ("a", 6), ("b", 7), ("a", 5)])
        {
            let waiter = QueuedKey {
                queue: Span::Range {
                    start: format!("{name}/").into(),
                    end: Some(format!("{name}0").into()),
                },
                key: format!("{name}/{create_revision}").into(),
                create_revision,
            };
            let waiter = (waiter, oneshot::channel().0);
            keys.waiters
                .lock()
                .insert((create_revision, number), waiter);
        }
        let asked = |scope| Vec::from_iter(keys.questions(scope).iter().map(|it| it.id.1));
        assert_eq!(asked(PollScope::Oldest), [0, 3, 2]);
        assert_eq!(asked(PollScope::All), [0, 3, 1, 2]);
    }
}
