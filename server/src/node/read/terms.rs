//! A `consistent` read in one round trip: the reading node itself asks a quorum for their terms.
//! `docs/internals/round-trips.md` says why that is linearizable.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Weak;
use std::time::{Duration, Instant};

use conclave_shared::majority;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;

use super::rounds::Rounds;
use crate::node::consensus::Facts;
use crate::node::pace::BatchPace;
use crate::node::{Node, NodeInner, PeerReply, PeerRequest, ServiceError, TermReport};
use crate::raft::NodeId;
use crate::runtime::{self, clock};

/// Shortest interval between the rounds that test whether the voters answer again.
const PROBE_INTERVAL: Duration = Duration::from_millis(50);

/// The rounds of term requests.
pub(super) struct TermRounds {
    rounds: Rounds<Option<u64>>,
    /// `None` if the last round succeeded. Otherwise reads use heartbeats, and the first read after
    /// this time starts a round in the background.
    next_probe: Mutex<Option<Instant>>,
}

impl TermRounds {
    pub(super) fn new(pace: BatchPace, node: Weak<NodeInner>) -> Self {
        let round = move || {
            let node = node.upgrade().map(Node);
            async move { node?.term_round().await }
        };
        Self {
            rounds: Rounds::new(pace, round),
            next_probe: Mutex::new(Some(clock::now())),
        }
    }

    /// Returns the read index of a `consistent` read, or `None` if it needs a round of heartbeats.
    pub(super) async fn read_index(&self) -> Option<u64> {
        if let Some(next_probe) = &mut *self.next_probe.lock() {
            let now = clock::now();
            if *next_probe <= now {
                *next_probe = now + PROBE_INTERVAL;
                self.rounds.start();
            }
            return None;
        }
        self.rounds.next().await.ok()?
    }
}

impl Node {
    /// Answers another node's term request.
    pub(in crate::node) async fn term_for_peer(&self) -> Result<TermReport, ServiceError> {
        let report = runtime::timeout(self.timeouts().term_round(), self.own_term()).await;
        report
            .ok()
            .flatten()
            .ok_or_else(|| self.no_leader("Raft has stopped, or waits for the disk"))
    }

    /// A leader gives an index only while its heartbeats succeed. Unlike a term request,
    /// they detect a voter that was rolled back to a disk snapshot, and so may have forgotten a vote.
    async fn own_term(&self) -> Option<TermReport> {
        let mut report = self.0.consensus.term_report().await?;
        report.leader.take_if(|_| {
            let has_lease = self.lease_holds(&self.facts(), report.term);
            !has_lease || self.check_not_silent().is_err()
        });
        Some(report)
    }

    async fn term_of(&self, id: NodeId, limit: Duration) -> Option<TermReport> {
        if id == self.0.consensus.id() {
            return self.own_term().await;
        }
        match self.0.peers.call(id, PeerRequest::Term, limit).await {
            Ok(Ok(PeerReply::Term(report))) => Some(report),
            _ => None,
        }
    }

    async fn term_round(&self) -> Option<u64> {
        let limit = self.timeouts().term_round();
        let index = runtime::timeout(limit, self.collect_terms(limit)).await;
        let index = index.ok().flatten();
        let mut next_probe = self.0.reads.term_rounds.next_probe.lock();
        *next_probe = index
            .is_none()
            .then(|| next_probe.unwrap_or_else(clock::now));
        index
    }

    /// Returns the leader's commit index, once a quorum has reported the leader's term. This node's
    /// membership may be outdated, so it only decides whom to ask.
    async fn collect_terms(&self, limit: Duration) -> Option<u64> {
        let facts = self.0.consensus.facts();
        let leader = facts.leader.as_ref().filter(|_| !self.is_removed())?.id;
        let mut reports: FuturesUnordered<_> =
            nodes_to_ask(&facts, [self.0.consensus.id(), leader])
                .into_iter()
                .map(|id| async move { (id, self.term_of(id, limit).await) })
                .collect();
        let mut terms = BTreeMap::new();
        let mut of_leader = None;
        while let Some((id, report)) = reports.next().await {
            terms.extend(report.as_ref().map(|it| (id, it.term)));
            if id == leader {
                of_leader = Some(report.filter(|it| it.term == facts.term)?.leader?);
            }
            let Some(of_leader) = &mut of_leader else {
                continue;
            };
            if has_quorum(&of_leader.voters, &terms, facts.term) {
                return Some(of_leader.committed);
            }
        }
        None
    }
}

/// Returns the reader and the leader, and all other voters unless these two are a majority.
fn nodes_to_ask(facts: &Facts, reader_and_leader: [NodeId; 2]) -> BTreeSet<NodeId> {
    let mut ids = BTreeSet::from(reader_and_leader);
    let votes = ids.iter().filter(|id| facts.voters.contains(id)).count();
    if facts.joint || 2 * votes <= facts.voters.len() {
        ids.extend(&facts.voters);
    }
    ids
}

/// Returns whether a majority of each set of voters has reported exactly `term`.
fn has_quorum(voters: &[BTreeSet<NodeId>], terms: &BTreeMap<NodeId, u64>, term: u64) -> bool {
    let agreeing = terms.iter().filter(|(_, reported)| **reported == term);
    majority::is_quorum(voters, &agreeing.map(|(id, _)| *id).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_joint_configuration_needs_both_majorities() {
        let joint = [BTreeSet::from([1, 2, 3]), BTreeSet::from([1, 2, 4])];
        let agree =
            |ids: &[NodeId]| has_quorum(&joint, &ids.iter().map(|id| (*id, 7)).collect(), 7);
        assert!(agree(&[1, 2]) && agree(&[1, 3, 4]));
        assert!(!agree(&[1, 3]) && !agree(&[1, 4]) && !agree(&[1, 3, 5]));
    }

    #[test]
    fn half_of_the_voters_are_no_quorum() {
        let terms = BTreeMap::from([(1, 7), (2, 7), (3, 6), (4, 8)]);
        assert!(!has_quorum(&[BTreeSet::from([1, 2, 3, 4])], &terms, 7));
        assert!(has_quorum(&[BTreeSet::from([1, 2, 3])], &terms, 7));
    }

    #[test]
    fn only_a_follower_that_is_a_majority_with_the_leader_asks_no_other_voter() {
        let mut facts = Facts {
            voters: vec![1, 2, 3],
            ..Facts::unknown()
        };
        assert_eq!(nodes_to_ask(&facts, [2, 1]), [1, 2].into());
        assert_eq!(nodes_to_ask(&facts, [1, 1]), [1, 2, 3].into());
        assert_eq!(nodes_to_ask(&facts, [9, 1]), [1, 2, 3, 9].into());
        facts.joint = true;
        assert_eq!(nodes_to_ask(&facts, [2, 1]), [1, 2, 3].into());
    }
}
