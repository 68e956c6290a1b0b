//! Waiting on conditions.
//!
//! Tests poll for a condition instead of sleeping for a fixed time. Polling can miss only a
//! short-lived state. A timeout reports the last observed state.

use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

/// Polling interval.
const POLL: Duration = Duration::from_millis(20);
/// Polling interval for short-lived states.
const CLOSE_POLL: Duration = Duration::from_millis(1);
/// Polling interval for conditions of which many are awaited at once.
const SLOW_POLL: Duration = Duration::from_millis(100);

/// Polls until `condition` succeeds, and returns its value.
///
/// The condition's error describes the observed state. Its future is cancelled at the deadline.
///
/// # Panics
///
/// The condition does not hold within `deadline`.
pub async fn wait_for<T>(
    what: &str,
    deadline: Duration,
    condition: impl AsyncFnMut() -> Result<T, String>,
) -> T {
    let found = look_for(what, deadline, POLL, condition).await;
    found.unwrap_or_else(|failure| panic!("{failure}"))
}

/// Like [`wait_for`], for a test that goes on after a failure. It polls less often.
///
/// # Errors
///
/// The condition does not hold within `deadline`.
pub async fn try_wait_for<T>(
    what: &str,
    deadline: Duration,
    condition: impl AsyncFnMut() -> Result<T, String>,
) -> Result<T, String> {
    look_for(what, deadline, SLOW_POLL, condition).await
}

/// Like [`wait_for`], but polls every millisecond to catch a short-lived state.
///
/// # Panics
///
/// The condition does not hold within `deadline`.
pub async fn wait_closely_for<T>(
    what: &str,
    deadline: Duration,
    condition: impl AsyncFnMut() -> Result<T, String>,
) -> T {
    let found = look_for(what, deadline, CLOSE_POLL, condition).await;
    found.unwrap_or_else(|failure| panic!("{failure}"))
}

async fn look_for<T>(
    what: &str,
    deadline: Duration,
    poll: Duration,
    mut condition: impl AsyncFnMut() -> Result<T, String>,
) -> Result<T, String> {
    let end = Instant::now() + deadline;
    let mut last_seen = String::from("nothing: the first poll timed out");
    loop {
        let left = end.saturating_duration_since(Instant::now());
        match timeout(left.max(poll), condition()).await {
            Ok(Ok(value)) => return Ok(value),
            Ok(Err(seen)) => last_seen = seen,
            // The last poll timed out; report the result of the previous one.
            Err(_) => {}
        }
        if Instant::now() >= end {
            return Err(format!(
                "{what}: not within {deadline:?}; last seen: {last_seen}"
            ));
        }
        sleep(poll).await;
    }
}

/// Sleeps briefly before a client retries.
pub async fn before_retry() {
    sleep(POLL).await;
}

/// Sleeps for a fixed time, such as the duration of a fault.
pub(crate) async fn pass(time: Duration) {
    sleep(time).await;
}

/// Lets an injected fault last. Never use this to wait for a result.
pub async fn keep_fault_for(duration: Duration) {
    sleep(duration).await;
}

/// Repeats `check` for `duration`, to see that something does not happen.
pub async fn observe_for(duration: Duration, mut check: impl AsyncFnMut()) {
    let end = Instant::now() + duration;
    while Instant::now() < end {
        check().await;
        sleep(POLL).await;
    }
}
