//! Time slots that align event batches across all watchers of a node.

use std::time::{Duration, Instant};

use crate::node::Node;

/// Slot length per active stream, per further active watch in such a stream, and in all. Without
/// batching, every change would cost one system call per stream.
const DELAY_PER_STREAM: Duration = Duration::from_micros(100);
const DELAY_PER_WATCH: Duration = Duration::from_micros(20);
const MAX_DELAY: Duration = Duration::from_millis(100);
/// Delays below the timer resolution are skipped.
const MIN_DELAY: Duration = Duration::from_millis(1);

/// Divides time into slots of equal length. A busy stream sends the changes of one slot during the
/// next, so that such streams get the same batch. A quiet stream does not wait for a slot's end.
#[derive(Debug, Clone, Copy)]
pub(super) struct Slots {
    pub(in crate::node) origin: Instant,
    /// Must not be zero.
    pub(in crate::node) length: Duration,
}

impl Node {
    /// Returns the time slots for batching changes; `None` when there are too few active watchers to
    /// batch.
    pub(super) fn slots(&self) -> Option<Slots> {
        let active = self.0.consensus.published().events().active_watches();
        let streams = self.0.options.metrics.watchers().min(active as u64) as u32;
        let length = DELAY_PER_STREAM * streams + DELAY_PER_WATCH * (active as u32 - streams);
        let length = length.min(MAX_DELAY);
        (length >= MIN_DELAY).then_some(Slots {
            origin: self.0.started,
            length,
        })
    }
}

impl Slots {
    /// Returns the start of the slot that contains `now`.
    pub(in crate::node) fn began(self, now: Instant) -> Instant {
        let since = now.saturating_duration_since(self.origin).as_nanos();
        let into = since % self.length.as_nanos();
        now - Duration::from_nanos(u64::try_from(into).unwrap_or(0))
    }

    /// Returns the end of the slot that contains `now`.
    pub(in crate::node) fn end(self, now: Instant) -> Instant {
        self.began(now) + self.length
    }
}

#[cfg(test)]
mod tests {
    use conclave_base::runtime::clock;

    use super::*;

    #[test]
    fn moments_of_one_slot_have_one_beginning_and_one_end() {
        let origin = clock::now();
        let slots = Slots {
            origin,
            length: Duration::from_millis(20),
        };
        let at = |ms| origin + Duration::from_millis(ms);
        for ms in [40, 41, 59] {
            assert_eq!(slots.began(at(ms)), at(40), "{ms}");
            assert_eq!(slots.end(at(ms)), at(60), "{ms}");
        }
        assert_eq!(slots.began(at(60)), at(60));
    }
}
