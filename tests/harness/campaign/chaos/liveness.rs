//! The check that writes do not pause for long while one healthy majority can talk.
//!
//! A node is healthy while it runs, is a voter, and has a disk without a fault. Two nodes can talk
//! while neither direction of their link has a fault. The majority must be the same nodes
//! throughout; the other nodes may have any fault.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The longest pause of writes beside a healthy majority.
pub(super) const MAX_PAUSE: Duration = Duration::from_secs(15);
/// No new fault begins in a longer pause. Otherwise no majority would stay healthy for `MAX_PAUSE`,
/// and the next fault would free a cluster that is stuck.
const MAX_PAUSE_WITH_NEW_FAULTS: Duration = Duration::from_secs(10);

/// Returns all groups of `size` healthy nodes in which each node reaches each other one.
pub(super) fn majorities(
    healthy: &[usize],
    size: usize,
    reaches: impl Fn(usize, usize) -> bool,
) -> Vec<Vec<usize>> {
    let mut groups = vec![Vec::new()];
    for &node in healthy {
        for mut group in groups.clone() {
            if group
                .iter()
                .all(|&other| reaches(node, other) && reaches(other, node))
            {
                group.push(node);
                groups.push(group);
            }
        }
    }
    groups.retain(|group| group.len() == size);
    groups
}

/// The pauses of writes in one leg, measured by frequent samples.
#[derive(Debug, Default)]
pub(super) struct WritePauses {
    /// The number of acknowledged writes at the last sample.
    pub(super) acknowledged: u64,
    last_write: Option<Instant>,
    /// Since when each majority has been healthy without a write.
    waiting: BTreeMap<Vec<usize>, Instant>,
    /// The longest pause beside a healthy majority, its end, and that majority.
    pub(super) longest: Duration,
    ended: Option<Instant>,
    majority: Vec<usize>,
}

impl WritePauses {
    pub(super) fn sample(&mut self, now: Instant, acknowledged: u64, majorities: Vec<Vec<usize>>) {
        if acknowledged > self.acknowledged {
            (self.acknowledged, self.last_write) = (acknowledged, Some(now));
            self.waiting.clear();
        }
        self.waiting.retain(|nodes, _| majorities.contains(nodes));
        for nodes in majorities {
            let pause = now - *self.waiting.entry(nodes.clone()).or_insert(now);
            if pause > self.longest {
                (self.longest, self.ended, self.majority) = (pause, Some(now), nodes);
            }
        }
    }

    /// Returns true while new faults must wait. That ends with a write or with a violation.
    pub(super) fn holds_back_faults(&self, now: Instant) -> bool {
        self.longest <= MAX_PAUSE
            && self
                .last_write
                .is_some_and(|at| now - at > MAX_PAUSE_WITH_NEW_FAULTS)
    }

    /// Returns true if a time span overlaps the longest pause, or ends at most a second before it.
    pub(super) fn is_near_longest(&self, began: Instant, ended: Instant) -> bool {
        self.ended
            .is_some_and(|end| began < end && ended + self.longest + Duration::from_secs(1) > end)
    }

    pub(super) fn violation(&self) -> Option<String> {
        (self.longest > MAX_PAUSE).then(|| {
            format!("no write was acknowledged for {:.1?}, while the nodes {:?} were healthy and could talk", self.longest, self.majority)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Samples once a second. Returns whether the check fails, and whether faults are held back.
    fn after(
        seconds: u64,
        writes: fn(u64) -> u64,
        healthy: fn(u64) -> &'static [usize],
    ) -> (bool, bool) {
        let (mut pauses, mut now) = (WritePauses::default(), Instant::now());
        for second in 0..=seconds {
            now += Duration::from_secs(1);
            pauses.sample(
                now,
                1 + writes(second),
                majorities(healthy(second), 2, |_, _| true),
            );
        }
        (pauses.violation().is_some(), pauses.holds_back_faults(now))
    }

    #[test]
    fn a_long_pause_beside_a_healthy_majority_is_a_violation() {
        assert_eq!(after(15, |_| 0, |_| &[0, 1]), (false, true));
        assert_eq!(after(16, |_| 0, |_| &[0, 1]), (true, false));
        assert_eq!(after(60, |at| at / 15, |_| &[0, 1]), (false, false));
        // Neither a later write nor a fault of another node is an excuse.
        assert!(after(20, |at| at / 18, |_| &[0, 1]).0);
        assert!(after(16, |_| 0, |at| if at == 8 { &[0, 1] } else { &[0, 1, 2] }).0);
    }

    #[test]
    fn a_pause_counts_only_while_the_same_majority_is_healthy() {
        assert!(!after(25, |_| 0, |at| if at == 12 { &[0] } else { &[0, 1] }).0);
        assert!(!after(25, |_| 0, |at| if at < 12 { &[0, 1] } else { &[1, 2] }).0);
    }

    #[test]
    fn a_majority_needs_both_directions_of_all_its_links() {
        let found = majorities(&[0, 1, 2, 4], 3, |from, to| (from, to) != (0, 1));
        assert_eq!(found, [[0, 2, 4], [1, 2, 4]]);
    }
}
