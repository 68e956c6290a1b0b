//! The rules of majorities, for the server, the commands and the dashboard.
//!
//! Any two majorities of one set of voters share a voter, so a later decision always learns of an
//! earlier one. While the voters change, the membership is a *joint configuration* of the old and the
//! new set. A *quorum* is a majority of every set (Raft §6). Learners and read replicas never count.

use std::collections::BTreeSet;

use crate::api::cluster::QuorumStatus;

/// Returns the size of the smallest majority. Half of the voters are too few, because the other half
/// could decide otherwise.
#[must_use]
pub const fn size(voters: usize) -> usize {
    voters / 2 + 1
}

/// Returns whether a majority of one set of voters, given by Raft id, meets a condition.
pub fn meets<'a>(
    voters: impl IntoIterator<Item = &'a u64, IntoIter: ExactSizeIterator>,
    condition: impl Fn(u64) -> bool,
) -> bool {
    let voters = voters.into_iter();
    let needed = size(voters.len());
    voters.filter(|id| condition(**id)).count() >= needed
}

/// Returns whether `nodes` include a majority of every set of voters: one set, or the two of a joint
/// configuration.
#[must_use]
pub fn is_quorum(voter_sets: &[BTreeSet<u64>], nodes: &BTreeSet<u64>) -> bool {
    // A node that has not received a membership yet has no set.
    if voter_sets.is_empty() {
        return false;
    }
    voter_sets
        .iter()
        .all(|voters| meets(voters, |id| nodes.contains(&id)))
}

/// Returns the highest log index that a majority of `voters` has. A voter that is missing from
/// `last_indexes` counts as empty.
#[must_use]
pub fn highest_index(voters: usize, mut last_indexes: Vec<u64>) -> u64 {
    last_indexes.sort_unstable();
    let mut descending = last_indexes.into_iter().rev();
    descending.nth(size(voters) - 1).unwrap_or(0)
}

impl QuorumStatus {
    /// Computes how many of the healthy voters may fail.
    #[must_use]
    pub const fn new(voters: u64, healthy: u64) -> Self {
        Self {
            voters,
            healthy,
            can_lose: healthy.saturating_sub(size(voters as usize) as u64),
        }
    }

    /// Returns whether enough voters are healthy to commit a write.
    #[must_use]
    pub const fn has_majority(&self) -> bool {
        self.healthy >= size(self.voters as usize) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns every group of the nodes 0 to 4.
    fn groups() -> Vec<BTreeSet<u64>> {
        let group = |bits: u64| (0..5).filter(|id| bits >> id & 1 == 1).collect();
        (0..32).map(group).collect()
    }

    #[test]
    fn a_quorum_leaves_no_quorum_of_the_old_or_the_new_voters_outside() {
        let all = BTreeSet::from_iter(0..5);
        let groups = groups();
        for old in &groups[1..] {
            for new in &groups[1..] {
                let joint = [old.clone(), new.clone()];
                assert!(is_quorum(&joint, &all));
                for quorum in groups.iter().filter(|it| is_quorum(&joint, it)) {
                    let outside = &all - quorum;
                    assert!(!is_quorum(&joint[..1], &outside), "{joint:?} {quorum:?}");
                    assert!(!is_quorum(&joint[1..], &outside), "{joint:?} {quorum:?}");
                }
            }
        }
        assert!(!is_quorum(&[], &all));
    }

    #[test]
    fn the_highest_index_of_a_majority_ignores_the_fastest_minority() {
        assert_eq!(highest_index(1, vec![9]), 9);
        assert_eq!(highest_index(3, vec![9, 2, 5]), 5);
        assert_eq!(highest_index(4, vec![9, 2, 9, 5]), 5);
        assert_eq!(highest_index(3, vec![9]), 0);
    }

    #[test]
    fn an_even_number_of_voters_can_lose_no_more_than_one_fewer() {
        for (voters, healthy, can_lose, majority) in [
            (1, 1, 0, true),
            (2, 2, 0, true),
            (2, 1, 0, false),
            (3, 3, 1, true),
            (3, 2, 0, true),
            (4, 4, 1, true),
            (4, 2, 0, false),
            (5, 4, 1, true),
            (5, 2, 0, false),
            (7, 7, 3, true),
        ] {
            let seen = QuorumStatus::new(voters, healthy);
            assert_eq!(seen.can_lose, can_lose, "{voters} {healthy}");
            assert_eq!(seen.has_majority(), majority, "{voters} {healthy}");
        }
    }
}
