//! Timers of periodic checks. They share their deadlines, because waking a thread costs more than
//! the checks do.
//!
//! The deadlines belong to the process, so code that runs in the simulation must not use them.

use std::sync::LazyLock;
use std::time::{Duration, Instant};

use super::clock;

static ORIGIN: LazyLock<Instant> = LazyLock::new(clock::now);

/// Sleeps until the next multiple of `interval`, which must not be zero. Cancel safe.
pub async fn sleep_aligned(interval: Duration) {
    let deadline = next_multiple(*ORIGIN, clock::now(), interval);
    tokio::time::sleep_until(deadline.into()).await;
}

fn next_multiple(origin: Instant, now: Instant, interval: Duration) -> Instant {
    let since_last = now.saturating_duration_since(origin).as_nanos() % interval.as_nanos();
    now + (interval - Duration::from_nanos_u128(since_last))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timers_that_begin_apart_end_together_and_never_at_once() {
        let origin = clock::now();
        let ms = Duration::from_millis;
        for (now, interval) in [(400, 100), (499, 100), (451, 50), (251, 250)] {
            let deadline = next_multiple(origin, origin + ms(now), ms(interval));
            assert_eq!(deadline, origin + ms(500), "{now}, {interval}");
        }
    }
}
