//! Counts the writes whose clients gave up. They have no 5xx status, although they have failed for
//! the client.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use conclave_base::runtime::clock;

use super::Metrics;

/// A write that is cancelled sooner is not counted, because the node was not slow.
const MIN_COUNTED_WAIT: Duration = Duration::from_millis(500);

/// Counts as abandoned if it is dropped before [`Self::finish`].
#[derive(Debug)]
pub(crate) struct PendingWrite<'a> {
    metrics: &'a Metrics,
    began: Option<Instant>,
}

impl<'a> PendingWrite<'a> {
    #[must_use]
    pub(crate) fn begin(metrics: &'a Metrics) -> Self {
        let began = Some(clock::now());
        Self { metrics, began }
    }

    pub(crate) fn finish(mut self) {
        self.began = None;
    }
}

impl Drop for PendingWrite<'_> {
    fn drop(&mut self) {
        if self.began.map(clock::since) >= Some(MIN_COUNTED_WAIT) {
            self.metrics
                .0
                .abandoned_writes
                .fetch_add(1, Ordering::Relaxed);
        }
    }
}
