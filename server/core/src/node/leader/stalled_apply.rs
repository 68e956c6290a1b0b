//! Detects a node that has stopped applying committed entries.

use std::time::{Duration, Instant};

use crate::raft::timeouts::APPLY_STALL_TIMEOUT;

/// Applying may wait for several slow syncs, so each one that ends counts as progress, for at most
/// this long.
const SLOW_DISK_TIMEOUT: Duration = Duration::from_secs(30);

/// Tracks the applied index.
#[derive(Debug, Default)]
pub(super) struct ApplyWatch {
    applied: u64,
    /// Since when committed entries have been pending without progress.
    waits_since: Option<Instant>,
}

impl ApplyWatch {
    pub(super) fn sample(&mut self, applied: u64, committed: u64, now: Instant) {
        let waits = std::mem::replace(&mut self.applied, applied) == applied && applied < committed;
        self.waits_since = waits.then(|| self.waits_since.unwrap_or(now));
    }

    /// Returns how long applying has been stalled. `slow_sync_end` is the end of this node's latest
    /// slow sync.
    pub(super) fn stalled_for(
        &self,
        slow_sync_end: Option<Instant>,
        now: Instant,
    ) -> Option<Duration> {
        let waited = now - self.waits_since?;
        let idle = slow_sync_end.map_or(waited, |end| waited.min(now - end));
        (idle >= APPLY_STALL_TIMEOUT || waited >= SLOW_DISK_TIMEOUT).then_some(waited)
    }
}

#[cfg(test)]
mod tests {
    use conclave_base::runtime::clock;

    use super::*;

    #[test]
    fn only_pending_entries_without_any_progress_are_a_stall() {
        let (mut watch, start) = (ApplyWatch::default(), clock::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        watch.sample(0, 0, start);
        assert_eq!(watch.stalled_for(None, at(60)), None, "nothing is pending");
        watch.sample(0, 9, start);
        assert_eq!(watch.stalled_for(None, at(5)), None);
        assert_eq!(watch.stalled_for(None, at(6)), Some(APPLY_STALL_TIMEOUT));
        assert_eq!(watch.stalled_for(Some(at(8)), at(10)), None, "a slow disk");
        assert!(watch.stalled_for(Some(at(28)), at(30)).is_some());
        watch.sample(1, 9, at(30));
        assert_eq!(
            watch.stalled_for(None, at(31)),
            None,
            "an entry was applied"
        );
    }
}
