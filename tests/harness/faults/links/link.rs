//! State shared by all connections in one direction: the rate limiter's queue and a byte counter.
//!
//! The queue is short, so a fast sender experiences TCP back pressure.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::MutexGuard;
use tokio::time::{Instant, sleep_until};

use super::lock;

/// Time to drain a full queue.
const QUEUE: Duration = Duration::from_millis(25);
/// Chunks sent per second. A connection waits for at most one chunk from each other connection.
const PIECES_PER_SECOND: u64 = 200;
/// Smallest chunk, in bytes.
const LEAST_PIECE: u64 = 512;

/// Links keyed by (source node, target node).
type Directions = HashMap<(usize, usize), Arc<Link>>;

/// The shared state of every direction.
#[derive(Debug, Clone, Default)]
pub(super) struct Shares(Arc<Mutex<Directions>>);

impl Shares {
    pub(super) fn of(&self, from: usize, to: usize) -> Arc<Link> {
        Arc::clone(lock(&self.0).entry((from, to)).or_default())
    }
}

/// One direction between two nodes.
#[derive(Debug, Default)]
pub(super) struct Link {
    /// When the queue will be empty; `None` if nothing has been queued yet.
    empty_at: tokio::sync::Mutex<Option<Instant>>,
    carried: AtomicU64,
}

impl Link {
    /// Waits for queue space for one chunk. Connections are served in FIFO order.
    pub(super) async fn turn(&self) -> LinkPermit<'_> {
        let empty_at = self.empty_at.lock().await;
        if let Some(empty_at) = *empty_at {
            sleep_until(empty_at - QUEUE).await;
        }
        LinkPermit(empty_at)
    }

    pub(super) fn count(&self, bytes: usize) {
        self.carried.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Returns how many bytes were delivered so far.
    pub(super) fn carried(&self) -> u64 {
        self.carried.load(Ordering::Relaxed)
    }
}

/// Queue space for one chunk.
pub(super) struct LinkPermit<'a>(MutexGuard<'a, Option<Instant>>);

impl LinkPermit<'_> {
    /// Queues a chunk and returns the time at which its last byte will have left.
    pub(super) fn put(mut self, bytes: usize, rate: u64) -> Instant {
        let now = Instant::now();
        let begins = self.0.map_or(now, |empty_at| empty_at.max(now));
        let ends = begins + Duration::from_secs_f64(bytes as f64 / rate as f64);
        *self.0 = Some(ends);
        ends
    }
}

/// Returns the chunk size for a rate.
pub(super) fn piece(rate: u64) -> usize {
    usize::try_from((rate / PIECES_PER_SECOND).max(LEAST_PIECE)).unwrap_or(usize::MAX)
}
