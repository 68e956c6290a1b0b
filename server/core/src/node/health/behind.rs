//! Decides what this node's state is good for: whether it has the cluster's data at all, whether it
//! is behind, and whether a full disk keeps it behind. Probes, streams and waiting reads all use
//! these answers.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use conclave_base::runtime::clock;

use crate::node::{Consensus, Node, ServiceError};

/// A state of at most this age, in leases, is current. Under load, a follower is always a few round
/// trips and one sync behind.
const CURRENT_LEASES: u32 = 2;
/// An older state is behind. That outlasts an election, and a short burst of writes.
const BEHIND_LEASES: u32 = 6;

/// Why a new member serves no data.
const NO_DATA: &str = "it has not received the cluster's data yet";

/// What this node has concluded from the age of its state.
#[derive(Debug, Default)]
pub(super) struct StateAge {
    has_data: AtomicBool,
    /// The state has been current at least once since the start.
    was_current: AtomicBool,
    is_behind: AtomicBool,
}

/// Returns whether the applied state is from this member's time. A founder is in the first membership.
/// Any other id is the index of the entry that has allocated it, so a removal changes nothing.
fn includes_own_id(consensus: &Consensus) -> bool {
    let (id, published) = (consensus.id(), consensus.published());
    published.voters().contains(&id) || published.position().applied_index >= id
}

impl StateAge {
    /// Call after the log is replayed.
    pub(super) fn at_start(consensus: &Consensus) -> Self {
        Self {
            has_data: includes_own_id(consensus).into(),
            ..Self::default()
        }
    }

    /// `age` is `None` until the state has reached an index that a leader has vouched for. Between
    /// the two limits the verdict stays, so that it does not flap.
    fn sample(
        &self,
        age: Option<Duration>,
        uptime: Duration,
        lease: Duration,
        allowance: Duration,
    ) {
        if age.is_some_and(|age| age <= CURRENT_LEASES * lease + allowance) {
            self.was_current.store(true, Ordering::Relaxed);
            self.is_behind.store(false, Ordering::Relaxed);
        } else if age.unwrap_or(uptime) > BEHIND_LEASES * lease + allowance {
            self.is_behind.store(true, Ordering::Relaxed);
        }
    }
}

/// What a node that is behind knows of its disk and of the cluster's progress.
#[derive(Debug, Clone, Copy)]
struct LagCauses {
    is_disk_full: bool,
    /// The commit index of a working leader other than this node.
    leaders_commit: Option<u64>,
    applied_index: u64,
}

impl LagCauses {
    /// Returns whether the node misses changes until somebody frees space, while other nodes have them.
    const fn is_blocked_by_disk(self) -> bool {
        // A node with space, as on a slow link, still gets every change, only late.
        if !self.is_disk_full {
            return false;
        }

        // A node that is cut off cannot tell whether any other node is better off.
        let Some(leaders_commit) = self.leaders_commit else {
            return false;
        };

        // If nothing more is committed, as when all disks are full, no node has more to show.
        leaders_commit > self.applied_index
    }
}

impl Node {
    /// Returns true once this node has had the cluster's data. Before that, its state lacks keys that
    /// were written long before the node first ran.
    #[must_use]
    pub fn has_data(&self) -> bool {
        let latch = &self.0.health.state_age.has_data;
        if latch.load(Ordering::Relaxed) {
            return true;
        }
        let has_data = includes_own_id(&self.0.consensus) && self.has_reached_a_leader();
        latch.fetch_or(has_data, Ordering::Relaxed) || has_data
    }

    /// Returns whether the state has all that a leader had at some time since this node's start. A
    /// founder that first runs long after the others finds its id at the very start of the log.
    fn has_reached_a_leader(&self) -> bool {
        let state = self.position_with_age();
        let commit = self.contact().leaders_commit();
        state.age.is_some()
            || commit.is_some_and(|index| index <= state.position.applied_index)
            || self.0.consensus.is_sole_voter()
    }

    /// Refuses to show the state of a node that has never had the data.
    ///
    /// # Errors
    ///
    /// `Starting`.
    pub fn check_has_data(&self) -> Result<(), ServiceError> {
        match self.has_data() {
            true => Ok(()),
            false => Err(ServiceError::Starting(NO_DATA.into())),
        }
    }

    /// Returns true if this node's state is current. That ends some seconds before it is behind.
    #[must_use]
    pub fn is_state_current(&self) -> bool {
        self.is_fresh_within(self.max_current_age())
    }

    /// Returns true if this node's state has become too old, and has not been current since.
    #[must_use]
    pub fn is_state_behind(&self) -> bool {
        self.sample_age().is_behind.load(Ordering::Relaxed)
    }

    /// As [`Self::is_state_behind`], but takes a new sample only if the last one said so.
    pub(in crate::node) fn is_still_behind(&self) -> bool {
        self.0.health.state_age.is_behind.load(Ordering::Relaxed) && self.is_state_behind()
    }

    /// Returns the highest age at which a state is current.
    pub(in crate::node) fn max_current_age(&self) -> Duration {
        let consensus = &self.0.consensus;
        CURRENT_LEASES * consensus.longest_lease() + consensus.syncs().allowance()
    }

    /// Returns true while this node is behind, its disk is full, and a working leader has committed
    /// more than it has applied.
    pub(in crate::node) fn is_blocked_by_disk(&self) -> bool {
        // A full disk still takes some entries, and space may be freed before the lag matters.
        if !self.is_still_behind() {
            return false;
        }
        self.lag_causes().is_blocked_by_disk()
    }

    fn lag_causes(&self) -> LagCauses {
        let consensus = &self.0.consensus;
        // The last heartbeat that a leader has received is from an earlier term.
        let follows = self
            .working_leader_id()
            .is_some_and(|id| id != consensus.id());
        LagCauses {
            is_disk_full: consensus.disk().blocks_replication(),
            leaders_commit: self.contact().leaders_commit().filter(|_| follows),
            applied_index: consensus.published().position().applied_index,
        }
    }

    /// Returns true once this node's state has been current since it started.
    #[must_use]
    pub fn has_caught_up(&self) -> bool {
        self.sample_age().was_current.load(Ordering::Relaxed)
    }

    fn sample_age(&self) -> &StateAge {
        let (consensus, state_age) = (&self.0.consensus, &self.0.health.state_age);
        state_age.sample(
            self.position_with_age().age,
            clock::since(self.0.started),
            consensus.longest_lease(),
            consensus.syncs().allowance(),
        );
        state_age
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE: Duration = Duration::from_millis(800);

    /// Returns whether the state is behind after each of these ages, in milliseconds.
    fn verdicts(ages: &[u64], lease: Duration, allowance: Duration) -> Vec<bool> {
        let state = StateAge::default();
        let verdict = |age: &u64| {
            let age = Duration::from_millis(*age);
            state.sample(Some(age), Duration::from_secs(99), lease, allowance);
            state.is_behind.load(Ordering::Relaxed)
        };
        ages.iter().map(verdict).collect()
    }

    #[test]
    fn a_node_that_is_behind_stays_so_until_it_is_current() {
        let ages = [50, 4_800, 4_900, 4_700, 1_700, 1_600, 4_700];
        let expected = [false, false, true, true, true, false, false];
        assert_eq!(verdicts(&ages, LEASE, Duration::ZERO), expected);
    }

    #[test]
    fn slow_syncs_and_a_longer_round_trip_raise_the_limit() {
        let (ages, expected) = ([9_600, 9_700], [false, true]);
        assert_eq!(verdicts(&ages, LEASE, 6 * LEASE), expected);
        assert_eq!(verdicts(&ages, 2 * LEASE, Duration::ZERO), expected);
    }

    #[test]
    fn only_a_full_disk_under_a_leader_with_more_commits_blocks_a_node() {
        for (case, is_disk_full, leaders_commit, is_blocked) in [
            ("the cluster goes on", true, Some(8), true),
            ("a slow link", false, Some(8), false),
            ("cut off, or the leader itself", true, None, false),
            ("an idle cluster, or all disks full", true, Some(7), false),
            ("a new leader with an older index", true, Some(6), false),
        ] {
            let causes = LagCauses {
                is_disk_full,
                leaders_commit,
                applied_index: 7,
            };
            assert_eq!(causes.is_blocked_by_disk(), is_blocked, "{case}");
        }
    }

    #[test]
    fn a_state_of_unknown_age_is_never_current_and_soon_behind() {
        let state = StateAge::default();
        for (uptime, is_behind) in [(1, false), (5, true)] {
            state.sample(None, Duration::from_secs(uptime), LEASE, Duration::ZERO);
            assert!(!state.was_current.load(Ordering::Relaxed));
            assert_eq!(state.is_behind.load(Ordering::Relaxed), is_behind);
        }
    }
}
