//! Notices that this process has stood still, and keeps the commit index from before.
//!
//! A request can wait in a socket while its node is frozen or its machine is suspended. Meanwhile the
//! client repeats or withdraws the id elsewhere, and the cluster evicts that outcome. The node cannot
//! tell such a request from a new one. So all that it reads just after a pause counts as received
//! before the pause (invariant 13). That refuses nothing unless later outcomes were evicted.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use conclave_state::Requests;

/// A longer time between two samples is a pause.
const MAX_GAP: Duration = Duration::from_secs(2);
/// A larger step of the commit index is a pause too. A shorter pause ends before any of its outcomes
/// is evicted. The margin is for a last heartbeat that has waited in a socket.
const MAX_STEP: u64 = Requests::MIN_KEPT_ENTRIES / 10 * 9;
/// Time in which a process that runs again reads the requests that have waited.
const READING_TIME: Duration = Duration::from_secs(3);
/// Maximum pauses kept. No request outlasts so many.
const MAX_PAUSES: usize = 32;

/// The clocks and the commit index, as this node has seen them at one moment.
#[derive(Debug, Clone, Copy)]
pub(super) struct CommitSample {
    pub(super) index: u64,
    pub(super) at: Instant,
    /// The monotonic clock stands still on a suspended machine, and the wall clock usually does not.
    pub(super) wall_ms: u64,
}

#[derive(Debug, Clone, Copy)]
struct Pause {
    index_before: u64,
    /// A request that is read before this time may have waited through the pause.
    read_by: Instant,
}

/// The pauses of this process.
#[derive(Debug)]
pub(super) struct Pauses {
    /// Its index never falls.
    last: CommitSample,
    leader_seen: Option<Instant>,
    /// Oldest first.
    recent: VecDeque<Pause>,
}

impl Pauses {
    pub(super) const fn new(start: CommitSample) -> Self {
        Self {
            last: start,
            leader_seen: None,
            recent: VecDeque::new(),
        }
    }

    /// Records a sample, and returns the highest index so far.
    pub(super) fn sample(&mut self, now: CommitSample) -> u64 {
        if self.has_paused(now) {
            // The requests of the previous pause may still be unread.
            let index_before = self.index_before(self.last.at).unwrap_or(self.last.index);
            if self.recent.len() == MAX_PAUSES {
                self.recent.pop_front();
            }
            self.recent.push_back(Pause {
                index_before,
                read_by: now.at + READING_TIME,
            });
        }
        let index = now.index.max(self.last.index);
        self.last = CommitSample { index, ..now };
        index
    }

    /// Records that the node had a working leader at the last sample.
    pub(super) const fn note_leader(&mut self) {
        self.leader_seen = Some(self.last.at);
    }

    /// Returns the commit index from before the first pause that a request may have waited through.
    pub(super) fn index_before(&self, read_at: Instant) -> Option<u64> {
        let pause = self.recent.iter().find(|it| read_at < it.read_by)?;
        Some(pause.index_before)
    }

    fn has_paused(&self, now: CommitSample) -> bool {
        let gap = now.at.saturating_duration_since(self.last.at);
        let wall_gap = Duration::from_millis(now.wall_ms.saturating_sub(self.last.wall_ms));
        if gap.max(wall_gap) > MAX_GAP {
            return true;
        }

        // A node that has just started, or was cut off, misses commits while it reads its requests.
        let had_leader = self
            .leader_seen
            .is_some_and(|at| now.at.saturating_duration_since(at) <= READING_TIME);

        // All clocks of a virtual machine can stand still. Then only the missed commits show the pause.
        had_leader && now.index.saturating_sub(self.last.index) > MAX_STEP
    }
}

#[cfg(test)]
mod tests {
    use conclave_base::runtime::clock;

    use super::*;

    const TICK_MS: u64 = 50;

    /// Returns the pauses of a node that has a leader and knows the index 10.
    fn led() -> Pauses {
        let mut pauses = Pauses::new(CommitSample {
            index: 10,
            at: clock::now(),
            wall_ms: 0,
        });
        pauses.note_leader();
        pauses
    }

    /// Advances both clocks and the index, and returns how a request that is read then is dated.
    fn step(pauses: &mut Pauses, ms: u64, wall_ms: u64, commits: u64) -> Option<u64> {
        let now = CommitSample {
            index: pauses.last.index + commits,
            at: pauses.last.at + Duration::from_millis(ms),
            wall_ms: pauses.last.wall_ms + wall_ms,
        };
        pauses.sample(now);
        pauses.index_before(now.at)
    }

    fn run_for(pauses: &mut Pauses, ms: u64) -> Option<u64> {
        let ticks = (0..ms / TICK_MS).map(|_| step(pauses, TICK_MS, TICK_MS, 0));
        ticks.fold(None, |_, last| last)
    }

    #[test]
    fn a_request_that_is_read_just_after_any_pause_gets_the_index_from_before() {
        for (case, ms, wall_ms, commits) in [
            ("frozen", 30_000, 30_000, 0),
            ("suspended", TICK_MS, 30_000, 0),
            ("all clocks stand still", TICK_MS, TICK_MS, 100_000),
        ] {
            let mut pauses = led();
            assert_eq!(step(&mut pauses, ms, wall_ms, commits), Some(10), "{case}");
            let read_at = pauses.last.at;
            step(&mut pauses, TICK_MS, TICK_MS, 200_000);
            assert_eq!(run_for(&mut pauses, 2_000), Some(10), "{case}");
            assert_eq!(run_for(&mut pauses, 1_000), None, "{case}");
            assert_eq!(pauses.index_before(read_at), Some(10), "a slow request");
        }
    }

    #[test]
    fn a_second_pause_keeps_the_index_of_requests_that_are_still_unread() {
        let mut pauses = led();
        step(&mut pauses, 30_000, 30_000, 200_000);
        assert_eq!(step(&mut pauses, 30_000, 30_000, 0), Some(10));
        run_for(&mut pauses, 3_000);
        assert_eq!(step(&mut pauses, 30_000, 30_000, 0), Some(200_010));
    }

    #[test]
    fn neither_load_nor_a_partition_nor_a_start_is_a_pause() {
        let mut pauses = led();
        for _ in 0..100 {
            assert_eq!(step(&mut pauses, TICK_MS, TICK_MS, 20_000), None);
            pauses.note_leader();
        }
        run_for(&mut pauses, 4_000);
        assert_eq!(step(&mut pauses, TICK_MS, TICK_MS, 200_000), None);
        let mut started = Pauses::new(pauses.last);
        assert_eq!(step(&mut started, TICK_MS, TICK_MS, 200_000), None);
    }
}
