//! Compares this node's state with the other members'. A difference is only reported. Read replicas
//! do not compare with each other.
//!
//! A member's status has its applied index and its state hash, and this node looks up its own hash
//! at that index. Every version answers a status request. The hash is part of the snapshot format,
//! so all versions that can share a cluster compute the same one.

use std::collections::BTreeMap;
use std::time::Duration;

use conclave_shared::api::cluster::StateComparison;
use conclave_shared::majority;

use crate::node::consensus::Facts;
use crate::node::{Node, ServiceError};
use crate::raft::NodeId;
use crate::runtime;

pub(super) const COMPARISON_INTERVAL: Duration = Duration::from_secs(3);
/// Longest wait for this node to reach the index of a member that is ahead.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

/// The latest comparison with one member.
#[derive(Debug, Clone, Copy)]
struct HashSample {
    index: u64,
    /// The log index since which the hashes were always equal, or always different.
    since: u64,
    /// The member's hash minus this node's. A hash is a sum over records, so writes to records
    /// that both nodes agree on do not change the offset.
    offset: u64,
    /// The member reports this node as diverged.
    reports_this_node: bool,
}

impl HashSample {
    const fn is_equal(&self) -> bool {
        self.offset == 0
    }

    const fn overlaps(&self, other: &Self) -> bool {
        self.since <= other.index && other.since <= self.index
    }
}

/// The results of this node's comparisons. A result stays while its member is unreachable.
#[derive(Debug, Default)]
pub(super) struct ReplicaComparisons {
    samples: BTreeMap<NodeId, HashSample>,
    first_difference: Option<StateComparison>,
}

impl ReplicaComparisons {
    /// Records a sample. Returns true if it begins or ends a difference.
    fn record(&mut self, id: NodeId, mut sample: HashSample) -> bool {
        let last = self.samples.get(&id);
        let has_changed = last.is_none_or(HashSample::is_equal) != sample.is_equal();
        if let Some(last) = last.filter(|_| !has_changed) {
            sample.since = sample.since.min(last.since);
        }
        self.samples.insert(id, sample);
        has_changed
    }

    /// Returns the members that differ from a majority of `voters`; `own` is this node.
    fn diverged(&self, own: NodeId, voters: &[NodeId]) -> Vec<NodeId> {
        let of_voters = || voters.iter().filter_map(|id| self.samples.get(id));
        let majority = majority::size(voters.len());
        let mut diverged = Vec::new();
        for (id, sample) in self.samples.iter().filter(|(_, it)| !it.is_equal()) {
            // An agreement from before the difference does not show which side has changed.
            let with_own = of_voters().filter(|it| it.is_equal() && it.overlaps(sample));
            let with_member = of_voters().filter(|it| it.offset == sample.offset);
            if with_own.count() + usize::from(voters.contains(&own)) >= majority {
                diverged.push(*id);
            } else if with_member.count() >= majority || sample.reports_this_node {
                return vec![own];
            }
        }
        diverged
    }
}

fn comparison(facts: &Facts, id: NodeId, sample: &HashSample) -> Option<StateComparison> {
    Some(StateComparison {
        node: facts.members.get(&id)?.name.clone(),
        id,
        index: sample.index,
        equal: sample.is_equal(),
    })
}

impl Node {
    /// Returns the first difference from another member's state that this node has found since it
    /// started, even if the difference has ended.
    #[must_use]
    pub fn first_state_difference(&self) -> Option<StateComparison> {
        self.0.health.replicas.lock().first_difference.clone()
    }

    /// Returns the latest comparison with each member, and the members that have diverged.
    pub(super) fn state_comparisons(&self, facts: &Facts) -> (Vec<StateComparison>, Vec<NodeId>) {
        if self.is_removed() {
            return (Vec::new(), Vec::new());
        }
        let replicas = self.0.health.replicas.lock();
        let samples = replicas.samples.iter();
        let comparisons = samples.filter_map(|(id, sample)| comparison(facts, *id, sample));
        let mut diverged = replicas.diverged(self.0.consensus.id(), &facts.voters);
        diverged.retain(|id| facts.members.contains_key(id));
        (comparisons.collect(), diverged)
    }

    pub(in crate::node) async fn keep_comparing(self) {
        loop {
            runtime::sleep(COMPARISON_INTERVAL).await;
            self.compare_replicas().await;
        }
    }

    /// Compares with the read replicas in a task of its own, so that they delay no other comparison.
    pub(in crate::node) async fn keep_comparing_read_replicas(self) {
        loop {
            runtime::sleep(COMPARISON_INTERVAL).await;
            let facts = self.facts();
            if !self.is_read_replica() && !self.is_removed() {
                let ids = self.read_replicas().into_iter();
                futures::future::join_all(ids.map(|id| self.compare_with(&facts, id))).await;
            }
        }
    }

    /// Compares this node's state with that of every reachable member except read replicas. The status
    /// shows the results.
    pub async fn compare_replicas(&self) {
        let (facts, replicas) = (self.facts(), &self.0.health.replicas);
        replicas
            .lock()
            .samples
            .retain(|id, _| facts.members.contains_key(id));
        if !self.is_removed() {
            let others = self.awaited_members(&facts).into_iter();
            futures::future::join_all(others.map(|id| self.compare_with(&facts, id))).await;
        }
    }

    /// Fails if this node's state differs from another member's, unless that member has diverged or is
    /// a read replica.
    pub(in crate::node) async fn check_replicas(&self) -> Result<(), ServiceError> {
        // A node that has just started has no comparison yet.
        self.compare_replicas().await;
        let (comparisons, diverged) = self.state_comparisons(&self.facts());
        let mut differences = comparisons.into_iter().filter(|it| !it.equal);
        match differences
            .find(|it| !diverged.contains(&it.id) && !self.0.consensus.is_read_replica(it.id))
        {
            None => Ok(()),
            Some(other) => Err(ServiceError::Diverged(other.node)),
        }
    }

    async fn compare_with(&self, facts: &Facts, id: NodeId) {
        let Some(sample) = self.sample_hash(facts, id).await else {
            return;
        };
        let mut replicas = self.0.health.replicas.lock();
        if replicas.record(id, sample)
            && let Some(found) = comparison(facts, id, &sample)
        {
            let (name, index) = (&found.node, found.index);
            if found.equal {
                tracing::info!(
                    "the state of `{name}` equals this node's again at log index {index}"
                );
            } else {
                tracing::error!(
                    "the state of `{name}` differs from this node's at log index {index}: run \
                     `conclave status` to see which node to replace"
                );
                replicas.first_difference.get_or_insert(found);
            }
        }
    }

    /// Returns `None` if the member is unreachable, or too far ahead or behind.
    async fn sample_hash(&self, facts: &Facts, id: NodeId) -> Option<HashSample> {
        let answer = self.ask_peer(id).await;
        self.note_member_contact(facts, id, &answer).await;
        let status = answer.ok()?;
        let hash = u64::from_str_radix(&status.state_hash.hash, 16).ok()?;
        let (index, published) = (status.applied_index, self.0.consensus.published());
        runtime::timeout(CATCH_UP_TIMEOUT, published.reached(index))
            .await
            .ok()?;
        Some(HashSample {
            index,
            since: index,
            offset: hash.wrapping_sub(published.hash_at(index)?),
            reports_this_node: status.diverged.contains(&self.0.consensus.id()),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VOTERS: [NodeId; 3] = [1, 2, 3];

    /// The comparisons of node 1 after samples of the form (member, index, offset).
    fn after(samples: &[(NodeId, u64, u64)]) -> ReplicaComparisons {
        let mut replicas = ReplicaComparisons::default();
        for &(id, index, offset) in samples {
            let sample = HashSample {
                index,
                since: index,
                offset,
                reports_this_node: false,
            };
            replicas.record(id, sample);
        }
        replicas
    }

    #[test]
    fn a_node_is_named_only_if_a_majority_of_the_voters_agrees() {
        let check = |case: &str, samples: &[_], expected: &[NodeId]| {
            assert_eq!(after(samples).diverged(1, &VOTERS), expected, "{case}");
        };
        check("idle", &[(2, 9, 0), (3, 9, 7)], &[3]);
        check("under load", &[(2, 8, 0), (3, 9, 7), (2, 20, 0)], &[3]);
        check("this node", &[(2, 8, 7), (3, 9, 7)], &[1]);
        check("three states", &[(2, 9, 6), (3, 9, 7)], &[]);
        check("an earlier agreement", &[(2, 8, 0), (3, 9, 7)], &[]);
        check(
            "a later agreement",
            &[(2, 9, 7), (3, 9, 7), (2, 20, 0)],
            &[],
        );
        check("a learner agrees", &[(4, 9, 0), (3, 9, 7)], &[]);
        check("a learner differs", &[(2, 9, 0), (4, 9, 7)], &[4]);
        check("equal again", &[(2, 9, 0), (3, 9, 7), (3, 20, 0)], &[]);
    }

    #[test]
    fn a_node_whose_wrong_records_keep_changing_relies_on_the_others() {
        let mut replicas = after(&[(2, 8, 6), (3, 9, 7)]);
        replicas.samples.get_mut(&2).unwrap().reports_this_node = true;
        assert_eq!(replicas.diverged(1, &VOTERS), [1]);
    }
}
