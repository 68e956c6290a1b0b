//! Limits what a leader sends to a member that refuses entries for lack of disk space.
//!
//! Heartbeats report only that a member is short of space. Such a member may still accept entries, so
//! the leader has to try. After a refusal it sends a single entry. Each accepted request doubles that
//! number, so the refused bytes stay in proportion to the accepted ones. A refused single entry is
//! repeated after a pause that grows with its size.

use std::time::{Duration, Instant};

use super::AppendRequest;
use crate::raft::Payload;
use crate::storage::encoded_size;

/// Average rate at which a refused entry is repeated, in bytes per second.
const RETRY_BYTES_PER_S: f64 = 16_000.0;
/// Longest time in which a member that has gained a little space gets no entry.
const MAX_PAUSE: Duration = Duration::from_secs(30);
/// A member that accepts this many entries at once needs no ration.
const FULL_REQUEST_ENTRIES: usize = 1_024;

/// The limit for the next connection to a member, which carries a single request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Ration {
    entries: usize,
    /// No command is sent before this time.
    pause_end: Instant,
}

/// Returns the size of a request's commands. A member needs disk space only for those.
pub(super) fn command_bytes(request: &AppendRequest) -> usize {
    let payloads = request.entries.iter().map(|entry| &entry.payload);
    let commands = payloads.filter(|payload| matches!(payload, Payload::Normal(_)));
    commands.map(encoded_size).sum()
}

impl Ration {
    /// Returns the ration after a refusal, when the last one was `before` and allowed `bytes`.
    pub(super) fn after_refusal(before: Option<Self>, bytes: usize, now: Instant) -> Self {
        let was_single = before.is_some_and(|ration| ration.entries == 1);
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        let pause = if was_single {
            Duration::from_secs_f64(f64::from(bytes) / RETRY_BYTES_PER_S)
        } else {
            Duration::ZERO
        };
        Self {
            entries: 1,
            pause_end: now + pause.min(MAX_PAUSE),
        }
    }

    /// Returns the ration after an accepted request, or `None` if the limit ends.
    pub(super) fn doubled(self) -> Option<Self> {
        let entries = 2 * self.entries;
        (entries <= FULL_REQUEST_ENTRIES).then_some(Self { entries, ..self })
    }

    /// Shortens a request to this ration. Returns `None` if the request must wait.
    pub(super) fn cut(self, mut request: AppendRequest, now: Instant) -> Option<AppendRequest> {
        // The start of a request is a valid request. The reply names the last entry that was really
        // sent, and openraft continues from there.
        request.entries.truncate(self.entries);

        // A full disk accepts a new leader's first entry and membership changes. Reads depend on them.
        let must_wait = now < self.pause_end && command_bytes(&request) > 0;
        (!must_wait).then_some(request)
    }
}

#[cfg(test)]
mod tests {
    use conclave_base::runtime::clock;

    use super::*;

    #[test]
    fn only_a_refused_single_entry_causes_a_pause_and_accepted_requests_end_the_ration() {
        let now = clock::now();
        let single = Ration::after_refusal(None, 160_000, now);
        assert_eq!((single.entries, single.pause_end), (1, now));
        assert_eq!(Ration::after_refusal(single.doubled(), 1, now), single);

        let pause = |bytes| Ration::after_refusal(Some(single), bytes, now).pause_end - now;
        assert_eq!(pause(160_000), Duration::from_secs(10));
        assert_eq!(pause(8 << 20), MAX_PAUSE);

        let rations = std::iter::successors(Some(single), |ration| ration.doubled());
        assert_eq!(rations.last().unwrap().entries, FULL_REQUEST_ENTRIES);
    }
}
