//! Decides when the next batch of proposals, renewals or reads starts.
//!
//! Between close nodes, batches run in turn, and grow with the load. Between distant nodes they
//! overlap, so that no request waits for the round trip of the batch before it.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use conclave_base::runtime::{self, clock};
use tokio::sync::Semaphore;
use tokio::time::{Sleep, sleep_until};

/// Batches per `-round-trip`. Each takes up to two of the 64 requests that an append connection
/// may have in flight: one for its entries, and one for its commit index.
const BATCHES_PER_ROUND_TRIP: u32 = 16;
/// Longest wait while `BATCHES_PER_ROUND_TRIP` batches are running, as on a slow disk or without a quorum.
const LONG_INTERVAL: Duration = Duration::from_millis(50);

/// Spaces the batches of one queue.
#[derive(Debug)]
pub struct BatchPace {
    interval: Duration,
    slots: Arc<Semaphore>,
    /// Ends the interval of the newest batch. Registering a new earliest timer wakes the runtime with
    /// a system call, whereas postponing a registered one does not.
    timer: Pin<Box<Sleep>>,
}

impl BatchPace {
    /// Returns the pace for a `-round-trip` setting. Call it on the runtime of the batches.
    #[must_use]
    pub fn new(round_trip: Duration) -> Self {
        Self {
            interval: LONG_INTERVAL.min(round_trip / BATCHES_PER_ROUND_TRIP),
            slots: Arc::new(Semaphore::new(BATCHES_PER_ROUND_TRIP as usize)),
            timer: Box::pin(sleep_until(clock::now().into())),
        }
    }

    /// Starts a batch, and returns when the next one may start. The batch must end by itself.
    pub async fn run(&mut self, batch: impl Future<Output = ()> + Send + 'static) {
        let mut batch = Box::pin(batch);
        if self.ends_within_interval(&mut batch).await {
            return;
        }
        let slot = self.slots.clone().try_acquire_owned();
        runtime::detach(async move {
            batch.await;
            drop(slot);
        });
        drop(runtime::timeout(LONG_INTERVAL - self.interval, self.slots.acquire()).await);
    }

    async fn ends_within_interval(&mut self, batch: impl Future<Output = ()>) -> bool {
        let now = clock::now();
        let is_busy = now < self.timer.deadline().into_std();
        let end = (now + self.interval).into();
        self.timer.as_mut().reset(end);
        let has_ended = tokio::select! {
            biased;
            () = batch => true,
            () = self.timer.as_mut() => false,
        };

        // Where batches are rare, none would postpone the timer, and it would wake the thread for
        // nothing. A new timer is not registered.
        if !is_busy {
            self.timer.set(sleep_until(end));
        }
        has_ended
    }
}
