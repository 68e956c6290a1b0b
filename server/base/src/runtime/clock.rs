//! The only module that reads a clock. The state machine takes its time from the log instead
//! (invariant 1 of `conclave_state`).

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Returns the monotonic time.
#[cfg(not(feature = "simulation"))]
#[expect(clippy::disallowed_methods, reason = "the one reader of the clock")]
#[must_use]
pub fn now() -> Instant {
    Instant::now()
}

/// Returns the simulation's time.
#[cfg(feature = "simulation")]
#[expect(clippy::disallowed_methods, reason = "the one reader of the clock")]
#[must_use]
pub fn now() -> Instant {
    tokio::time::Instant::now().into_std()
}

/// Returns the time since an earlier moment.
#[must_use]
pub fn since(earlier: Instant) -> Duration {
    now().saturating_duration_since(earlier)
}

/// The simulation's wall clock stands still, because the state depends on it and a run must repeat.
const SIMULATED_WALL_MS: u64 = 1_800_000_000_000;

/// Returns the wall clock, milliseconds since 1970; 0 for a clock set before that.
#[expect(clippy::disallowed_methods, reason = "the one reader of the clock")]
#[must_use]
pub fn wall_ms() -> u64 {
    if super::IS_SIMULATED {
        return SIMULATED_WALL_MS;
    }
    let since = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or(Duration::ZERO);
    millis(since)
}

/// Returns a duration in whole milliseconds.
#[must_use]
pub fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
