//! Read-index rounds shared by all reads that wait at the same time.
//!
//! A read may only use a round that started after the read arrived, or it could be stale (etcd
//! #20418). Reads that arrive between the starts of two rounds share the second.

use conclave_base::runtime::{self, ReplySlot, Task};
use tokio::sync::{mpsc, oneshot};

use crate::node::pace::BatchPace;

/// Maximum reads queued for the next round. Further reads are refused at once.
const MAX_QUEUED_READS: usize = 8_192;

/// Shares read-index rounds among concurrent reads. Dropping this value stops the rounds.
#[derive(Debug)]
pub(super) struct Rounds<T> {
    waiters: mpsc::Sender<ReplySlot<T>>,
    _task: Task,
}

/// The queue is full, or the node is stopping.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct RoundRefusal;

impl<T: Clone + Send + 'static> Rounds<T> {
    /// Starts a task that calls `round` once per batch of waiting reads.
    pub(super) fn new<F>(mut pace: BatchPace, round: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = T> + Send + 'static,
    {
        let (waiters, mut arrivals) = mpsc::channel(MAX_QUEUED_READS);
        let task = async move {
            let mut gathered = Vec::new();
            while arrivals.recv_many(&mut gathered, MAX_QUEUED_READS).await > 0 {
                let waiters = std::mem::take(&mut gathered);
                let running = round();
                pace.run(async move { answer_all(waiters, &running.await) })
                    .await;
            }
        };
        Self {
            waiters,
            _task: runtime::spawn(task),
        }
    }

    /// Requests a round without waiting for it.
    pub(super) fn start(&self) {
        // If the queue is full, a round will start anyway.
        drop(self.waiters.try_send(ReplySlot::new().0));
    }

    /// Waits for the result of a round that starts after this call.
    pub(super) async fn next(&self) -> Result<T, RoundRefusal> {
        let (waiter, result) = ReplySlot::new();
        self.waiters
            .try_send(waiter)
            .map_err(|_full_or_closed| RoundRefusal)?;
        result
            .await
            .map_err(|oneshot::error::RecvError { .. }| RoundRefusal)
    }
}

fn answer_all<T: Clone + Send + 'static>(waiters: Vec<ReplySlot<T>>, result: &T) {
    runtime::reply_to_all(waiters.into_iter().map(|it| (it, result.clone())));
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering};

    use tokio::sync::Semaphore;

    use super::*;
    use crate::raft::RaftOptions;

    #[tokio::test]
    async fn a_reader_never_gets_a_round_that_started_before_it_came() {
        let started = Arc::new(AtomicU64::new(0));
        let gate = Arc::new(Semaphore::new(0));
        let rounds = Arc::new(Rounds::new(BatchPace::new(RaftOptions::MAX_ROUND_TRIP), {
            let (started, gate) = (started.clone(), gate.clone());
            move || {
                let (started, gate) = (started.clone(), gate.clone());
                async move {
                    let number = started.fetch_add(1, Ordering::SeqCst) + 1;
                    gate.acquire().await.unwrap().forget();
                    number
                }
            }
        }));
        let reader = |rounds: &Arc<Rounds<u64>>| {
            let rounds = rounds.clone();
            tokio::spawn(async move { rounds.next().await.unwrap() })
        };
        let first = reader(&rounds);
        while started.load(Ordering::SeqCst) == 0 {
            tokio::task::yield_now().await;
        }
        let later: Vec<_> = (0..100).map(|_| reader(&rounds)).collect();
        for _ in 0..200 {
            tokio::task::yield_now().await; // all have arrived while round 1 is on its way
        }
        gate.add_permits(2);
        assert_eq!(first.await.unwrap(), 1);
        for reader in later {
            assert_eq!(reader.await.unwrap(), 2, "waiting reads share one round");
        }
        assert_eq!(started.load(Ordering::SeqCst), 2);
    }
}
