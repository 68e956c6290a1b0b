//! A latency histogram with an error of at most 1 %.

use std::time::Duration;

use hdrhistogram::Histogram;

/// A histogram of durations in nanoseconds.
#[derive(Debug, Clone)]
pub(crate) struct NanoHistogram(Histogram<u64>);

impl Default for NanoHistogram {
    fn default() -> Self {
        // About 19 hours.
        Self(Histogram::new_with_max(1 << 46, 2).expect("valid bounds"))
    }
}

impl NanoHistogram {
    pub(crate) fn record(&mut self, value: Duration) {
        self.0
            .saturating_record(u64::try_from(value.as_nanos()).unwrap_or(u64::MAX));
    }

    pub(crate) fn total(&self) -> u64 {
        self.0.len()
    }

    pub(crate) fn merge(&mut self, other: &Self) {
        self.0 += &other.0;
    }

    /// Returns the value that `percent` of the values do not exceed.
    pub(crate) fn percentile(&self, percent: u64) -> Duration {
        Duration::from_nanos(self.0.value_at_percentile(percent as f64))
    }
}
