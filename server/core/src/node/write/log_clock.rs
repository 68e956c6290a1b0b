//! Log time: the cluster's clock, which the leader stamps into commands.

use std::time::Instant;

use conclave_base::runtime::clock;
use parking_lot::Mutex;

/// A leader's log time: the last applied log time plus the monotonic time since. Wall clock jumps
/// have no effect, and a new leader continues from the log.
///
/// The clock pauses while nothing can be committed (no quorum, full disks), because clients cannot
/// renew TTLs then.
#[derive(Debug, Default)]
pub(super) struct LogClock(Mutex<Option<Base>>);

/// How far log time may run ahead of the last applied log time, in milliseconds: twice the tick
/// interval.
const MAX_AHEAD_MS: u64 = 2_000;

#[derive(Debug, Clone, Copy)]
struct Base {
    term: u64,
    log_time_ms: u64,
    since: Instant,
}

impl LogClock {
    /// Returns the log time for a proposal in `term`; the result never decreases. `applied_ms`
    /// returns the latest applied log time.
    pub(super) fn now_ms(&self, term: u64, applied_ms: impl FnOnce() -> u64) -> u64 {
        let mut base = self.0.lock();
        // Read under the lock: an older reading would set the clock back.
        let (now, applied_ms) = (clock::now(), applied_ms());
        let base = match &mut *base {
            Some(base) if base.term == term => base,
            other => other.insert(Base {
                term,
                log_time_ms: applied_ms,
                since: now,
            }),
        };
        let own = base.log_time_ms + clock::millis(now.saturating_duration_since(base.since));
        // This node may have been elected before applying all entries committed by the previous
        // leader.
        let allowed = own.clamp(applied_ms, applied_ms + MAX_AHEAD_MS);
        if allowed != own {
            (base.log_time_ms, base.since) = (allowed, now);
        }
        allowed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_leader_goes_on_from_the_applied_log_time() {
        let clock = LogClock::default();
        let first = clock.now_ms(1, || 1_000);
        assert!((1_000..1_500).contains(&first), "{first}");
        assert!(clock.now_ms(1, || 900) < 2_000, "the clock does not jump");
        let behind = clock.now_ms(1, || 9_000);
        assert!((9_000..9_500).contains(&behind), "{behind}");
        assert!((9_000..9_500).contains(&clock.now_ms(1, || 8_900)));
        let second = clock.now_ms(2, || 50_000);
        assert!((50_000..50_500).contains(&second), "{second}");
    }

    #[test]
    fn time_stands_still_while_nothing_is_applied() {
        let clock = LogClock::default();
        assert!((1_000..1_500).contains(&clock.now_ms(1, || 1_000)));
        if let Some(base) = clock.0.lock().as_mut() {
            base.log_time_ms += 600_000;
        }
        assert_eq!(clock.now_ms(1, || 1_000), 1_000 + MAX_AHEAD_MS);
        let goes_on = clock.now_ms(1, || 2_900);
        assert!((3_000..3_500).contains(&goes_on), "{goes_on}");
    }
}
