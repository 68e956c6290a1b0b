//! Tells a long task of the page from a silence of its node.

/// A longer gap between two ticks means that the page was busy or asleep, milliseconds.
const MAX_TICK_GAP_MS: f64 = 1_500.0;

/// The page's timer ticks. After a long task, the timer can run before the messages that have arrived
/// meanwhile are read.
#[derive(Debug, Default)]
pub struct LateTicks {
    last_ms: Option<f64>,
    was_skipped: bool,
}

impl LateTicks {
    /// Returns true if this tick must not check any timeout. That is never so twice in a row, because
    /// every tick of a hidden tab can be late.
    pub fn skips(&mut self, now_ms: f64) -> bool {
        let last_ms = self.last_ms.replace(now_ms);
        let is_late = last_ms.is_some_and(|last| now_ms - last > MAX_TICK_GAP_MS);
        self.was_skipped = is_late && !self.was_skipped;
        self.was_skipped
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_tick_is_skipped_unless_the_one_before_was() {
        let mut ticks = LateTicks::default();
        let times = [0.0, 250.0, 7_000.0, 7_250.0, 9_000.0, 11_000.0];
        let skipped = [false, false, true, false, true, false];
        assert_eq!(times.map(|now| ticks.skips(now)), skipped);
    }
}
