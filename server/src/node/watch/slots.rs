//! Time slots that align event batches across all watchers of a node.

use std::time::{Duration, Instant};

use crate::node::Node;

/// Batching delay added per active watcher, and its maximum. Without batching, every change would cost one
/// system call per watcher.
const GATHER_EACH: Duration = Duration::from_micros(20);
const GATHER_MOST: Duration = Duration::from_millis(20);
/// Delays below the timer resolution are skipped.
const GATHER_LEAST: Duration = Duration::from_millis(1);

/// Divides time into slots of equal length. The changes made in one slot are sent during the next,
/// so that all watchers get the same batch.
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
        let watchers = self.0.options.metrics.watchers().min(active as u64);
        let length = GATHER_EACH * u32::try_from(watchers).unwrap_or(u32::MAX);
        let length = length.min(GATHER_MOST);
        (length >= GATHER_LEAST).then_some(Slots {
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
    use super::*;
    use crate::clock;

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
