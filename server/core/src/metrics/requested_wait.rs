//! The time for which a request has asked to wait, for a lock or a revision. It is not response time.

use std::cell::Cell;
use std::time::{Duration, Instant};

use conclave_base::runtime::clock;
use futures::FutureExt as _;

tokio::task_local! {
    static WAITED: Cell<Duration>;
}

/// Counts the time until it is dropped. Outside a request, it does nothing.
#[derive(Debug)]
pub struct RequestedWait(Instant);

impl RequestedWait {
    #[must_use]
    pub fn begin() -> Self {
        Self(clock::now())
    }

    /// Counts nothing, because the time was a delay.
    pub(crate) fn discard(mut self) {
        self.0 = clock::now();
    }

    /// Runs a request, and also returns the sum of its requested waits.
    pub fn summed<T>(request: impl Future<Output = T>) -> impl Future<Output = (T, Duration)> {
        WAITED.scope(
            Cell::default(),
            request.map(|it| (it, WAITED.with(Cell::get))),
        )
    }
}

impl Drop for RequestedWait {
    fn drop(&mut self) {
        let (Ok(()) | Err(_)) = WAITED.try_with(|sum| sum.set(sum.get() + clock::since(self.0)));
    }
}
