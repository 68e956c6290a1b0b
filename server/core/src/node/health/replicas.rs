//! Compares this node's state with the other members'. A node that differs from a majority has
//! diverged (`divergence.rs`); any other difference is only reported. Read replicas do not compare with
//! each other.
//!
//! A member's status has its applied index and its state hash, and this node looks up its own hash
//! at that index. Every version answers a status request. The hash is part of the snapshot format,
//! so all versions that can share a cluster compute the same one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use conclave_base::runtime;
use conclave_shared::NodeStatus;
use conclave_shared::api::cluster::StateComparison;

use crate::node::consensus::Facts;
use crate::node::{LEADER_RETRY_DELAY, Node, ServiceError};
use crate::raft::NodeId;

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
    /// that both nodes agree on do not change the offset. `None` if only the member could compare,
    /// because this node is too far behind.
    offset: Option<u64>,
    /// The member reports this node as diverged.
    reports_this_node: bool,
    /// The member reports itself as diverged.
    reports_itself: bool,
}

impl HashSample {
    const fn is_equal(&self) -> bool {
        matches!(self.offset, Some(0))
    }

    const fn overlaps(&self, other: &Self) -> bool {
        self.since <= other.index && other.since <= self.index
    }
}

/// This node's id, and who decides about it.
struct Electorate<'a> {
    own: NodeId,
    voters: &'a [NodeId],
    /// Whether these nodes are a majority of every set of voters.
    is_quorum: &'a dyn Fn(&BTreeSet<NodeId>) -> bool,
}

/// What the comparisons show about this node's state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum OwnVerdict {
    Right,
    Diverged,
    /// No majority is known to agree, as with two voters, or with three different states.
    Undecided,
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

    /// Returns the voters whose latest comparison meets a condition.
    fn voters_with(
        &self,
        electorate: &Electorate<'_>,
        condition: impl Fn(&HashSample) -> bool,
    ) -> BTreeSet<NodeId> {
        let meets = |id: &NodeId| self.samples.get(id).is_some_and(&condition);
        electorate.voters.iter().copied().filter(meets).collect()
    }

    /// Returns whether a quorum has this node's state, by the comparisons that meet a condition.
    fn has_quorum(
        &self,
        electorate: &Electorate<'_>,
        counts: impl Fn(&HashSample) -> bool,
    ) -> bool {
        let mut agreeing = self.voters_with(electorate, |it| it.is_equal() && counts(it));
        agreeing.insert(electorate.own);
        (electorate.is_quorum)(&agreeing)
    }

    /// Returns the other members that differ from a majority which has this node's state.
    fn diverged_members(&self, electorate: &Electorate<'_>) -> Vec<NodeId> {
        let differing = self.samples.iter().filter(|(_, it)| !it.is_equal());
        // An agreement from before the difference does not show which side has changed.
        differing
            .filter(|(_, sample)| self.has_quorum(electorate, |it| it.overlaps(sample)))
            .map(|(id, _)| *id)
            .collect()
    }

    /// `diverged_at` is the log index of an earlier verdict that still holds.
    fn own_verdict(&self, electorate: &Electorate<'_>, diverged_at: Option<u64>) -> OwnVerdict {
        // A restart loses the comparisons, and a voter that is behind may agree with an earlier state.
        let is_disproved = |index| self.has_quorum(electorate, |it| it.index >= index);
        let mut verdict = if diverged_at.is_none_or(is_disproved) {
            OwnVerdict::Right
        } else {
            OwnVerdict::Undecided
        };

        // Only voters decide: a learner or a read replica may have an outdated membership.
        for id in self.voters_with(electorate, |it| !it.is_equal()) {
            let sample = &self.samples[&id];

            // The result of an unreachable member stays, also after this node has been repaired.
            if self.has_quorum(electorate, |it| it.index >= sample.index) {
                continue;
            }

            // The offsets vary while wrong records keep changing. Then only the others see their
            // majority.
            let has_same_state =
                |it: &HashSample| it.offset.is_some() && it.offset == sample.offset;
            let with_member = self.voters_with(electorate, has_same_state);
            if sample.reports_this_node || (electorate.is_quorum)(&with_member) {
                return OwnVerdict::Diverged;
            }
            verdict = OwnVerdict::Undecided;
        }
        verdict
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
        let mut diverged = match self.has_diverged() {
            true => vec![self.0.consensus.id()],
            false => self.with_electorate(facts, |it| replicas.diverged_members(it)),
        };
        diverged.retain(|id| facts.members.contains_key(id));
        (comparisons.collect(), diverged)
    }

    fn with_electorate<T>(&self, facts: &Facts, decide: impl FnOnce(&Electorate<'_>) -> T) -> T {
        decide(&Electorate {
            own: self.0.consensus.id(),
            voters: &facts.voters,
            is_quorum: &|ids| self.0.consensus.is_quorum(ids),
        })
    }

    /// Returns whether a member is known to have diverged, so that it must not become the leader.
    pub(in crate::node) fn is_diverged_member(&self, id: NodeId) -> bool {
        if self.state_comparisons(&self.facts()).1.contains(&id) {
            return true;
        }
        let replicas = self.0.health.replicas.lock();
        replicas
            .samples
            .get(&id)
            .is_some_and(|it| match it.is_equal() {
                true => self.has_diverged(),
                false => it.reports_itself,
            })
    }

    /// Returns whether the latest comparison with a member has found a difference.
    pub(in crate::node) fn state_differs_from(&self, id: NodeId) -> bool {
        let replicas = self.0.health.replicas.lock();
        replicas.samples.get(&id).is_some_and(|it| !it.is_equal())
    }

    /// Stops or resumes this node's service, as the comparisons demand.
    fn judge_own_state(&self, replicas: &ReplicaComparisons) {
        // A removed node has no voters to compare with, and its `stale` reads stay as wrong as they were.
        if self.is_removed() {
            return;
        }
        let applied = self.0.consensus.published().position().applied_index;
        let diverged_at = self.diverged_at();
        match self.with_electorate(&self.facts(), |it| replicas.own_verdict(it, diverged_at)) {
            OwnVerdict::Right => self.end_divergence(),
            OwnVerdict::Diverged => self.begin_divergence(applied),
            // The loss of a voter makes no wrong state right, and no right one wrong.
            OwnVerdict::Undecided => {}
        }
    }

    pub(in crate::node) async fn keep_comparing(self) {
        let first = async {
            if self.has_data() {
                let (Ok(()) | Err(runtime::Elapsed)) =
                    runtime::timeout(COMPARISON_INTERVAL, self.compare_after_restart()).await;
            }
        };
        futures::future::join(first, runtime::sleep(COMPARISON_INTERVAL)).await;
        loop {
            self.compare_replicas().await;
            runtime::sleep(COMPARISON_INTERVAL).await;
        }
    }

    /// Compares as soon as the other voters are likely to answer, because a restart can change the state.
    /// A voter that does not answer may be starting too, so that is no outage.
    async fn compare_after_restart(&self) {
        while !self.has_leader() {
            runtime::sleep(LEADER_RETRY_DELAY).await;
        }
        let facts = self.facts();
        let others = facts
            .voters
            .iter()
            .filter(|id| **id != self.0.consensus.id());
        let facts = &facts;
        let compare = |id: NodeId| async move {
            if let Ok(status) = self.ask_peer(id).await {
                self.compare_with_status(facts, id, &status).await;
            }
        };
        futures::future::join_all(others.copied().map(compare)).await;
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
    pub(crate) async fn compare_replicas(&self) {
        let (facts, replicas) = (self.facts(), &self.0.health.replicas);
        replicas
            .lock()
            .samples
            .retain(|id, _| facts.members.contains_key(id));
        if !self.is_removed() {
            let others = self.awaited_members(&facts).into_iter();
            futures::future::join_all(others.map(|id| self.compare_with(&facts, id))).await;
        }
        // A change of the voters can decide too.
        self.judge_own_state(&replicas.lock());
    }

    /// Fails if this node's state differs from another member's, unless that member has diverged or is
    /// a read replica.
    pub(in crate::node) async fn check_replicas(&self) -> Result<(), ServiceError> {
        // A node that has just started has no comparison yet.
        self.compare_replicas().await;
        self.check_not_diverged()?;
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
        let answer = self.ask_peer(id).await;
        self.note_member_contact(facts, id, &answer).await;
        if let Ok(status) = answer {
            self.compare_with_status(facts, id, &status).await;
        }
    }

    async fn compare_with_status(&self, facts: &Facts, id: NodeId, status: &NodeStatus) {
        let Some(sample) = self.sample_hash(status).await else {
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
        self.judge_own_state(&replicas);
    }

    /// Returns `None` if the member is too far ahead or behind, unless it has found this node diverged.
    async fn sample_hash(&self, status: &NodeStatus) -> Option<HashSample> {
        let hash = u64::from_str_radix(&status.state_hash.hash, 16).ok()?;
        let (own, published) = (self.0.consensus.id(), self.0.consensus.published());
        let mut sample = HashSample {
            index: status.applied_index,
            since: status.applied_index,
            offset: None,
            reports_this_node: status.diverged.contains(&own),
            reports_itself: status.diverged.contains(&status.id),
        };
        let reached = runtime::timeout(CATCH_UP_TIMEOUT, published.reached(sample.index)).await;
        if reached.is_ok() {
            sample.offset = Some(hash.wrapping_sub(published.hash_at(sample.index)?));
            return Some(sample);
        }

        // A node that applies nothing, as with a full disk, would never learn of its divergence. The
        // report must be about its present state, because a restart or a snapshot may have repaired it.
        let reported = status.state_comparisons.iter().find(|it| it.id == own)?;
        let is_present = reported.index == published.position().applied_index;
        (sample.index, sample.since) = (reported.index, reported.index);
        (sample.reports_this_node && is_present).then_some(sample)
    }
}

#[cfg(test)]
mod tests {
    use conclave_shared::majority;

    use super::OwnVerdict::{Diverged, Right, Undecided};
    use super::*;

    const THREE: &[&[NodeId]] = &[&[1, 2, 3]];

    /// The comparisons of node 1 after samples of the form (member, index, offset).
    fn after(samples: &[(NodeId, u64, u64)]) -> ReplicaComparisons {
        let mut replicas = ReplicaComparisons::default();
        for &(id, index, offset) in samples {
            let sample = HashSample {
                index,
                since: index,
                offset: Some(offset),
                reports_this_node: false,
                reports_itself: false,
            };
            replicas.record(id, sample);
        }
        replicas
    }

    /// Returns what node 1 concludes about itself and about the others, with these sets of voters.
    fn judge(replicas: &ReplicaComparisons, sets: &[&[NodeId]]) -> (OwnVerdict, Vec<NodeId>) {
        let voters = sets.concat();
        let sets: Vec<BTreeSet<_>> = sets.iter().map(|it| it.iter().copied().collect()).collect();
        let electorate = Electorate {
            own: 1,
            voters: &voters,
            is_quorum: &|ids| majority::is_quorum(&sets, ids),
        };
        let others = replicas.diverged_members(&electorate);
        (replicas.own_verdict(&electorate, None), others)
    }

    #[test]
    fn a_member_is_named_only_if_a_majority_of_the_voters_agrees() {
        let check = |case: &str, samples: &[_], expected: &[NodeId]| {
            assert_eq!(judge(&after(samples), THREE).1, expected, "{case}");
        };
        check("idle", &[(2, 9, 0), (3, 9, 7)], &[3]);
        check("under load", &[(2, 8, 0), (3, 9, 7), (2, 20, 0)], &[3]);
        check("this node", &[(2, 8, 7), (3, 9, 7)], &[]);
        check("three states", &[(2, 9, 6), (3, 9, 7)], &[]);
        check("an earlier agreement", &[(2, 8, 0), (3, 9, 7)], &[]);
        let later = [(2, 9, 7), (3, 9, 7), (2, 20, 0)];
        check("a later agreement", &later, &[]);
        check("a learner agrees", &[(4, 9, 0), (3, 9, 7)], &[]);
        check("a learner differs", &[(2, 9, 0), (4, 9, 7)], &[4]);
        check("equal again", &[(2, 9, 0), (3, 9, 7), (3, 20, 0)], &[]);
    }

    #[test]
    fn only_a_quorum_with_one_other_state_stops_this_node() {
        let check = |case: &str, sets: &[&[NodeId]], samples: &[_], expected| {
            assert_eq!(judge(&after(samples), sets).0, expected, "{case}");
        };
        let both = [(2, 8, 7), (3, 9, 7)];
        check("a majority", THREE, &both, Diverged);
        check("as a learner", &[&[2, 3, 4]], &both, Diverged);
        check("one of three", THREE, &[(2, 9, 0), (3, 9, 7)], Right);
        check("one is down", THREE, &[(3, 9, 7)], Undecided);
        check("three states", THREE, &[(2, 9, 6), (3, 9, 7)], Undecided);
        check("two voters", &[&[1, 2]], &both, Undecided);
        check("half of four", &[&[1, 2, 3, 4]], &both, Undecided);
        check("learners", &[&[1]], &both, Right);
        check("joint", &[&[1, 2], &[1, 2, 3]], &both, Undecided);
        check("both sets", &[&[1, 2, 3], &[2, 3, 4]], &both, Diverged);
    }

    #[test]
    fn only_a_quorum_that_agrees_since_the_verdict_ends_it() {
        let electorate = Electorate {
            own: 1,
            voters: THREE[0],
            is_quorum: &|ids| ids.len() >= 2,
        };
        let verdict = |samples: &[_]| after(samples).own_verdict(&electorate, Some(9));
        assert_eq!(verdict(&[]), Undecided, "alone after a restart");
        assert_eq!(verdict(&[(2, 8, 0)]), Undecided, "a voter that is behind");
        assert_eq!(verdict(&[(4, 9, 0)]), Undecided, "a learner");
        assert_eq!(verdict(&[(2, 9, 0)]), Right);
    }

    #[test]
    fn a_node_relies_on_the_report_of_a_voter_until_a_quorum_agrees_with_it() {
        let verdict = |samples: &[_], reporter| {
            let mut replicas = after(samples);
            let report = replicas.samples.get_mut(&reporter).unwrap();
            report.reports_this_node = true;
            judge(&replicas, THREE).0
        };
        assert_eq!(verdict(&[(2, 8, 6), (3, 9, 7)], 2), Diverged);
        assert_eq!(verdict(&[(3, 8, 0), (2, 9, 7)], 2), Diverged);
        assert_eq!(verdict(&[(2, 9, 7), (3, 20, 0)], 2), Right, "repaired");
        assert_eq!(verdict(&[(2, 9, 0)], 2), Right, "an outdated report");
        assert_eq!(verdict(&[(4, 9, 7)], 4), Right, "a learner's report");
    }
}
