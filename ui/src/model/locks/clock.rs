//! A monotonic clock for this tab's deadlines that includes time spent in system sleep.

/// A difference above this between the wall and monotonic clocks counts as sleep, milliseconds.
const MIN_SLEEP_MS: f64 = 250.0;

/// The browser's monotonic clock may stop during sleep; the wall clock keeps running but can be
/// adjusted. This clock follows whichever advanced more, so deadlines expire early rather than
/// late.
#[derive(Debug, Clone, Copy, Default)]
pub struct Clock {
    now: f64,
    last: Option<(f64, f64)>,
}

impl Clock {
    /// Returns the time now, given both clocks, all in milliseconds.
    pub fn now(&mut self, monotonic: f64, wall: f64) -> f64 {
        if let Some((last_monotonic, last_wall)) = self.last {
            let passed = (monotonic - last_monotonic).max(0.0);
            let on_wall = wall - last_wall;
            self.now += if on_wall > passed + MIN_SLEEP_MS {
                on_wall
            } else {
                passed
            };
        }
        self.last = Some((monotonic, wall));
        self.now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sleep_counts_and_a_wall_clock_set_back_does_not() {
        let mut clock = Clock::default();
        assert!(clock.now(5.0, 1_000.0).abs() < 1e-9);
        assert!((clock.now(105.0, 1_101.0) - 100.0).abs() < 1e-9);
        assert!((clock.now(106.0, 61_101.0) - 60_100.0).abs() < 1e-9);
        assert!((clock.now(206.0, 0.0) - 60_200.0).abs() < 1e-9);
        assert!((clock.now(306.0, 100.0) - 60_300.0).abs() < 1e-9);
    }
}
