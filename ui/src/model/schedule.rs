//! When loaded data is read again: after a change, after a failure, or at intervals.
//!
//! Times are milliseconds on the monotonic clock.

/// The usual shortest pause between a read and the one that a change causes.
const MIN_PAUSE_MS: f64 = 1_000.0;
/// After a slow read the pause is a multiple of its duration, up to a limit.
const SLOW_READ_FACTOR: f64 = 5.0;
const SLOW_READ_PAUSE_MS: f64 = 2_000.0;
/// The shortest pause after a failure.
pub const RETRY_DELAY_MS: u32 = 1_000;
/// The pause after a poll that took longer than its interval.
const LATE_POLL_PAUSE_MS: f64 = 100.0;
/// Repeated reads have a budget of 32 kB or 20 requests a second, and of a quarter of the time.
/// They can save up 128 s of it.
const BYTES_PER_MS: f64 = 32.0;
const REQUEST_COST_MS: f64 = 50.0;
const DURATION_FACTOR: f64 = 4.0;
const MAX_SAVED_MS: f64 = 128_000.0;
/// The longest pause that the budget causes.
const MAX_PAUSE_MS: f64 = 30_000.0;
/// Data that has been outdated for this long is shown as such.
const LATE_AFTER_MS: f64 = 3_000.0;

/// The responses that a read has received, and their bytes.
#[derive(Debug, Clone, Copy, Default)]
pub struct ReadCost {
    pub requests: u32,
    pub bytes: u64,
}

/// The schedule of one resource.
#[derive(Debug, Clone, Copy)]
pub struct ReadSchedule {
    pub shortest_pause_ms: f64,
    /// The start of the running read.
    began_ms: Option<f64>,
    /// The first change since the latest read began.
    changed_ms: Option<f64>,
    /// The first change that the running read, or a failed one, was to load.
    missing_ms: Option<f64>,
    /// The earliest time for a read after a change.
    earliest_ms: f64,
    poll_ms: Option<f64>,
    /// The time up to which the budget is spent; `None` until a read has ended. The first is free.
    spent_ms: Option<f64>,
}

impl Default for ReadSchedule {
    fn default() -> Self {
        Self {
            shortest_pause_ms: MIN_PAUSE_MS,
            began_ms: None,
            changed_ms: None,
            missing_ms: None,
            earliest_ms: 0.0,
            poll_ms: None,
            spent_ms: None,
        }
    }
}

impl ReadSchedule {
    /// Records a change. Returns true if that can move the next read forward.
    pub const fn outdate(&mut self, now_ms: f64) -> bool {
        let is_first = self.changed_ms.is_none();
        if is_first {
            self.changed_ms = Some(now_ms);
        }
        is_first && self.began_ms.is_none()
    }

    /// Makes a read due at once, in place of a running one, with a new budget.
    pub const fn restart(&mut self, now_ms: f64) {
        (self.began_ms, self.spent_ms, self.earliest_ms) = (None, None, now_ms);
        self.outdate(now_ms);
    }

    /// The time of the next read; `None` during a read, and while no read is needed.
    #[must_use]
    pub fn due_ms(&self) -> Option<f64> {
        let after_change = self.changed_ms.map(|_| self.earliest_ms);
        let due = after_change.into_iter().chain(self.poll_ms);
        due.reduce(f64::min).filter(|_| self.began_ms.is_none())
    }

    pub fn begin(&mut self, now_ms: f64) {
        let changed_ms = self.changed_ms.take();
        self.missing_ms = self.missing_ms.or(changed_ms).or(self.poll_ms);
        self.began_ms = Some(now_ms);
    }

    /// Records the end of a read. With an interval, the next read needs no change.
    pub fn end(&mut self, now_ms: f64, cost: ReadCost, must_retry: bool, interval_ms: Option<u32>) {
        let began_ms = self.began_ms.take().unwrap_or(now_ms);
        let mut pause_ms = ((now_ms - began_ms) * SLOW_READ_FACTOR).min(SLOW_READ_PAUSE_MS);
        let mut cost_ms =
            cost.bytes as f64 / BYTES_PER_MS + f64::from(cost.requests) * REQUEST_COST_MS;
        if must_retry {
            pause_ms = pause_ms.max(RETRY_DELAY_MS.into());
            self.outdate(now_ms);
        } else {
            cost_ms = cost_ms.max((now_ms - began_ms) * DURATION_FACTOR);
            self.missing_ms = None;
        }
        let unspent_ms = now_ms - MAX_SAVED_MS;
        let spent_ms = self.spent_ms.map_or(unspent_ms, |spent_ms| {
            (spent_ms.max(unspent_ms) + cost_ms).min(now_ms + MAX_PAUSE_MS)
        });
        self.spent_ms = Some(spent_ms);
        self.earliest_ms = spent_ms.max(now_ms + pause_ms.max(self.shortest_pause_ms));
        self.poll_ms =
            interval_ms.map(|ms| (began_ms + f64::from(ms)).max(now_ms + LATE_POLL_PAUSE_MS));
    }

    /// Returns true once the data has been outdated for longer than a usual pause and read.
    #[must_use]
    pub fn is_late(&self, now_ms: f64) -> bool {
        let since_ms = self.missing_ms.or(self.changed_ms);
        since_ms.is_some_and(|since_ms| now_ms - since_ms >= LATE_AFTER_MS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs the read that is due, and returns its end.
    fn read(schedule: &mut ReadSchedule, took_ms: f64, bytes: u64, fails: bool) -> f64 {
        let began_ms = schedule.due_ms().unwrap();
        schedule.begin(began_ms);
        assert_eq!(schedule.due_ms(), None);
        let cost = ReadCost { requests: 1, bytes };
        schedule.end(began_ms + took_ms, cost, fails, None);
        began_ms + took_ms
    }

    fn started() -> ReadSchedule {
        let mut schedule = ReadSchedule::default();
        schedule.restart(0.0);
        schedule
    }

    #[test]
    fn changes_during_a_read_cause_one_more_read() {
        let mut schedule = started();
        schedule.begin(0.0);
        assert!(!schedule.outdate(1.0) && !schedule.outdate(2.0));
        schedule.end(10.0, ReadCost::default(), false, None);
        assert_eq!(schedule.due_ms(), Some(1_010.0));
        read(&mut schedule, 10.0, 0, false);
        assert_eq!(schedule.due_ms(), None);
        assert!(!schedule.is_late(60_000.0));
        assert!(schedule.outdate(60_000.0));
    }

    #[test]
    fn a_failed_read_is_repeated_within_two_seconds_and_the_data_stays_late() {
        let mut schedule = started();
        for took_ms in [5.0, 10_000.0, 900.0] {
            let ended_ms = read(&mut schedule, took_ms, 0, true);
            assert!((1_000.0..=2_000.0).contains(&(schedule.due_ms().unwrap() - ended_ms)));
            assert_eq!(schedule.is_late(ended_ms), took_ms > 5.0);
        }
        let ended_ms = read(&mut schedule, 5.0, 0, false);
        assert!(!schedule.is_late(ended_ms));
    }

    #[test]
    fn large_data_that_keeps_changing_stays_within_the_budget() {
        let (mut schedule, mut reads, mut now_ms) = (started(), 0, 0.0);
        while now_ms < 600_000.0 {
            now_ms = read(&mut schedule, 20.0, 500_000, false);
            schedule.outdate(now_ms);
            reads += 1;
            assert_eq!(
                schedule.due_ms() > Some(now_ms + 1_000.5),
                reads > 9,
                "{reads}"
            );
        }
        assert!((45..=50).contains(&reads), "{reads}");
        schedule.restart(now_ms);
        assert_eq!(schedule.due_ms(), Some(now_ms));
    }

    #[test]
    fn slow_reads_that_go_on_take_a_quarter_of_the_time() {
        let (mut schedule, mut pauses) = (started(), Vec::new());
        for _ in 0..30 {
            let now_ms = read(&mut schedule, 3_000.0, 0, false);
            schedule.outdate(now_ms);
            pauses.push((schedule.due_ms().unwrap() - now_ms) as u64);
        }
        assert_eq!((pauses[10], pauses[29]), (2_000, 9_000));
    }

    #[test]
    fn a_poll_needs_no_change_and_is_late_while_its_answer_is_missing() {
        let mut schedule = started();
        schedule.begin(0.0);
        schedule.end(300.0, ReadCost::default(), false, Some(1_000));
        assert_eq!(schedule.due_ms(), Some(1_000.0));
        schedule.begin(1_000.0);
        assert!(!schedule.is_late(3_999.0) && schedule.is_late(4_000.0));
        schedule.end(5_000.0, ReadCost::default(), false, Some(1_000));
        assert_eq!(schedule.due_ms(), Some(5_100.0));
    }
}
