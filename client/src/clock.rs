//! The clock for the deadlines of locks and leases.
//!
//! `Instant` stands still while the machine is suspended, but the cluster's time goes on.

use std::time::Duration;

/// Longest sleep before the clock is read again, because timers stand still in a suspend too.
const MAX_SLEEP_TIME: Duration = Duration::from_millis(500);

/// Returns a time that never goes back, and that includes suspends. On Unix, all processes of a
/// machine share it.
#[must_use]
pub fn uptime() -> Duration {
    #[cfg(test)]
    return system_uptime() + SUSPENDED.get();
    #[cfg(not(test))]
    system_uptime()
}

#[cfg(unix)]
fn system_uptime() -> Duration {
    use rustix::time::{ClockId, clock_gettime};
    #[cfg(target_os = "linux")]
    let clock = ClockId::Boottime;
    // On macOS, this clock includes sleep.
    #[cfg(not(target_os = "linux"))]
    let clock = ClockId::Monotonic;
    clock_gettime(clock).try_into().unwrap_or_default()
}

#[cfg(not(unix))]
fn system_uptime() -> Duration {
    use std::{sync::LazyLock, time::Instant};
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    START.elapsed()
}

/// Waits until [`uptime`] has reached `end`.
pub(crate) async fn sleep_until(end: Duration) {
    while let Some(left) = end.checked_sub(uptime()) {
        tokio::time::sleep(left.min(MAX_SLEEP_TIME)).await;
    }
}

#[cfg(test)]
thread_local! {
    /// The length of a test's simulated suspend.
    pub(crate) static SUSPENDED: std::cell::Cell<Duration> = const { std::cell::Cell::new(Duration::ZERO) };
}
